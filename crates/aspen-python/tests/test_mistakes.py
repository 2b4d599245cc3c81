"""Common mistakes raise an error or a warning that names the fix."""

import asyncio
import gc
import pickle
import time
from dataclasses import dataclass
from datetime import date, datetime, timezone

import pydantic
import pytest
from support import done, listed, transact

import aspen_db
from aspen_db import InvalidError, aio, field
from aspen_db._scope import must_await

OUTSIDE = "not part of the running transaction"


async def test_a_call_through_an_outer_handle_fails_unless_it_is_marked(either):
    db = either
    table, items = db.namespace("a/").table("t"), await done(db.collection("items"))
    metrics, snapshot = await done(db.time_series("m")), await done(db.snapshot())
    calls = [
        lambda: db.put("a", "1"),
        lambda: db.get("a"),
        lambda: listed(db.prefix("")),
        lambda: db.sql("SELECT 1"),
        lambda: table.get(1),
        lambda: table.pop(1),
        lambda: items.insert({}, id="a"),
        lambda: listed(items.find()),
        lambda: db.queue("q").send("job"),
        lambda: db.try_lock("l"),
        lambda: metrics.record("cpu", 1),
        lambda: db.transact(lambda tx: None),
    ]

    async def body(tx):
        assert await done(snapshot.get("a")) is None
        await done(tx.collection(await done(db.collection("items"))).put("a", {}))
        for call in calls:
            with pytest.raises(InvalidError, match=OUTSIDE):
                await done(call())
        with tx.outside():
            await done(db.add("a"))
        raise LookupError

    with pytest.raises(LookupError):
        await transact(db, body)
    assert await done(db.add("a")) == 2


def test_a_message_block_within_a_transaction_fails(db):
    def body(tx, message):
        with message:
            tx.put("a", "1")

    db.queue("q").send("job")
    with pytest.raises(InvalidError, match=OUTSIDE):
        db.transact(body, db.queue("q").receive())


def test_another_database_can_be_used_within_a_transaction(db):
    with aspen_db.memory() as other:
        db.transact(lambda tx: other.put("a", "1"))
        with pytest.raises(InvalidError, match=OUTSIDE):
            db.transact(lambda tx: other.transact(lambda inner: db.get("a")))


def test_a_lock_outlasts_its_guard(db):
    assert db.try_lock("nightly")
    gc.collect()
    with pytest.raises(TimeoutError):
        db.lock("nightly", timeout=0.3)


async def test_overlapping_calls_take_an_entry_and_a_unique_value_once():
    async def body(tx):
        inserts = [tx.collection(users).insert({"email": "a"}, id=id) for id in "ab"]
        pops = [tx.table(jobs).pop(1, None) for _ in "ab"]
        defaults = [tx.table(jobs).setdefault(2, value) for value in "xy"]
        return await asyncio.gather(*inserts, *pops, *defaults, return_exceptions=True)

    async with aio.memory() as db:
        users = await db.collection("users", indexes=[aspen_db.Index("e", "email", unique=True)])
        jobs = db.table("jobs")
        await jobs.put(1, "work")
        results = await db.transact(body)
        assert {type(it) for it in results[:2]} == {str, aspen_db.DuplicateError}
        assert set(results[2:4]) == {"work", None}
        assert results[4] == results[5] == await jobs.get(2)


async def test_concurrent_patches_in_one_transaction_all_apply():
    async def body(tx):
        await asyncio.gather(*(tx.collection(items).patch("a", {name: 1}) for name in "xyz"))

    async with aio.memory() as db:
        items = await db.collection("items")
        await items.put("a", {})
        await db.transact(body)
        assert await items.get("a") == {"x": 1, "y": 1, "z": 1}


async def test_other_tasks_may_write():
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


async def test_a_write_that_is_still_running_fails_the_transaction():
    @must_await
    async def slow():
        await finish.wait()

    async def body(tx):
        tx.put("a", "1")
        started.append(asyncio.create_task(slow()))
        await asyncio.sleep(0)

    async with aio.memory() as db:
        finish, started = asyncio.Event(), []
        with pytest.raises(InvalidError, match="`slow` was still running"):
            await db.transact(body)
        finish.set()
        await started[0]
        assert await db.get("a") is None


async def test_a_caught_failure_of_gather_commits_no_half_of_another_task():
    async def move(tx):
        tx.table(accounts)["a"] = -1
        await finish.wait()
        tx.table(accounts)["b"] = 1

    async def fail():
        raise LookupError

    async def body(tx):
        started.append(asyncio.create_task(move(tx)))
        with pytest.raises(LookupError):
            await asyncio.gather(started[0], fail())

    async with aio.memory() as db:
        accounts, finish, started = db.table("accounts"), asyncio.Event(), []
        with pytest.raises(InvalidError, match="a task that has written was still running"):
            await db.transact(body)
        started[0].cancel()
        assert await accounts.count() == 0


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
        tenant.put("a/k", "1")
    assert db.get("a/k") == b"1"
    async with aio.memory() as db:
        async with db.namespace("a/") as tenant:
            await tenant.put("a/k", "1")
        assert await db.get("a/k") == b"1"


