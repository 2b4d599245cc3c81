"""Common mistakes raise an error or a warning that names the fix."""

import asyncio
import pickle
import time

import pytest
from support import done, listed, transact

import aspen_db
from aspen_db import InvalidError, TransactionWarning, aio


async def test_a_write_through_an_outer_handle_warns_and_works(either):
    db = either
    table, items = db.table("t"), await done(db.collection("items"))
    metrics = await done(db.time_series("m"))
    writes = [
        ("tx.put", lambda: db.put("a", "1")),
        ("tx.add", lambda: db.add("a")),
        ("tx.delete_prefix", lambda: db.delete_prefix("b")),
        ("tx.table", lambda: table.put(1, 1)),
        ("tx.table", lambda: table.put_if_absent(1, 1)),
        ("tx.table", lambda: table.pop(1)),
        ("tx.collection", lambda: items.insert({}, id="a")),
        ("tx.collection", lambda: items.patch("a", {"n": 1})),
        ("tx.queue", lambda: db.queue("q").send("job")),
        ("it before the", lambda: db.queue("q").try_receive()),
        ("it before or after", lambda: db.queue("q").retry_all()),
        ("tx.time_series", lambda: metrics.record("cpu", 1)),
    ]

    async def body(tx):
        await done(table.get(1))
        for fix, write in writes:
            with pytest.warns(TransactionWarning, match=f"use {fix}") as warned:
                await done(write())
            assert len(warned) == 1 and "/tests/" in warned[0].filename
        raise LookupError

    with pytest.raises(LookupError):
        await transact(db, body)
    assert await done(db.add("a")) == 3


def test_a_message_block_within_a_transaction_warns(db):
    def body(tx, message):
        with message:
            tx.put("a", "1")

    db.queue("q").send("job")
    with pytest.warns(TransactionWarning, match="ack inside"):
        db.transact(body, db.queue("q").receive())


async def test_concurrent_patches_in_one_transaction_all_apply():
    async def body(tx):
        await asyncio.gather(*(tx.collection(items).patch("a", {name: 1}) for name in "xyz"))

    async with aio.memory() as db:
        items = await db.collection("items")
        await items.put("a", {})
        await db.transact(body)
        assert await items.get("a") == {"x": 1, "y": 1, "z": 1}


def test_a_nested_transaction_warns(db):
    inner = db.transactional(lambda tx: tx.put("a", "1"))
    with pytest.warns(TransactionWarning, match="takes `tx`"):
        db.transact(lambda tx: inner())


async def test_other_tasks_write_without_a_warning():
    async def put_after(event):
        await event.wait()
        await db.add("writes")

    async def body(tx):
        begun.set()
        await beside
        return asyncio.create_task(put_after(ended))

    async with aio.memory() as db:
        begun, ended = asyncio.Event(), asyncio.Event()
        beside = asyncio.create_task(put_after(begun))
        later = await db.transact(body)
        ended.set()
        await later
        assert await db.get_number("writes") == 2


async def test_a_write_without_await_fails_the_transaction():
    async def body(tx, write):
        tx.put("a", "1")
        write(tx)

    async with aio.memory() as db:
        table, items = db.table("t"), await db.collection("items")
        for name, write in [
            ("insert", lambda tx: tx.collection(items).insert({})),
            ("patch", lambda tx: tx.collection(items).patch("a", {})),
            ("add", lambda tx: tx.table(table).add("a")),
            ("pop", lambda tx: tx.table(table).pop("a")),
        ]:
            with pytest.raises(InvalidError, match=f"`{name}` needs `await`"):
                await db.transact(body, write)
        assert await db.get("a") is None


async def test_leaving_a_namespace_closes_nothing(db):
    with db.namespace("a/") as tenant:
        tenant.put("k", "1")
    assert db.get("k") == b"1"
    async with aio.memory() as db:
        async with db.namespace("a/") as tenant:
            await tenant.put("k", "1")
        assert await db.get("k") == b"1"


async def test_a_tuple_prefix_of_string_keys_warns(either):
    table = either.table("t")
    await done(table.put("user:1", 1))
    assert await listed(table.prefix("other")) == []
    with pytest.warns(UserWarning, match="starts_with"):
        assert await listed(table.prefix("user:")) == []
    assert await listed(table.starts_with("user:")) == [("user:1", 1)]


def test_memory_is_no_directory_unless_it_exists(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    aspen_db.open(":memory:").close()
    assert not list(tmp_path.iterdir())
    with aspen_db.open("./:memory:", shared=False) as db:
        db.put("a", "1")
    with aspen_db.open(":memory:", shared=False) as db:
        assert db.get("a") == b"1"


def test_a_duplicate_names_the_document_and_index(db):
    users = db.collection("users", indexes=[aspen_db.Index("by_name", "name", unique=True)])
    users.put("a", {"name": 1})
    for id, index in ("a", None), ("b", "by_name"):
        with pytest.raises(aspen_db.DuplicateError) as raised:
            users.insert({"name": 1}, id=id)
        error = pickle.loads(pickle.dumps(raised.value))
        assert (error.id, error.index) == ("a", index)


@pytest.mark.filterwarnings("ignore::aspen_db.TransactionWarning")
def test_contention_and_slowness_are_told_apart(db):
    def body(tx, disturb):
        tx.get("a")
        disturb()
        tx.put("b", "")

    with pytest.raises(aspen_db.TransactionExpiredError, match="with_timeouts") as raised:
        db.with_timeouts(attempt=0.01, transaction=0.1).transact(body, lambda: time.sleep(0.05))
    assert raised.value.limit == 0.01
    # On a busy machine, the last attempt may also be too slow.
    for seconds in (0.5, 2, 8):
        with pytest.raises(aspen_db.Error) as raised:
            hasty = db.with_timeouts(attempt=seconds, transaction=seconds)
            hasty.transact(body, lambda: db.put("a", ""))
        if raised.type is aspen_db.ContentionError:
            break
    assert raised.value.key == b"a" and raised.value.attempts >= 1
