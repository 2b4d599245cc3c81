"""Waiting for events, and child processes."""

import os
import pathlib
import signal
import subprocess
import sys
import time
from contextlib import suppress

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