async def test_a_tuple_prefix_of_string_keys_fails(either):
    table = either.table("t")
    await done(table.put("user:1", 1))
    assert await listed(table.prefix("other")) == []
    with pytest.raises(InvalidError, match="starts_with"):
        await listed(table.prefix("user:"))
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


def test_contention_and_slowness_are_told_apart(db):
    def body(tx, disturb):
        tx.get("a")
        with tx.outside():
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


async def test_a_number_and_its_text_never_count_as_different(db):
    places = await done(db.collection("places", indexes=[aspen_db.Index("zip", "zip")]))
    await done(places.insert_many([{"zip": "10001", "floor": 3}, {"zip": "00501", "floor": 4}]))
    for where in [field("zip") != 10001, field("floor") != "3"]:
        with pytest.raises(InvalidError, match="write the value like that"):
            await done(places.delete_where(where))
        with pytest.raises(InvalidError, match="write the value like that"):
            await done(places.count(where))
    with pytest.raises(InvalidError, match="cannot compare `zip`"):
        await done(places.count(~(field("zip") > 3)))
    assert await done(places.count(~field("zip").is_in([10001, "10001"]))) == 1
    assert await done(places.count()) == 2


@pytest.mark.parametrize("indexes", [[], [aspen_db.Index("price", "price")]])
async def test_a_range_of_numbers_does_not_skip_their_text(db, indexes):
    offers = await done(db.collection("offers", indexes=indexes))
    await done(offers.insert_many([{"price": 20}, {"price": "n/a"}]))
    assert await done(offers.count(field("price") > 10)) == 1
    await done(offers.insert({"price": "100.00"}))
    with pytest.raises(InvalidError, match="declare the field a decimal"):
        await done(offers.count(field("price") > 10))


async def test_a_bulk_change_that_stops_says_that_it_has_written(db):
    offers = await done(db.collection("offers", id_field="id"))
    await done(offers.insert_many([{"id": f"{n:04}", "price": 20} for n in range(1_200)]))
    await done(offers.insert({"id": "z", "price": "100.00"}))
    with pytest.raises(InvalidError, match="document z") as raised:
        await done(offers.delete_where(field("price") > 10))
    deleted = 1_201 - await done(offers.count())
    assert deleted > 0 and raised.value.may_have_applied
    assert raised.value.__notes__ == [f"stopped after changing {deleted}"]


async def test_a_model_refuses_an_order_of_mixed_times(db):
    @dataclass
    class Visit:
        at: datetime

    visits = await done(db.collection("visits", model=Visit))
    times = [datetime(2030, 1, 1), datetime(2030, 1, 2, tzinfo=timezone.utc)]
    await done(visits.insert_many([Visit(at) for at in times]))
    with pytest.raises(InvalidError, match="cannot order by `at`"):
        await done(visits.find_one(order_by="at"))


async def test_a_table_refuses_keys_that_json_would_merge(db):
    table = db.table("counts")
    with pytest.raises(InvalidError, match="the same in JSON"):
        await done(table.put("k", {"deep": {1: "a", "1": "b"}}))
    await done(table.put("k", {1: "a", "2": "b"}))
    assert await done(table.get("k")) == {"1": "a", "2": "b"}


async def test_a_model_refuses_keys_that_json_would_merge(db):
    class Tally(pydantic.BaseModel):
        counts: dict

    @dataclass
    class Days:
        counts: dict

    for model, one, other in [
        (Tally, True, "true"),
        (Days, 1, "1"),
        (Days, date(2030, 1, 1), "2030-01-01"),
    ]:
        tallies = await done(db.collection(model.__name__, model=model))
        with pytest.raises(InvalidError, match="the same in JSON"):
            await done(tallies.put("k", model(counts={one: "a", other: "b"})))


async def test_a_patch_to_a_taken_value_is_refused(db):
    users = await done(db.collection("users", indexes=[aspen_db.Index("e", "e", unique=True)]))
    for id in "ab":
        await done(users.put(id, {"e": id}))
    with pytest.raises(aspen_db.DuplicateError):
        await done(users.patch("a", {"e": "b"}))
    assert await done(users.patch("a", {"e": "c"})) == {"e": "c"}


async def test_a_name_stands_for_one_patch(db):
    items = await done(db.collection("items"))
    await done(items.insert({"price": 1}))
    for changed in (1, 0):
        assert (await done(items.update_where(None, {"price": 2}, name="rise"))).changed == changed
    with pytest.raises(InvalidError, match="another filter or patch"):
        await done(items.update_where(None, {"price": 3}, name="rise"))
