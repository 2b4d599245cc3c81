"""The examples of the pages."""

import re

import pytest
from support import PACKAGE


@pytest.mark.parametrize("page", ["README.md", "../../README.md", "../../docs/guide/python.md"])
def test_page(python, page):
    blocks = re.findall(r"```python\n(.*?)```", (PACKAGE / page).read_text(), re.DOTALL)
    assert blocks
    python("-c", "\n".join(blocks)).finish()
