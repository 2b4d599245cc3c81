"""The operations in Aspen's Python package and command line."""

import json
import os
from datetime import datetime, timezone
from functools import cached_property
from pathlib import Path
from typing import Any

from servers import run
from side import Side
from workload import ACCOUNTS, CATALOG, QUEUES, START, TAGS, Document, Point, place_order

import aspen_db
from aspen_db import Index, Transaction, field


def moment(seconds: int) -> datetime:
    return datetime.fromtimestamp(seconds, timezone.utc)


class Handles:
    """The handles that `reopen` does not need."""

    def __init__(self, db: aspen_db.Database) -> None:
        self.products = db.collection("products", id_field="id")
        self.orders = db.collection("orders", id_field="id")
        self.accounts, self.metrics = db.table("accounts"), db.time_series("metrics")
        self.queues = {name: db.queue(name) for name in QUEUES}


class Aspen(Side):
    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def connect(self) -> aspen_db.Database:
        return aspen_db.open(self.directory, request_timeout=60)

    def open(self) -> None:
        self.db = self.connect().with_timeouts(attempt=30, transaction=120)
        indexes = [Index("email", "email", unique=True), Index("newest", ["tenant", "created"])]
        self.users = self.db.collection("users", id_field="id", indexes=indexes)
        vars(self).pop("handles", None)

    @cached_property
    def handles(self) -> Handles:
        return Handles(self.db)

    def close(self) -> None:
        self.db.close()

    def create(self) -> None:
        for first in range(0, ACCOUNTS, 1_000):
            self.handles.accounts.update(dict.fromkeys(range(first, first + 1_000), 100))
        self.handles.products.insert_many(CATALOG)

    def put_many(self, pairs: list[tuple[str, bytes]]) -> None:
        def body(tx: Transaction) -> None:
            for pair in pairs:
                tx.put(*pair)

        self.db.transact(body)

    def get(self, id: str) -> bytes | None:
        return self.db.get(id)

    def get_by_id(self, id: str) -> Any:
        return self.users.get(id)

    def find_unique(self, email: str) -> Any:
        return self.users.find_one(field("email") == email)

    def find_newest_20(self, tenant: int) -> list[Any]:
        return list(self.users.find(field("tenant") == tenant, order_by="-created", limit=20))

    def count_250_of_1000(self, tenant: int) -> int:
        return self.users.count((field("tenant") == tenant) & (field("status") == "open"))

    def documents(self, rest: str, value: str | int) -> list[Any]:
        rows = self.db.sql(f"SELECT doc FROM users WHERE {rest}", [value])
        return [json.loads(text) for (text,) in rows]

    def sql_by_id(self, id: str) -> Any:
        return self.documents("id = ?", id)[0]

    def sql_unique(self, email: str) -> Any:
        return self.documents("email = ?", email)[0]

    def sql_newest_20(self, tenant: int) -> list[Any]:
        return self.documents("tenant = ? ORDER BY created DESC LIMIT 20", tenant)

    def sql_count_250_of_1000(self, tenant: int) -> Any:
        query = "SELECT count(*) FROM users WHERE tenant = ? AND status = 'open'"
        return self.db.sql(query, [tenant])[0][0]

    def sql_aggregate(self) -> list[Any]:
        query = "SELECT status, count(*), sum(spent) FROM users GROUP BY 1 ORDER BY 1"
        return list(self.db.sql(query))

    def series_latest_1000(self) -> dict[str, float]:
        return {it.tags["host"]: it.value for it in self.handles.metrics.latest("cpu") if it.tags}

    def series_hourly(self, rack: str, start: int, end: int) -> list[tuple[int, float]]:
        times = moment(start), moment(end)
        found = self.handles.metrics.aggregate("cpu", *times, window=3_600, tags={"rack": rack})
        return [(int(point.time.timestamp()), point.value) for point in found]

    def put(self, id: str, value: bytes) -> None:
        self.db.put(id, value)

    def update_field(self, id: str, patch: Document) -> Any:
        return self.users.patch(id, patch)

    def insert(self, user: Document) -> None:
        self.users.insert(user)

    def transfer(self, source: int, target: int) -> tuple[int, int]:
        table = self.handles.accounts

        def body(tx: Transaction) -> tuple[int, int]:
            accounts = tx.table(table)
            one, other = accounts.get_many([source, target])
            assert one is not None and other is not None
            accounts[source], accounts[target] = one - 1, other + 1
            return one, other

        return self.db.transact(body)

    def order(self, id: str, user_id: str, product_id: str) -> tuple[Document, Document]:
        handles = self.handles

        def body(tx: Transaction) -> tuple[Document, Document]:
            users, products = tx.collection(self.users), tx.collection(handles.products)
            user, product = users.get(user_id), products.get(product_id)
            assert user and product
            tx.collection(handles.orders).insert(place_order(id, user, product))
            users.put(user_id, user)
            products.put(product_id, product)
            tx.queue(handles.queues["shipments"]).send(id)
            return user, product

        return self.db.transact(body)

    def enqueue(self, body: bytes, queue: str = "mails") -> None:
        self.handles.queues[queue].send(body)

    def receive_ack(self) -> bytes:
        with self.handles.queues["jobs"].receive() as message:
            return message.body

    def insert_1000(self, documents: list[Document]) -> None:
        self.users.insert_many(documents)

    def series_backfill_10000(self, points: list[Point]) -> None:
        series, seconds, values = zip(*points, strict=True)
        tags = {tag: [TAGS[one][tag] for one in series] for tag in TAGS[0]}
        time_ns = [at * 1_000_000_000 for at in seconds]
        self.handles.metrics.record_columns("cpu", values, time_ns=time_ns, tags=tags)

    def audit(self) -> dict[str, Any]:
        def one(query: str) -> Any:
            return self.db.sql(query)[0][0]

        always = moment(0), moment(2 * START)
        days = self.handles.metrics.aggregate("cpu", *always, window=86_400, function="count")
        return {
            "money": one("SELECT sum(value) FROM accounts"),
            "sold": one("SELECT sum(sold) FROM products"),
            "orders": self.handles.orders.count(),
            "queued": {name: queue.status().ready for name, queue in self.handles.queues.items()},
            "points": int(sum(day.value for day in days)),
            "imported": self.imported and one(f"SELECT sum(created) FROM {self.imported}"),
        }


class AspenCluster(Aspen):
    def __init__(self, program: Path, ticket: str, csv_file: Path) -> None:
        self.program, self.ticket, self.csv_file = program, ticket, csv_file

    def connect(self) -> aspen_db.Database:
        return aspen_db.connect(self.ticket, request_timeout=60)

    def cli(self, *arguments: object) -> str:
        return run(self.program, *arguments, env=os.environ | {"ASPEN_TICKET": self.ticket})

    def cli_get(self, id: str) -> str:
        return self.cli("kv", "get", "--raw", id)

    def cli_import(self, name: str) -> None:
        self.cli("import", self.csv_file, "--collection", name, "--id-column=id", "--index=tenant")
        self.imported = name
