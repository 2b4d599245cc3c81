"""Compare aspen_db with sqlite3, and with aetcd on etcd. Use a release wheel.

The cluster part starts three nodes of each on loopback. It needs aspen, aspen-node and etcd on the
PATH, and `pip install aetcd`. Rounds alternate between the two sides, and medians are reported.
"""

import argparse
import asyncio
import json
import random
import secrets
import socket
import sqlite3
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from statistics import median
from typing import Any

import aspen_db

VALUE = bytes(range(256))
TASKS = 64
CLUSTER_KEYS = 1_000


def make_keys(count: int) -> list[bytes]:
    return [b"key/%08d" % number for number in range(count)]


def report(name: str, unit: str, peer: str, rounds: Sequence[Sequence[float]]) -> None:
    ours, theirs = map(median, zip(*rounds, strict=True))
    ratios = [aspen / other for aspen, other in rounds]
    ratio = f"{median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"
    print(f"{name:12} Aspen {ours:9.1f}  {peer:7} {theirs:9.1f} {unit:3} ratio {ratio}")


def micros_each(operation: Callable[[bytes], object], keys: list[bytes]) -> float:
    start = time.perf_counter()
    for key in keys:
        operation(key)
    return (time.perf_counter() - start) / len(keys) * 1e6


def put_all(tx: aspen_db.Transaction, keys: list[bytes]) -> None:
    for key in keys:
        tx.put(key, VALUE)


def embedded(root: Path, rows: int, rounds: int) -> None:
    keys = make_keys(rows)
    with aspen_db.open(root / "embedded") as db, closing(sqlite3.connect(root / "sqlite")) as sql:
        sql.execute("PRAGMA journal_mode = WAL")
        sql.execute("CREATE TABLE kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID")
        with sql:
            sql.executemany("INSERT INTO kv VALUES (?, ?)", ((key, VALUE) for key in keys))
        for start in range(0, rows, 1_000):
            db.transact(put_all, keys[start : start + 1_000])

        def compare(name: str, count: int, *sides: Callable[[bytes], object]) -> None:
            if sides[0](keys[0]) != sides[1](keys[0]):
                raise SystemExit(f"{name}: the results differ")
            samples = (random.choices(keys[:-100], k=count) for _ in range(rounds + 1))
            times = [[micros_each(side, sample) for side in sides] for sample in samples]
            report(name, "µs", "sqlite3", times[1:])

        get = "SELECT value FROM kv WHERE key = ?"
        scan = "SELECT key, value FROM kv WHERE key >= ? ORDER BY key LIMIT 100"
        compare(
            "get", rows, lambda key: db.get(key), lambda key: sql.execute(get, (key,)).fetchone()[0]
        )
        compare(
            "scan of 100",
            rows // 20,
            lambda key: list(db.range(key, limit=100)),
            lambda key: sql.execute(scan, (key,)).fetchall(),
        )


def start_process(stack: ExitStack, *command: str) -> None:
    process = stack.enter_context(
        subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    )
    stack.callback(process.kill)


def wait_for(what: str, find: Callable[[], Any]) -> Any:
    for _ in range(600):
        with suppress(OSError):
            if found := find():
                return found
        time.sleep(0.1)
    raise SystemExit(f"timed out waiting for {what}")


def start_aspen(stack: ExitStack, root: Path) -> str:
    """Return a ticket once the shard has three voters."""
    cookie, ticket = root / "cookie", root / "aspen1" / "ticket"
    cookie.write_text(secrets.token_hex())
    for node in (1, 2, 3):
        role = "--bootstrap" if node == 1 else f"--join-file={ticket}"
        options = [f"--id={node}", f"--dir={root}/aspen{node}", f"--cookie-file={cookie}", role]
        start_process(stack, "aspen-node", *options)

    def is_replicated() -> bool:
        command = ["aspen", f"--ticket-file={ticket}", "--json", "cluster", "status"]
        status = json.loads(subprocess.run(command, capture_output=True).stdout or "{}")
        return [len(group["voters"]) for group in status.get("groups", [])] == [3, 3]

    wait_for("Aspen's three voters", is_replicated)
    return ticket.read_text()


def start_etcd(stack: ExitStack, root: Path) -> int:
    """Return the leader's port. Aspen's client also talks to the leader."""
    with ExitStack() as reserved:
        sockets = [reserved.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
        ports: list[int] = [bound.getsockname()[1] for bound in sockets]
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    members = ",".join(f"n{node}={urls[3 + node]}" for node in range(3))
    for node in range(3):
        client, peer = urls[node], urls[3 + node]
        options = [f"--name=n{node}", f"--data-dir={root}/etcd{node}"]
        options += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        options += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        start_process(stack, "etcd", f"--initial-cluster={members}", *options)

    def leads(node: int) -> bool:
        with urllib.request.urlopen(f"{urls[node]}/metrics", timeout=10) as metrics:
            return b"\netcd_server_is_leader 1" in metrics.read()

    leader: int = wait_for("etcd's leader", lambda: list(filter(leads, range(3))))[0]
    return ports[leader]


async def rate(operation: Callable[..., Awaitable[object]], seconds: float, *args: bytes) -> float:
    keys, start, done = make_keys(CLUSTER_KEYS), time.perf_counter(), 0

    async def run() -> None:
        nonlocal done
        while time.perf_counter() < start + seconds:
            await operation(random.choice(keys), *args)
            done += 1

    await asyncio.gather(*(run() for _ in range(TASKS)))
    return done / (time.perf_counter() - start)


async def cluster(ticket: str, port: int, seconds: float, rounds: int) -> None:
    import aetcd

    async with aspen_db.aio.connect(ticket) as db, aetcd.Client("127.0.0.1", port) as etcd:
        sides = (db, etcd)
        for side in sides:
            await asyncio.gather(*(side.put(key, VALUE) for key in make_keys(CLUSTER_KEYS)))
        puts, gets = [], []
        for _ in range(rounds):
            puts.append([await rate(side.put, seconds, VALUE) for side in sides])
            gets.append([await rate(side.get, seconds) for side in sides])
        report("cluster put", "/s", "aetcd", puts)
        report("cluster get", "/s", "aetcd", gets)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["embedded", "cluster"])
    parser.add_argument("--rows", type=int, default=100_000, help="of the embedded databases")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3, help="of each round on a cluster")
    options = parser.parse_args()
    if options.rows <= 100 or options.rounds < 1:
        parser.error("--rows must be above 100, and --rounds at least 1")
    with ExitStack() as stack:
        # The system's temporary directory may be in memory.
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="."))).resolve()
        if options.only != "cluster":
            embedded(root, options.rows, options.rounds)
        if options.only != "embedded":
            ticket, port = start_aspen(stack, root), start_etcd(stack, root)
            asyncio.run(cluster(ticket, port, options.seconds, options.rounds))


if __name__ == "__main__":
    main()
