"""Times everyday operations through Aspen's Python package, beside SQLite and PostgreSQL.

  embedded    an embedded database, against sqlite3 (WAL, synchronous=FULL)
  cluster-1   three nodes and one caller, against PostgreSQL with two standbys and `ANY 1`
  cluster-16  the same with 16 processes

Both sides first run the same calls, and must give the same answers. Then they alternate in rounds.
Each row is a line of JSON, whose `ratio` is the median of Aspen's rate divided by the rival's.

Needs Linux, the packages aspen_db and psycopg, and PostgreSQL's programs on PATH.
"""

import argparse
import csv
import json
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from aspen_side import Aspen, AspenCluster
from callers import Team
from servers import start_aspen, start_postgresql
from sql_sides import Postgres, Sqlite
from workload import ACCOUNTS, BACKLOG, CALLERS, Workload

Row = dict[str, Any]

MODES = {"embedded": 1, "cluster-1": 1, "cluster-16": CALLERS}


def brief(number: float) -> float:
    return float(f"{number:.3g}")


def settle(seconds: int) -> None:
    """Wait until the background work of earlier writes leaves the machine mostly idle."""

    def busy_ticks() -> int:
        user, nice, system = Path("/proc/stat").read_text().split()[1:4]
        return int(user) + int(nice) + int(system)

    for _ in range(10 * seconds):
        before = busy_ticks()
        time.sleep(0.1)
        if busy_ticks() - before <= 2:
            return


def compare(teams: list[Team], name: str, mode: str, options: argparse.Namespace) -> Row:
    for team in teams:  # Warms up.
        team.ask(MODES[mode], "rate", name, options.seconds / 2)
    settle(2)
    rates: list[list[float]] = [[], []]
    for n in range(options.rounds):
        for at in [n % 2, 1 - n % 2]:
            rates[at].append(sum(teams[at].ask(MODES[mode], "rate", name, options.seconds)))
    ratios = [ours / theirs for ours, theirs in zip(*rates, strict=True)]
    return {
        "operation": name,
        "mode": mode,
        "aspen_ops_per_s": brief(statistics.median(rates[0])),
        "rival_ops_per_s": brief(statistics.median(rates[1])),
        "ratio": brief(statistics.median(ratios)),
        "ratio_range": [brief(min(ratios)), brief(max(ratios))],
    }


def check_agreement(teams: list[Team], names: list[str]) -> None:
    for request in [*(("answers", name) for name in reversed(names)), ("audit",)]:
        ours, theirs = (team.ask(1, *request) for team in teams)
        if ours != theirs:
            sys.exit(f"{request} differs: Aspen has {ours!r:.600}, and its rival {theirs!r:.600}")


def check_invariants(team: Team) -> None:
    [it] = team.ask(1, "audit")
    found = it["money"], it["sold"], it["queued"]["shipments"], it["queued"]["jobs"]
    if found != (100 * ACCOUNTS, it["orders"], it["orders"], BACKLOG):
        sys.exit(f"{type(team.side).__name__} has broken an invariant: {it}")


def contest(
    teams: list[Team], modes: list[str], workload: Workload, options: argparse.Namespace
) -> Iterator[Row]:
    operations = workload.operations()
    names = [name for name in operations if hasattr(teams[0].side, name.replace("-", "_"))]
    names = [name for name in names if not options.only or name in options.only]
    check_agreement(teams, names)
    settle(20)
    for name in names:
        for mode in modes:
            if MODES[mode] == 1 or operations[name].is_concurrent:
                yield compare(teams, name, mode, options)
    for team in teams:
        check_invariants(team)


def write_csv(file: Path, workload: Workload) -> Path:
    users = [user | {"id": f"u{user['id']}"} for user in workload.users(0, workload.size // 5)]
    with file.open("w", newline="") as output:
        csv.writer(output).writerows([users[0], *(user.values() for user in users)])
    return file


def all_rows(folder: Path, options: argparse.Namespace) -> Iterator[Row]:
    workload = Workload(options.size, options.seed)
    if "embedded" in options.modes:
        with ExitStack() as stack:
            sides = [Aspen(folder / "aspen"), Sqlite(folder / "sqlite")]
            teams = [Team(stack, side, workload, 1) for side in sides]
            yield from contest(teams, ["embedded"], workload, options)
    if modes := [mode for mode in options.modes if mode != "embedded"]:
        with ExitStack() as stack:
            programs, file = options.programs.resolve(), write_csv(folder / "users.csv", workload)
            ticket = start_aspen(stack, folder, programs, options.shards)
            rival = Postgres(start_postgresql(stack, folder), file)
            sides = [AspenCluster(programs / "aspen", ticket, file), rival]
            callers = max(MODES[mode] for mode in modes)
            teams = [Team(stack, side, workload, callers) for side in sides]
            yield from contest(teams, modes, workload, options)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    names = list(Workload(1_000, 0).operations())
    parser.add_argument("programs", type=Path, help="the folder of aspen and aspen-node")
    parser.add_argument("--only", nargs="+", choices=names, metavar="NAME", help="\n".join(names))
    parser.add_argument("--modes", nargs="+", choices=MODES, default=list(MODES))
    parser.add_argument("--seconds", type=float, default=0.8, help="of a side in a round (0.8)")
    parser.add_argument("--rounds", type=int, default=3, help="(3)")
    parser.add_argument("--size", type=int, default=100_000, help="documents (100000)")
    parser.add_argument("--shards", type=int, default=1, help="of the cluster (1)")
    parser.add_argument("--seed", type=int, default=1, help="(1)")
    options = parser.parse_args()
    if options.size < 1_000 or options.size % 1_000:
        parser.error("--size must be a multiple of 1000")
    return options


def main() -> None:
    options, ratios = parse_options(), dict[str, list[float]]()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="aspen-everyday.") as folder:
        for row in all_rows(Path(folder), options):
            ratios.setdefault(row["mode"], []).append(row["ratio"])
            print(json.dumps(row), flush=True)
    means = {mode: brief(statistics.geometric_mean(found)) for mode, found in ratios.items()}
    print(json.dumps({"geometric_means": means}))


if __name__ == "__main__":
    main()
