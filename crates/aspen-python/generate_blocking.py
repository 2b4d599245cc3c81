"""Generate the blocking API from `aspen_db.aio`. With `--check`, only report stale files."""

import argparse
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import unasync

PACKAGE = Path(__file__).resolve().parent / "python/aspen_db"
COMMAND = "cargo xtask python --generate"
HAND_WRITTEN = ("__init__.py", "calls.py", "mapping.py")

# unasync removes `async` and `await`, and replaces names such as `__aenter__` and `AsyncIterator`.
NAMES = {"anext": "next"}
PATTERNS = {
    r"\baspen_db\.aio\._": "aspen_db._blocking.",
    r"\b(?:Awaitable\[|Coroutine\[Any, Any, )(\w+)\]": r"\1",
}


def generate(source: Path, target: Path) -> str:
    with tempfile.TemporaryDirectory() as directory:
        unasync.unasync_files([str(source)], [unasync.Rule(str(source.parent), directory, NAMES)])
        code = Path(directory, source.name).read_text()
    for pattern, replacement in PATTERNS.items():
        code = re.sub(pattern, replacement, code)
    code = f"# Generated from aio/{source.name} by `{COMMAND}`. Do not edit.\n{code}"
    # Sort the imports and drop unused ones, then format.
    for task in ["check", "--fix-only", "--select=I,F401"], ["format"]:
        ruff = [sys.executable, "-m", "ruff", *task, "--quiet", f"--stdin-filename={target}"]
        code = subprocess.check_output(ruff, input=code, text=True)
    return code


def main(check: bool) -> None:
    blocking = PACKAGE / "_blocking"
    sources = {blocking / path.name[1:]: path for path in PACKAGE.glob("aio/_[!_]*.py")}
    for target in sorted({*sources, *blocking.glob("*.py")}):
        if target.name in HAND_WRITTEN:
            continue
        code = generate(sources[target], target) if target in sources else None
        if code == (target.read_text() if target.exists() else None):
            continue
        if check:
            sys.exit(f"{target} is stale; make your change in `aio`, and run `{COMMAND}`")
        if code is None:
            target.unlink()
        else:
            target.write_text(code)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    main(parser.parse_args().check)
