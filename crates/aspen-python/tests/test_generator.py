"""The check that the blocking API is the generated one."""

import shutil

import pytest
from support import PACKAGE


@pytest.mark.parametrize(
    ("edited", "stale"),
    [
        ("aio/_attempts.py", "attempts.py"),
        ("_blocking/attempts.py", "attempts.py"),
        ("aio/_added.py", "added.py"),
        ("_blocking/abandoned.py", "abandoned.py"),
    ],
)
def test_a_stale_file_fails_the_check_until_it_is_regenerated(python, tmp_path, edited, stale):
    for name in "generate_blocking.py", "pyproject.toml":
        shutil.copy(PACKAGE / name, tmp_path)
    package = tmp_path / "python/aspen_db"
    for api in "aio", "_blocking":
        (package / api).mkdir(parents=True)
    shutil.copy(PACKAGE / "python/aspen_db/aio/_attempts.py", package / "aio")
    python("generate_blocking.py").finish()

    with (package / edited).open("a") as file:
        file.write("EDITED = True\n")
    check = python("generate_blocking.py", "--check")
    assert f"_blocking/{stale} is stale" in check.line()
    assert check.wait() == 1
    python("generate_blocking.py").finish()
    python("generate_blocking.py", "--check").finish()
