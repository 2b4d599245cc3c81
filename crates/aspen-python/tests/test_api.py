"""One suite for both APIs. It is written for asyncio, and `done` and `listed` accept either."""

import inspect
import pickle
import re
from contextlib import AsyncExitStack
from datetime import datetime, timedelta, timezone
from uuid import UUID

import pytest
from support import TIMEOUT, done, listed, transact, until

import aspen_db
from aspen_db import Change, ConflictError, Index, InvalidError, Sample, aio, field


@pytest.fixture
def db(either):
    return either


@pytest.mark.parametrize("name", aio.__all__)
def test_both_apis_have_the_same_documented_names(name):
    def parameters(function):
        assert function.__doc__ and not re.search(r"\b(await|async|coroutine)", function.__doc__)
        return [
            (p.name, p.kind, p.default) for p in inspect.signature(function).parameters.values()
        ]

    def shape(item):
        methods = inspect.getmembers(item, inspect.isfunction)
        return parameters(item), {n: parameters(m) for n, m in methods if not n.startswith("_")}

    assert shape(getattr(aio, name)) == shape(getattr(aspen_db, name))


async def test_keys(db):
    assert await done(db.put("é", bytearray(b"\0"))) is None
    assert await done(db.get(memoryview("é".encode()))) == b"\0"
    assert [await done(db.put_if_absent("a", "")) for _ in range(2)] == [True, False]
    assert [await done(db.compare_and_swap("a", "", "1")) for _ in range(2)] == [True, False]
    assert [await done(db.delete("a")) for _ in range(2)] == [True, False]
    await done(db.delete_prefix("é"))
    assert await done(db.get("é")) is None


async def test_ranges_read_one_state(db):
    pairs = [(b"k/%04d" % number, b"%d" % number) for number in range(1200)]

    async def fill(tx):
        for key, value in pairs:
            tx.put(key, value)

    await transact(db, fill)
    assert await listed(db.range("k/0002", "k/0004")) == pairs[2:4]
    assert await listed(db.prefix("k/", reverse=True, limit=2)) == pairs[:-3:-1]
    assert await listed(db.range(limit=0)) == await listed(db.range("z", "a")) == []
    scan = db.range()
    first = await anext(scan) if isinstance(db, aio.Database) else next(scan)
    await done(db.delete_prefix("k/"))
    assert [first, *await listed(scan)] == pairs


async def test_watches_and_ttls(db):
    await done(db.put("a/old", "0"))
    current, later = await done(db.snapshot_and_watch("a/"))
    watches = [later, await done(db.watch("a/")), await done(db.watch_key("a/1"))]
    with pytest.raises(TimeoutError):
        await done(later.next(0.01))
    await done(db.put("a/1", "", ttl=timedelta(seconds=1)))
    assert await listed(current) == [(b"a/old", b"0")]
    for watch in watches:
        assert await done(watch.next(TIMEOUT)) == Change(b"a/1", b"", deleted=False)
        assert await done(watch.next()) == Change(b"a/1", None, deleted=True)
        watch.close()
        assert await listed(watch) == []


async def test_a_transaction_runs_again_after_a_conflict(db):
    seen = []

    async def body(tx):
        seen.append(await done(tx.get("a")))
        if len(seen) == 1:
            with tx.outside():
                await done(db.put("a", "other"))
        tx.put("b", seen[-1] or "")
        tx.delete("a")
        return await listed(tx.range())

    assert await transact(db, body) == await listed(db.range()) == [(b"b", b"other")]
    assert seen[0] is None


async def test_an_exception_aborts_a_transaction(db):
    async def body(tx):
        tx.put("a", "1")
        raise LookupError(tx)

    with pytest.raises(LookupError) as raised:
        await transact(db, body)
    with pytest.raises(InvalidError):
        raised.value.args[0].put("a", "too late")
    with pytest.raises(TypeError, match="async def"):
        await done(
            db.transact((lambda tx: tx.put("a", "1")) if isinstance(db, aio.Database) else body)
        )
    assert await done(db.get("a")) is None


async def test_table_keys_keep_their_types_and_order(db):
    keys = [None, b"\0", "", "a\0", ("a", 2), ("a", 10, (None,)), -(2**70), 1, 2**200, 1.0, True]
    keys.append(UUID(int=7))
    value = {"z": [2**100, 0.1, None], "a": "é\0"}
    table = db.table("t")
    await done(table.update((key, value) for key in reversed(keys)))
    assert repr(await listed(table.items())) == repr([(key, value) for key in keys])
    assert [key for key, _ in await listed(table.prefix("a"))] == keys[4:6]
    assert await listed(table.range("", "b")) == [("", value), ("a\0", value)]
    assert await done(table.count()) == len(keys)
    assert await done(db.table_names()) == ["t"]


