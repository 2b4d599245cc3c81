"""Times queries with short answers beside SQLite: `short_answers.py [DOCUMENTS]`."""

import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable

import aspen_db
from aspen_db import Index, field

BATCH = 1_000
CALLS = 200

QUERIES = {
    "one by id and tenant": "SELECT * FROM tickets WHERE tenant = 7 AND id = '0000107'",
    "newest 20 by id": "SELECT * FROM tickets ORDER BY id DESC LIMIT 20",
    "a tenant's newest 20": (
        "SELECT * FROM tickets WHERE tenant = 7 ORDER BY created DESC, id DESC LIMIT 20"
    ),
    "three tenants' newest 20": (
        "SELECT * FROM tickets WHERE tenant IN (7, 8, 9) ORDER BY created DESC LIMIT 20"
    ),
    "a tenant's maximum": "SELECT max(created) FROM tickets WHERE tenant = 7",
    "a join of 300": (
        "SELECT b.id FROM tickets a JOIN tickets b ON b.tenant = 8 AND b.created = a.created + 1"
        " WHERE a.tenant = 7 AND a.created < 30000"
    ),
}


def microseconds(call: Callable[[], object]) -> float:
    began = time.perf_counter()
    for _ in range(CALLS):
        call()
    return (time.perf_counter() - began) / CALLS * 1e6


def compare(name: str, calls: dict[str, Callable[[], object]]) -> None:
    rounds = [[microseconds(call) for call in calls.values()] for _ in range(3)]
    cells = [
        f"{who} {statistics.median(times):6.0f} µs ({min(times):.0f}-{max(times):.0f})"
        for who, times in zip(calls, zip(*rounds, strict=True), strict=True)
    ]
    print(f"{name:28}", *cells)


def main(count: int) -> None:
    with tempfile.TemporaryDirectory() as directory, aspen_db.open(f"{directory}/aspen") as db:
        index = Index("by_tenant", ["tenant", "created"])
        tickets = db.collection("tickets", id_field="id", indexes=[index])
        plain = sqlite3.connect(f"{directory}/plain")
        plain.execute("CREATE TABLE tickets (id PRIMARY KEY, tenant, created) WITHOUT ROWID")
        plain.execute("CREATE INDEX by_tenant ON tickets (tenant, created)")
        for start in range(0, count, BATCH):
            numbers = range(start, start + BATCH)
            rows = [{"id": f"{n:07}", "tenant": n % 100, "created": n} for n in numbers]
            tickets.insert_many(rows)
            plain.executemany("INSERT INTO tickets VALUES (:id, :tenant, :created)", rows)
        plain.commit()
        one, three = field("tenant") == 7, field("tenant").is_in([7, 8, 9])
        finds: list[Callable[[], object]] = [
            lambda: tickets.find_one(one & (field("id") == "0000107")),
            lambda: list(tickets.find(order_by="-id", limit=20)),
            lambda: list(tickets.find(one, order_by=["-created", "-id"], limit=20)),
            lambda: list(tickets.find(three, order_by="-created", limit=20)),
            lambda: tickets.find_one(one, order_by="-created"),
        ]
        for number, (name, query) in enumerate(QUERIES.items()):

            def in_sqlite(query: str = query) -> object:
                return plain.execute(query).fetchall()

            def in_aspen(query: str = query) -> object:
                return db.sql(query)

            assert in_aspen() == in_sqlite(), query
            calls: dict[str, Callable[[], object]] = {"SQLite": in_sqlite, "SQL": in_aspen}
            if number < len(finds):
                calls["find"] = finds[number]
            compare(name, calls)
        plain.close()


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
