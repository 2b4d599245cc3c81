import asyncio
import inspect
import textwrap
from contextlib import ExitStack

import pytest
from support import Child, done

import aspen_db


@pytest.fixture
def db():
    with aspen_db.memory() as db:
        yield db


@pytest.fixture(params=[aspen_db, aspen_db.aio], ids=["blocking", "aio"])
def api(request):
    return request.param


@pytest.fixture
def either(api):
    """A database of each API in turn."""
    db = asyncio.run(done(api.memory(shards=2)))
    yield db
    asyncio.run(done(db.close()))


@pytest.fixture
def python(tmp_path, monkeypatch):
    """Starts the interpreter with some arguments, in the test's directory."""
    monkeypatch.delenv("ASPEN_TICKET", raising=False)
    with ExitStack() as children:
        yield lambda *arguments: children.enter_context(Child(*arguments, cwd=tmp_path))


@pytest.fixture
def script(python):
    imports = "import aspen_db, os, signal, sys, threading\n"
    return lambda code: python("-c", imports + textwrap.dedent(code))


def pytest_pyfunc_call(pyfuncitem):
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    asyncio.run(test(*(pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters)))
    return True