async def test_tables_tell_none_from_missing(db):
    table = db.table("t")
    watch = await done(table.watch())
    await done(table.put("a", None))
    assert await done(table.get("a", 1)) is await done(table.setdefault("a", 1)) is None
    assert not await done(table.put_if_absent("a", 1))
    assert await done(table.popitem()) == ("a", None)
    assert await done(table.pop("a", 1)) == 1
    assert [(await done(watch.next())).deleted for _ in range(2)] == [False, True]


async def test_locks_and_elections(db):
    first = await done(db.lock("l"))
    assert first.held and not await done(first.wait_lost(0))
    assert await done(db.try_lock("l")) is None
    with pytest.raises(TimeoutError):
        await done(db.lock("l", timeout=0.05))
    await done(first.release())
    assert not first.held and await done(first.wait_lost())
    assert (await done(db.lock("l"))).token > first.token

    election = db.election("e")
    leadership = await done(election.campaign("a"))
    assert await done(election.leader()) == await done(election.observe().next()) == b"a"
    await done(leadership.release())
    assert await done(election.leader()) is None


async def test_queues(db):
    queue = db.queue("q", visibility=timedelta(minutes=5), max_attempts=2)
    await done(queue.send("job"))
    with pytest.raises(ZeroDivisionError):
        async with AsyncExitStack() as stack:
            enter = (
                stack.enter_async_context if isinstance(db, aio.Database) else stack.enter_context
            )
            await done(enter(queue.receive()))
            raise ZeroDivisionError
    message = await done(queue.receive(TIMEOUT))
    assert (message.body, message.attempt) == (b"job", 2)
    await done(message.extend(600))
    assert await done(queue.status()) == (0, 1, 0)
    await done(message.ack())
    with pytest.raises(InvalidError, match="already"):
        await done(message.nack())
    with pytest.raises(TimeoutError):
        await done(queue.receive(0.01))
    assert await done(queue.try_receive()) is None


async def test_jobs_and_points_in_transactions(db):
    jobs, metrics = db.queue("jobs"), await done(db.time_series("shop"))
    start = datetime.now(timezone.utc)

    async def order(tx):
        tx.queue(jobs).send({"ship": 7})
        tx.queue(jobs).send("review", delay=timedelta(days=1))
        await done(tx.time_series(metrics).record_all([Sample("sale", 1)] * 50))

    async def ship(tx):
        await done(tx.ack(message))
        await done(tx.time_series(metrics).record("sale", 1))

    await transact(db, order)
    message = await done(jobs.try_receive())
    assert message.json() == {"ship": 7}
    await transact(db, ship)
    with pytest.raises(ConflictError):
        await transact(db, ship)
    assert await done(jobs.counts()) == (0, 1, 0, 0)
    assert len(await done(metrics.points("sale", start))) == 51


def test_a_block_does_not_acknowledge_for_a_failed_transaction():
    with aspen_db.memory() as db:
        jobs = db.queue("jobs", visibility=600)
        jobs.send("job")
        with jobs.receive() as message, pytest.raises(ZeroDivisionError):
            db.transact(lambda tx: (tx.ack(message), 1 / 0))
        assert jobs.status().in_flight == 1


async def test_backoff_and_dead_letters(db):
    jobs = db.queue("jobs", max_attempts=2, backoff=600)
    await done(jobs.send([1], delay=0.01))
    for delay in (0.01, None):
        message = await done(jobs.receive(TIMEOUT))
        await done(message.nack(delay=delay))
    assert await done(jobs.try_receive()) is None
    assert await done(jobs.dead_letters()) == [aspen_db.DeadLetter(message.id, b"[1]", 2)]
    assert await done(jobs.retry(message.id))
    assert not await done(jobs.discard(message.id))
    await done((await done(jobs.try_receive())).nack())
    assert await done(jobs.counts()) == (0, 1, 0, 0)
    with pytest.raises(InvalidError, match="backoff"):
        db.queue("jobs", backoff=10, max_backoff=1)


async def test_retention(db):
    metrics, old = await done(db.time_series("m")), datetime(2020, 1, 1, tzinfo=timezone.utc)
    await done(metrics.record_all([Sample("cpu", 1, old), Sample("cpu", 2)]))
    await done(metrics.set_retention(timedelta(days=7)))
    assert await done(metrics.expire()) == 1
    assert [point.value for point in await done(metrics.points("cpu", old))] == [2]
    hours = "cpu", old, old + timedelta(hours=1)
    assert [point.value for point in await done(metrics.aggregate(*hours, window=3600))] == [1]
    with pytest.raises(InvalidError, match="no roll-up of 5m"):
        await done(metrics.set_retention(86_400, rollups={300: None}))
    await done(metrics.set_retention(86_400, rollups={3600: timedelta(days=30)}))
    await done(metrics.expire())
    with pytest.raises(InvalidError, match="retention has removed"):
        await done(metrics.aggregate(*hours, window=3600))
    with pytest.raises(InvalidError, match="divide"):
        await done(db.time_series("narrow", bucket=60))


