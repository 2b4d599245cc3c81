"""Readers beside concurrent writers, and the errors of snapshots."""

import itertools
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import cli

import aspen_db


def listening(path, shards):
    return aspen_db.open(path, shards=shards, listen="127.0.0.1:0", cookie=secrets.token_hex())


def twins(db):
    return [db.namespace(prefix).table("twin") for prefix in ("left/", "right/")]


def test_a_scoped_reader_sees_one_state_beside_a_writer(tmp_path):
    rounds, stop = itertools.count(), threading.Event()

    def replace_rows(tx):
        number = next(rounds)
        for table in map(tx.table, twins(db)):
            table.clear()
            table.update({f"{number}-{row}": number for row in range(8)})

    def write():
        while not stop.is_set():
            db.transact(replace_rows)

    def read(view, attempts):
        assert next(attempts) <= 3
        return [number for table in twins(reader) for number in view.table(table).values()]

    with listening(tmp_path, 4) as db, ThreadPoolExecutor() as pool:
        scope = ["--name=reader", "--rights=read", "--prefix=left/", "--prefix=right/"]
        with aspen_db.connect(cli(db.ticket("admin"), "ticket", *scope).strip()) as reader:
            db.transact(replace_rows)
            writing, left = pool.submit(write), twins(reader)[0]
            try:
                for _ in range(5):
                    assert len(left) == 8
                    for numbers, count in [
                        (list(left.values()), 8),
                        ([number for _, number in left.range(limit=3)], 3),
                        (read(reader.snapshot(), itertools.count(1)), 16),
                        (reader.transact(read, itertools.count(1)), 16),
                    ]:
                        assert numbers == [numbers[0]] * count
            finally:
                stop.set()
            writing.result()


def test_an_expired_snapshot_says_so(tmp_path):
    with listening(tmp_path, 1) as db, db.snapshot() as snapshot:
        db.put("key", "value")
        [(revision,)] = db.sql("SELECT max(mod_revision) FROM kv")
        cli(db.ticket("admin"), "compact", str(revision))
        with pytest.raises(aspen_db.ConflictError, match="snapshot has expired"):
            snapshot.get("key")


def test_a_snapshot_refuses_another_databases_table_and_collection(db):
    with aspen_db.memory() as other, db.snapshot() as snapshot:
        with pytest.raises(aspen_db.InvalidError, match="another database"):
            snapshot.table(other.table("t"))
        with pytest.raises(aspen_db.InvalidError, match="another database"):
            snapshot.collection(other.collection("c"))
