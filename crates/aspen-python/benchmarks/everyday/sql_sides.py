"""The operations in SQLite and PostgreSQL. A single statement is a transaction of its own."""

import json
import os
import sqlite3
import time
from abc import abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

import psycopg
from servers import run
from side import Side
from workload import ACCOUNTS, CATALOG, QUEUES, TAGS, Document, Point, Workload, place_order

T = TypeVar("T")

TENANT, CREATED, SPENT, SOLD = (
    f"(CAST(doc ->> '{name}' AS bigint))" for name in ["tenant", "created", "spent", "sold"]
)


class Sql(Side):
    # The parts of statements that differ between the dialects.
    ID: str
    JSON: str
    BYTES: str
    SERIAL: str
    KEYED: str
    PATCHED: str
    SKIP: str
    ANALYZE: str

    connection: Any

    @abstractmethod
    def do(self, query: str, *values: object) -> Any: ...

    @abstractmethod
    def transact(self, body: Callable[[], T]) -> T: ...

    @abstractmethod
    def add(self, table: str, rows: Sequence[tuple[object, ...]]) -> None: ...

    def one(self, query: str, *values: object) -> Any:
        return self.do(query, *values).fetchall()[0][0]

    def close(self) -> None:
        self.connection.close()

    def create(self) -> None:
        for name in ["users", "products", "orders"]:
            self.do(f"CREATE TABLE {name} (id {self.ID} PRIMARY KEY, doc {self.JSON}) {self.KEYED}")
        for name in QUEUES:
            columns = f"id {self.SERIAL}, hidden_until bigint, body {self.BYTES}"
            self.do(f"CREATE TABLE {name} ({columns})")
        self.do("CREATE UNIQUE INDEX email ON users ((doc ->> 'email'))")
        self.do(f"CREATE INDEX newest ON users ({TENANT}, {CREATED})")
        self.do(f"CREATE TABLE kv (id {self.ID} PRIMARY KEY, value {self.BYTES}) {self.KEYED}")
        self.do("CREATE TABLE accounts (id integer PRIMARY KEY, balance bigint)")
        self.do("CREATE TABLE series (id integer PRIMARY KEY, host text, rack text)")
        self.do("CREATE INDEX rack ON series (rack)")
        columns = "series integer, at bigint, value double precision, PRIMARY KEY (series, at)"
        self.do(f"CREATE TABLE points ({columns}) {self.KEYED}")
        self.add("accounts", [(n, 100) for n in range(ACCOUNTS)])
        self.add("series", [(n, *tags.values()) for n, tags in enumerate(TAGS)])
        self.insert_1000(CATALOG, "products")

    def load(self, workload: Workload) -> None:
        super().load(workload)
        self.do(self.ANALYZE)

    def put_many(self, pairs: list[tuple[str, bytes]]) -> None:
        self.add("kv", pairs)

    def get(self, id: str) -> Any:
        return self.one("SELECT value FROM kv WHERE id = ?", id)

    def get_by_id(self, id: str) -> Any:
        return json.loads(self.one("SELECT doc FROM users WHERE id = ?", id))

    def find_unique(self, email: str) -> Any:
        return json.loads(self.one("SELECT doc FROM users WHERE doc ->> 'email' = ?", email))

    def find_newest_20(self, tenant: int) -> list[Any]:
        query = f"SELECT doc FROM users WHERE {TENANT} = ? ORDER BY {CREATED} DESC LIMIT 20"
        return [json.loads(text) for (text,) in self.do(query, tenant).fetchall()]

    def count_250_of_1000(self, tenant: int) -> Any:
        query = f"SELECT count(*) FROM users WHERE {TENANT} = ? AND doc ->> 'status' = 'open'"
        return self.one(query, tenant)

    sql_by_id, sql_unique = get_by_id, find_unique
    sql_newest_20, sql_count_250_of_1000 = find_newest_20, count_250_of_1000

    def sql_aggregate(self) -> Any:
        columns = f"doc ->> 'status', count(*), CAST(sum({SPENT}) AS bigint)"
        return self.do(f"SELECT {columns} FROM users GROUP BY 1 ORDER BY 1").fetchall()

    def series_latest_1000(self) -> dict[str, float]:
        last = "SELECT value FROM points WHERE series = id ORDER BY at DESC LIMIT 1"
        return dict(self.do(f"SELECT host, ({last}) FROM series").fetchall())

    def series_hourly(self, rack: str, start: int, end: int) -> Any:
        query = """SELECT at / 3600 * 3600, avg(value) FROM series JOIN points ON series = id
            WHERE rack = ? AND at >= ? AND at < ? GROUP BY 1 ORDER BY 1"""
        return self.do(query, rack, start, end).fetchall()

    def put(self, id: str, value: bytes) -> None:
        query = "INSERT INTO kv VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET value = excluded.value"
        self.do(query, id, value)

    def update_field(self, id: str, patch: Document) -> Any:
        query = f"UPDATE users SET doc = {self.PATCHED} WHERE id = ? RETURNING doc"
        return json.loads(self.one(query, json.dumps(patch), id))

    def insert(self, document: Document, table: str = "users") -> None:
        self.do(f"INSERT INTO {table} VALUES (?, ?)", document["id"], json.dumps(document))

    def transfer(self, source: int, target: int) -> tuple[int, int]:
        def body() -> tuple[int, int]:
            query = "SELECT balance FROM accounts WHERE id IN (?, ?) ORDER BY id"
            (one,), (other,) = self.do(query, source, target).fetchall()
            self.do("UPDATE accounts SET balance = ? WHERE id = ?", one - 1, source)
            self.do("UPDATE accounts SET balance = ? WHERE id = ?", other + 1, target)
            return one, other

        return self.transact(body)

    def order(self, id: str, user_id: str, product_id: str) -> tuple[Document, Document]:
        def body() -> tuple[Document, Document]:
            query = "SELECT u.doc, p.doc FROM users u, products p WHERE u.id = ? AND p.id = ?"
            user, product = map(json.loads, self.do(query, user_id, product_id).fetchall()[0])
            self.insert(place_order(id, user, product), "orders")
            self.do("UPDATE users SET doc = ? WHERE id = ?", json.dumps(user), user_id)
            self.do("UPDATE products SET doc = ? WHERE id = ?", json.dumps(product), product_id)
            self.enqueue(id.encode(), "shipments")
            return user, product

        return self.transact(body)

    def enqueue(self, body: bytes, queue: str = "mails") -> None:
        self.do(f"INSERT INTO {queue} (hidden_until, body) VALUES (0, ?)", body)

    def receive_ack(self) -> bytes:
        # As in Aspen, the claim is durable and times out.
        oldest = f"SELECT id FROM jobs WHERE hidden_until < ? ORDER BY id LIMIT 1 {self.SKIP}"
        query = f"UPDATE jobs SET hidden_until = ? WHERE id = ({oldest}) RETURNING id, body"
        [(id, body)] = self.do(query, int(time.time()) + 30, int(time.time())).fetchall()
        self.do("DELETE FROM jobs WHERE id = ?", id)
        return bytes(body)

    def insert_1000(self, documents: list[Document], table: str = "users") -> None:
        self.add(table, [(document["id"], json.dumps(document)) for document in documents])

    def series_backfill_10000(self, points: list[Point]) -> None:
        self.add("points", points)

    def audit(self) -> dict[str, Any]:
        created = f"SELECT sum(created) FROM {self.imported}"
        return {
            "money": int(self.one("SELECT sum(balance) FROM accounts")),
            "sold": int(self.one(f"SELECT sum({SOLD}) FROM products")),
            "orders": self.one("SELECT count(*) FROM orders"),
            "queued": {name: self.one(f"SELECT count(*) FROM {name}") for name in QUEUES},
            "points": self.one("SELECT count(*) FROM points"),
            "imported": self.imported and int(self.one(created)),
        }


