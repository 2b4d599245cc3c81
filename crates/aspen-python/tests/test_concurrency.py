"""Threads, tasks and cancellation."""

import asyncio
import gc
import inspect
import weakref
from concurrent.futures import ThreadPoolExecutor

import aspen_db
from aspen_db import aio


def test_threads_share_a_handle_and_waiting_releases_the_gil(db):
    counts = db.table("counts")

    @db.transactional
    def add(tx, amount):
        tx.table(counts)["n"] = tx.table(counts).get("n", 0) + amount

    with ThreadPoolExecutor(5) as pool, db.watch("never") as watch:
        waiting = pool.submit(list, watch)
        list(pool.map(add, range(40)))
    assert (counts["n"], waiting.result()) == (sum(range(40)), [])
    assert str(inspect.signature(add)) == "(amount)"


async def cancel(coroutine, after):
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(after)
    task.cancel()
    await asyncio.wait([task])
    return task


async def test_cancelling_loses_no_change():
    async with aio.memory() as db, db.watch("k") as watch:
        for number in range(40):
            write = asyncio.create_task(db.put("k", str(number)))
            task = await cancel(watch.next(), after=number / 5_000)
            change = await watch.next() if task.cancelled() else task.result()
            assert int(change.value) == number
            await write


async def test_cancelling_leaves_no_lock_and_no_partial_transaction():
    async with aio.memory(shards=4) as db:

        @db.transactional
        async def write(tx, value):
            tx.table(db.table("t")).update(dict.fromkeys(range(8), value))

        async def work(value):
            async with db.lock("l"):
                await write(value)

        # The cancelled tasks stay alive, with their tracebacks.
        tasks = []
        for number in range(25):
            tasks.append(await cancel(work(number), after=number / 1_000))
            async with db.lock("l"):
                values = [value async for value in db.table("t").values()]
                assert values == values[:1] * 8
        assert tasks[0].cancelled()


async def test_closing_ends_every_wait():
    db = await aio.memory()
    guard, watch = await db.lock("l"), await db.watch("never")
    waits = asyncio.gather(
        db.lock("l"), watch.next(), db.queue("q").receive(), return_exceptions=True
    )
    await db.put("a", "1")
    await db.close()
    assert [type(error) for error in await waits] == [aspen_db.ClosedError] * 3
    assert await guard.wait_lost()


async def test_reads_from_memory_let_other_tasks_run(tmp_path):
    async with aio.open(tmp_path) as db:
        await db.put("stop", "")
        await db.get("stop")
        write = asyncio.create_task(db.put("stop", "yes"))
        while not await db.get("stop"):
            pass
        await write


def test_a_handle_keeps_no_event_loop_alive():
    async def use(db):
        await db.put("a", "1")
        return weakref.ref(asyncio.get_running_loop())

    db = asyncio.run(aio.memory())
    loop = asyncio.run(use(db))
    gc.collect()
    assert loop() is None
