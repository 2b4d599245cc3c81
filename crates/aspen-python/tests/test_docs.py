"""The examples of the pages, and the FastAPI service."""

import json
import re
import urllib.error
import urllib.request

import pytest
from support import PACKAGE, TIMEOUT, host_of, until


@pytest.mark.parametrize("page", ["README.md", "../../README.md", "../../docs/guide/python.md"])
def test_page(python, page):
    blocks = re.findall(r"```python\n(.*?)```", (PACKAGE / page).read_text(), re.DOTALL)
    assert blocks
    python("-c", "\n".join(blocks)).finish()


def test_word_count(python, tmp_path):
    def request(path, body=None):
        data, headers = body and json.dumps(body).encode(), {"content-type": "application/json"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(urllib.request.Request(url + path, data, headers)) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                assert error.code == 404

    examples = PACKAGE / "examples"
    worker = python(examples / "word_count.py")
    until((tmp_path / "data/lock").exists)
    options = [
        "--port=0",
        "--workers=2",
        "--no-access-log",
        f"--timeout-worker-healthcheck={TIMEOUT}",
    ]
    server = python("-m", "uvicorn", "word_count:app", "--app-dir", examples, *options)
    url = until(lambda: re.search(r"http://\S+", server.line()))[0]
    for _ in range(2):
        until(lambda: "startup complete" in server.line())

    assert host_of(tmp_path / "data") == worker.pid
    worker.kill()
    jobs = [request("/jobs", {"text": "To be or not to be"})["id"] for _ in range(3)]
    python(examples / "word_count.py")
    until(lambda: all(request(f"/jobs/{job}") for job in jobs))
    assert request("/words/to") == 6