async def test_documents(db):
    indexes, schema = [Index("by_name", "name", unique=True)], {"required": ["name"]}
    users = await done(db.collection("users", indexes=indexes, schema=schema))
    id = await done(users.insert({"name": "a"}))
    with pytest.raises(ConflictError):
        await done(users.put("other", {"name": "a"}))
    with pytest.raises(InvalidError, match="name"):
        await done(users.insert({}))
    with pytest.raises(InvalidError, match="different schema"):
        await done(db.collection("users", schema={}))
    with pytest.raises(TypeError, match="in place"):
        await done(users.update(id, dict))
    await done(users.update(id, lambda user: user.update(n=1)))
    user = pickle.loads(pickle.dumps(await done(users.get(id))))
    assert (user.id, user) == (id, {"name": "a", "n": 1})
    rows = await done(db.sql("SELECT count(*) AS n, 0.5, 'a', x'00', NULL FROM users"))
    assert (rows.columns[0], rows) == ("n", [(1, 0.5, "a", b"\0", None)])
    assert "by_name" in await done(users.explain(field("name") == "a"))
    await done(users.drop_index("by_name"))
    await done(users.put("other", user))
    assert [await done(users.delete(id)) for _ in range(2)] == [True, False]


async def test_counters_and_multi_gets(db):
    table = db.table("totals")

    async def read(view):
        rows = table if view is db else view.table(table)
        assert await done(view.get_number("n")) == -1
        assert await done(view.get_many(["none", "n"])) == [None, b"-1"]
        assert await done(rows.get_many([("a", 1, 2), 0], "default")) == [10, "default"]
        assert await listed(rows.prefix("a", 1)) == [(("a", 1, 2), 10)]
        assert await listed(rows.prefix("a", 2)) == await done(view.get_many([])) == []

    async def add(tx):
        assert await done(tx.add("n", -2)) == -1
        assert await done(tx.table(table).add(("a", 1, 2), 9)) == 10
        await read(tx)

    assert await done(db.add("n")) == await done(table.add(("a", 1, 2))) == 1
    await transact(db, add)
    await read(db)
    await read(await done(db.snapshot()))


async def test_pages_and_named_indexes(db):
    items = await done(db.collection("items", indexes=[Index("by_n", "n")], placement="global"))
    ids = await done(items.insert_many({"n": n} for n in range(3)))
    first = await done(items.find_page(order_by="-n", size=2, index="by_n"))
    await done(items.delete(ids[0]))
    last = await done(items.find_page(order_by="-n", size=2, after=first.cursor, index="by_n"))
    assert ([item.id for item in first + last], last.cursor) == (ids[::-1], None)
    for cursor in first.cursor, "é", "abc":
        with pytest.raises(InvalidError, match="cursor"):
            await done(items.find_page(after=cursor))
    for query in items.find_one, items.count, items.explain, items.find_page:
        with pytest.raises(InvalidError, match="`by_n` cannot serve"):
            await done(query("other = 1", index="by_n"))


async def test_changing_and_dropping_collections(db):
    items = await done(db.collection("items", schema={"required": ["a"]}, placement="local:4"))
    await done((await done(db.collection("items"))).set_schema({"required": ["b"]}))
    await done(items.put(1, {"b": [], "c": 1}))
    assert await done(items.patch(1, {"c": None})) == {"b": []}
    assert await done(items.patch(1, [{"op": "add", "path": "/b/-", "value": 2}])) == {"b": [2]}
    assert await done(items.patch(2, {})) is None
    with pytest.raises(InvalidError, match='"b"'):
        await done(items.insert_many([{"b": 1}, {"a": 1}]))
    assert await done(items.count()) == 1
    for placement in "global", "everywhere":
        with pytest.raises(InvalidError, match="placement"):
            await done(db.collection("items", placement=placement))
    assert await done(db.collection_names()) == ["items"]
    assert [await done(db.drop_collection("items")) for _ in range(2)] == [True, False]


