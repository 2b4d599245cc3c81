from datetime import datetime, timedelta
from functools import reduce

import pytest

import aspen_db
from aspen_db import InvalidError, field


def nested(wrap, innermost, depth=200):
    return reduce(lambda inner, _: wrap(inner), range(depth), innermost)


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (lambda db: db.get(1), TypeError, "str or bytes, not int"),
        (lambda db: db.get(""), InvalidError, "empty"),
        (lambda db: db.put("a", bytes(2**20 + 1)), InvalidError, "VALUE_BYTES_MAX"),
        (lambda db: db.put("a", "", ttl=0), InvalidError, "TTL"),
        (lambda db: db.put("a", "", ttl="1s"), TypeError, "timedelta"),
        (lambda db: db.lock("a", timedelta.max), InvalidError, "100 years"),
        (lambda db: db.lock("a", float("nan")), InvalidError, "100 years"),
        (lambda db: db.range(limit=-1), InvalidError, "limit"),
        (lambda db: db.table("t").get([1]), TypeError, "not list"),
        (lambda db: db.table("t").get(2**3000), InvalidError, "INTEGER_BYTES_MAX"),
        (lambda db: db.table("t").get(nested(lambda key: (key,), 1)), InvalidError, "DEPTH_MAX"),
        (lambda db: db.table("t").put(1, float("inf")), InvalidError, "JSON"),
        (lambda db: db.table("t").put(1, {1}), TypeError, "JSON"),
        (lambda db: db.transact(lambda tx: tx.table("t")), TypeError, r"db\.table"),
        (lambda db: db.collection("c").insert([]), InvalidError, "object"),
        (lambda db: db.collection("c").find({"a": 1}), TypeError, "Condition"),
        (lambda db: db.collection("c").find(field("a") == [1]), TypeError, "not list"),
        (
            lambda db: db.collection("c").find(nested(lambda inner: ~inner, field("a") > 1)),
            InvalidError,
            "levels",
        ),
        (lambda db: list(db.collection("c").find(field("a b") > 1)), InvalidError, "a b"),
        (lambda db: 1 < field("a") < 5, TypeError, "combine"),
        (
            lambda db: db.time_series("m").record("a", 1, time=datetime(9000, 1, 1)),
            InvalidError,
            "time",
        ),
        (lambda db: db.sql("DELETE FROM kv"), InvalidError, "cannot modify"),
        (lambda db: db.ticket("read"), InvalidError, "with `listen`"),
        (lambda db: aspen_db.connect("x"), InvalidError, "ticket"),
        (lambda db: aspen_db.memory(shards=0), InvalidError, "shards"),
        (lambda db: aspen_db.open(""), InvalidError, "empty"),
        (lambda db: aspen_db.open("data", cookie="c"), InvalidError, "listen"),
        (lambda db: aspen_db.open("data", listen="x", cookie="c"), InvalidError, "IP address"),
    ],
)
def test_bad_input(db, call, error, message):
    with pytest.raises(error, match=message):
        call(db)


def test_a_transaction_refuses_another_databases_table(db):
    with aspen_db.memory() as other, pytest.raises(InvalidError, match="another database"):
        db.transact(lambda tx: tx.table(other.table("t")))


def test_a_scan_raises_an_error_after_the_entries_before_it(db):
    db.table("t")["a"] = 1
    db.put(b"table/t/\x02b\0", "not JSON")
    entries = db.table("t").range()
    assert next(entries) == ("a", 1)
    with pytest.raises(InvalidError, match='key "b"'):
        next(entries)


def test_a_method_cannot_be_transactional(db):
    with pytest.raises(TypeError, match="method"):
        db.transactional(lambda self, tx: None)


def test_a_watch_reports_a_value_that_python_refuses_and_continues(db):
    watch = db.table("t").watch()
    db.put(b"table/t/\x02long\0", "1" * 5001)
    db.table("t")["short"] = 1
    with pytest.raises(ValueError, match="digits"):
        watch.next()
    assert watch.next().key == "short"


async def test_a_failed_scan_never_looks_complete():
    async with aspen_db.aio.memory() as db:
        await db.put(b"table/t/\x02k\0", "not JSON")
        entries = db.table("t").items()
        for _ in range(2):
            with pytest.raises(aspen_db.Error):
                await anext(entries)
