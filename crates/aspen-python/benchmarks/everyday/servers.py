"""Starts three servers of each product on this machine."""

import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any


def run(*command: object, **options: Any) -> str:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, **options)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: {done.stderr}")
    return str(done.stdout).strip()


def start(stack: ExitStack, log: Path, *command: object, **options: Any) -> None:
    output = stack.enter_context(log.open("w"))
    process = subprocess.Popen(list(map(str, command)), stdout=output, stderr=output, **options)
    stack.callback(process.wait)
    stack.callback(process.send_signal, signal.SIGINT)


def wait_for(what: str, is_ready: Callable[[], object]) -> None:
    deadline, failure = time.monotonic() + 180, None
    while time.monotonic() < deadline:
        try:
            if is_ready():
                return
        except (OSError, RuntimeError) as error:
            failure = error
        time.sleep(0.5)
    raise TimeoutError(f"waited in vain for {what}") from failure


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def start_aspen(stack: ExitStack, folder: Path, programs: Path, shards: int) -> str:
    """Return a ticket."""
    environment = {name: it for name, it in os.environ.items() if not name.startswith("ASPEN_")}
    environment["ASPEN_COOKIE"], ticket = secrets.token_hex(), folder / "node1/ticket"
    for id in [1, 2, 3]:
        role = ["--bootstrap", f"--shards={shards}"] if id == 1 else [f"--join-file={ticket}"]
        command = programs / "aspen-node", "--id", id, "--dir", folder / f"node{id}", *role
        start(stack, folder / f"node{id}.log", *command, env=environment)
        wait_for("Aspen's first node", ticket.read_text)
    aspen = programs / "aspen", "--ticket-file", ticket

    def is_at_rest() -> bool:
        status = json.loads(run(*aspen, "--json", "cluster", "status"))
        has_voters = all(len(group["voters"]) == 3 for group in status["groups"])
        return has_voters and bool(status["placement"]["at_rest"])

    wait_for("three voters", is_at_rest)
    return run(*aspen, "ticket")


def start_postgresql(stack: ExitStack, folder: Path) -> dict[str, str]:
    """Return the environment variables that lead to the primary."""
    address = {"PGHOST": "127.0.0.1", "PGPORT": free_port(), "PGUSER": "postgres"}
    address["PGPASSWORD"], folder = secrets.token_hex(), folder / "postgresql"
    folder.mkdir(mode=0o700)
    (folder / "password").write_text(address["PGPASSWORD"])
    owner: dict[str, Any] = {"cwd": folder, "env": os.environ | address}
    if os.getuid() == 0:  # It refuses to run as root.
        folder.parent.chmod(0o711)
        shutil.chown(folder, "nobody")
        owner |= {"user": "nobody", "group": 65534, "extra_groups": []}
    login = "--username=postgres", "--auth=scram-sha-256", "--pwfile=password"
    run("initdb", *login, "--encoding=UTF8", "--locale=C", "s0", **owner)
    settings = ["listen_addresses=127.0.0.1", "unix_socket_directories="]
    settings += ["shared_buffers=256MB", "max_wal_size=4GB", "random_page_cost=1.1"]
    settings += ["synchronous_standby_names=ANY 1 (s1, s2)"]
    for n in range(3):
        if n:
            run("pg_basebackup", "-R", "--checkpoint=fast", f"--pgdata=s{n}", **owner)
        own = [f"port={free_port() if n else address['PGPORT']}", f"cluster_name=s{n}"]
        options = [f"--{setting}" for setting in settings + own]
        start(stack, folder / f"s{n}.log", "postgres", f"-Ds{n}", *options, **owner)
        wait_for_standbys(n, owner)
    return address


def wait_for_standbys(count: int, owner: dict[str, Any]) -> None:
    query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
    wait_for("PostgreSQL", lambda: run("psql", "-XAtc", query, **owner) == str(count))