class Sqlite(Sql):
    ID, JSON, BYTES, SERIAL, KEYED = "text", "text", "blob", "integer PRIMARY KEY", "WITHOUT ROWID"
    PATCHED, SKIP, ANALYZE = "json_patch(doc, ?)", "", "ANALYZE"

    def __init__(self, file: Path) -> None:
        self.file = file

    def open(self) -> None:
        self.connection = sqlite3.connect(self.file, isolation_level=None)
        for pragma in ["journal_mode = WAL", "synchronous = FULL", "cache_size = -65536"]:
            self.do(f"PRAGMA {pragma}")

    def do(self, query: str, *values: object) -> Any:
        return self.connection.execute(query, values)

    def transact(self, body: Callable[[], T]) -> T:
        self.do("BEGIN IMMEDIATE")
        result = body()
        self.do("COMMIT")
        return result

    def add(self, table: str, rows: Sequence[tuple[object, ...]]) -> None:
        query = f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})"
        self.transact(lambda: self.connection.executemany(query, rows))


class Postgres(Sql):
    ID, JSON, BYTES, KEYED = 'text COLLATE "C"', "jsonb", "bytea", ""
    SERIAL = "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
    PATCHED, SKIP, ANALYZE = "doc || ?", "FOR UPDATE SKIP LOCKED", "VACUUM ANALYZE"

    def __init__(self, environment: dict[str, str], csv_file: Path) -> None:
        self.environment, self.csv_file = environment, csv_file

    def open(self) -> None:
        os.environ.update(self.environment)
        self.connection = psycopg.connect(autocommit=True, prepare_threshold=0)
        self.connection.adapters.register_loader("jsonb", psycopg.types.string.TextLoader)
        self.cursor = self.connection.cursor()

    def do(self, query: str, *values: object) -> Any:
        return self.cursor.execute(query.replace("?", "%s"), values)

    def transact(self, body: Callable[[], T]) -> T:
        while True:
            try:
                self.do("BEGIN ISOLATION LEVEL SERIALIZABLE")
                result = body()
                self.do("COMMIT")
                return result
            except (psycopg.errors.SerializationFailure, psycopg.errors.DeadlockDetected):
                self.connection.rollback()

    def add(self, table: str, rows: Sequence[tuple[object, ...]]) -> None:
        with self.cursor.copy(f"COPY {table} FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)

    def cli(self, *commands: str) -> str:
        return run("psql", "-XqAt", "-vON_ERROR_STOP=1", *(f"--command={it}" for it in commands))

    def cli_get(self, id: str) -> str:
        return self.cli(f"SELECT convert_from(value, 'UTF8') FROM kv WHERE id = '{id}'")

    def cli_import(self, name: str) -> None:
        columns = "email text, tenant int, created bigint, status text, spent int, note text"
        create = f"CREATE TABLE {name} (id {self.ID} PRIMARY KEY, {columns})"
        copy = f"\\copy {name} FROM '{self.csv_file}' CSV HEADER"
        self.cli(create, copy, f"CREATE INDEX ON {name} (tenant)")
        self.imported = name
