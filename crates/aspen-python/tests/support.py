"""Waiting for events, calls of either API, and child processes."""

import inspect
import json
import os
import pathlib
import signal
import subprocess
import sys
import time
from contextlib import suppress

import pytest

from aspen_db import aio

PACKAGE = pathlib.Path(__file__).parent.parent
CLI = os.environ.get("ASPEN_CLI", "aspen")

# Reached only when something is broken.
TIMEOUT = 120


def until(find):
    deadline = time.monotonic() + TIMEOUT
    while not (found := find()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return found


async def done(result):
    return await result if inspect.isawaitable(result) else result


async def listed(items):
    return [item async for item in items] if hasattr(items, "__aiter__") else list(items)


async def transact(db, body):
    def run_without_loop(tx):
        with pytest.raises(StopIteration) as end:
            body(tx).send(None)
        return end.value.value

    return await done(db.transact(body if isinstance(db, aio.Database) else run_without_loop))


def host_of(directory):
    return int(until((directory / "lock").read_text))


class Child(subprocess.Popen):
    """A Python process in a group of its own, with its errors merged into its output."""

    def __init__(self, *arguments, cwd):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        command = [sys.executable, "-u", "-Wignore::DeprecationWarning", *map(str, arguments)]
        super().__init__(command, cwd=cwd, text=True, start_new_session=True, **pipes)

    def line(self):
        return self.stdout.readline().strip()

    def finish(self):
        self.stdin.close()
        output = self.stdout.read()
        assert self.wait() == 0, output
        return output.strip()

    def __exit__(self, *error):
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
        super().__exit__(*error)


def cli(ticket, *arguments):
    command = [CLI, "--ticket", ticket, *arguments]
    return subprocess.check_output(command, text=True)


class Cluster:
    """Three nodes. The directory of node 1 must exist, with four shards."""

    def __init__(self, script):
        def voters():
            groups = json.loads(cli(self.ticket, "--json", "cluster", "status"))["groups"]
            return [len(group["voters"]) for group in groups]

        self.script, self.nodes = script, {}
        self.ticket = self.start(1)
        for node in (2, 3):
            self.ticket = self.start(node, join=self.ticket, node_id=node)
        until(lambda: voters() == [3] * 5)

    def start(self, node, **options):
        child = self.script(f"""
            db = aspen_db.open("{node}", listen="127.0.0.1:0", cookie="a long secret", **{options})
            print(db.ticket("admin"))
            sys.stdin.read()
        """)
        self.nodes[node], ticket = child, child.line()
        assert ticket.startswith("aspen"), child.stdout.read()
        return ticket