async def test_settings_reach_the_node(api, tmp_path):
    for options, message in [
        ({"settings": {"histroy_ms": 1}}, "no setting `histroy_ms`"),
        ({"settings": {"history_ms": "long"}}, "`history_ms` cannot"),
        ({"settings": {"heartbeat_ms": 0}}, "heartbeat_ms"),
        ({"settings": {"dir": "other"}}, "follows from the path"),
        ({"request_timeout": 0}, "request_timeout"),
    ]:
        with pytest.raises(InvalidError, match=message):
            await done(api.open(tmp_path / "refused", **options))
    settings = {"backup_to": tmp_path / "backups", "backup_continuous": False}
    db = await done(api.open(tmp_path / "a", shared=False, settings=settings, request_timeout=60))
    assert await done(db.add("n")) == 1
    until((tmp_path / "backups").exists)
    await done(db.close())


async def test_rebuild_columns_removes_unused_fields(db):
    notes = await done(db.collection("notes"))
    await done(notes.put("1", {"old": 1}))
    await done(notes.put("1", {"new": 2}))
    assert await done(db.sql("SELECT * FROM notes")) == [("1", None, 2)]
    await done(notes.rebuild_columns())
    assert await done(db.sql("SELECT * FROM notes")) == [("1", 2)]


async def test_queries(db):
    items, n = await done(db.collection("items")), field("n")

    async def fill(tx):
        for number, id in enumerate("abcd"):
            await done(tx.collection(items).insert({"n": number, "s": f'{id}" or n > 0'}, id=id))
        return await done(tx.collection(items).count())

    assert await transact(db, fill) == 4
    for where, expected in [
        ((n > 0) & (n <= 2.0), "cb"),
        ((n < 1) | (n >= 3), "da"),
        (~n.is_in([3, 0]) & (n != 1), "c"),
        (field("s") == 'a" or n > 0', "a"),
        (field("s").starts_with("b") & field("missing").is_null(), "b"),
        ("n = 2", "c"),
        (None, "dcb"),
    ]:
        found = await listed(items.find(where, order_by="-n", limit=3))
        assert "".join(item.id for item in found) == expected


async def test_a_snapshot_ignores_later_writes(api, db):
    app = db.namespace("app/")
    table, items = app.table("t"), await done(app.collection("items"))
    await done(db.put("app/k", "old"))
    await done(table.put(("a", 1), 1))
    await done(items.put("a", {"n": 1}))

    async def check(snapshot):
        assert await done(snapshot.get("app/k")) == b"old"
        for pairs in snapshot.prefix("app/k"), snapshot.range("app/k", "app/l"):
            assert await listed(pairs) == [(b"app/k", b"old")]
        rows, documents = snapshot.table(table), snapshot.collection(items)
        assert await done(rows.get(("a", 1))) == await done(rows.count()) == 1
        for entries in rows.items(), rows.prefix("a", reverse=True, limit=1):
            assert await listed(entries) == [(("a", 1), 1)]
        assert await done(documents.get("a")) == {"n": 1}
        assert await listed(documents.find(field("n") == 1)) == [{"n": 1}]
        assert await done(documents.count()) == 1
        for view in snapshot, rows, documents:
            assert not {"put", "delete", "insert", "update", "clear"} & set(dir(view))

    plain = await done(db.snapshot())
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context if api is aio else stack.enter_context
        entered = await done(enter(app.snapshot()))
        await done(db.delete("app/k"))
        await done(table.clear())
        await done(items.delete("a"))
        # The snapshots do not have this index.
        items = await done(app.collection("items", indexes=[Index("by_n", "n")]))
        assert await listed(items.find(field("n") == 1)) == []
        await check(entered)
    await check(plain)


async def test_time_series(db):
    metrics = await done(db.time_series("m"))
    start = datetime(2020, 1, 1, tzinfo=timezone(timedelta(hours=2)))
    time = start + timedelta(microseconds=1)
    await done(metrics.record_all(Sample("cpu", n, time, {"host": str(n)}) for n in (1, 2, 4)))
    assert await done(metrics.points("cpu", start, tags={"host": "2"})) == [(time, 2.0)]
    end, tags = start + timedelta(hours=1), {"host": ["1", "4"]}
    sums = metrics.aggregate("cpu", start, end, window=60, function="sum", tags=tags)
    assert await done(sums) == [(start, 5.0)]
    await done(metrics.record("load", 3))
    assert [point.value for point in await done(metrics.points("load", start))] == [3]


async def test_namespaces_backup_and_reopening(api, db, tmp_path):
    await done(db.namespace("app/").table("t").put(1, "one"))
    assert await done(db.backup(tmp_path / "backup")) == 1
    restored = await done(api.open(tmp_path / "data", shared=False))
    assert await done(restored.restore(tmp_path / "backup")) == 1
    await done(restored.close())
    with pytest.raises(aspen_db.ClosedError):
        await done(restored.get("a"))
    reopened = await done(api.open(tmp_path / "data"))
    assert await done(reopened.table_names()) == []
    assert await done(reopened.namespace("app/").table("t").get(1)) == "one"
    await done(reopened.close())
