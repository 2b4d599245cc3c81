"""Change feeds, in both APIs."""

from dataclasses import dataclass

import pytest
from support import TIMEOUT, done, listed, transact

from aspen_db import Change, HistoryExpiredError, InvalidError


@dataclass
class Order:
    total: int


async def test_a_collection_is_followed_in_whole_transactions(either):
    async def body(tx):
        await done(tx.collection(orders).delete("a"))
        await done(tx.collection(orders).put("b", Order(2)))

    orders = await done(either.collection("orders", model=Order))
    await done(orders.put("a", Order(1)))
    current, feed = await done(orders.snapshot_and_watch())
    await transact(either, body)
    assert await listed(current) == [Order(1)]
    # A consumer that stops within a transaction gets all of it again.
    first = await done(feed.next(TIMEOUT))
    feed = await done(orders.watch(after=first.position))
    batch = await done(feed.next_batch(TIMEOUT))
    assert batch.changes == [Change("a", None, True), Change("b", Order(2), False)]
    assert batch.position == batch.changes[-1].position == feed.position
    with pytest.raises(TimeoutError):
        await done((await done(orders.watch(after=batch.position))).next(0.05))
    feed.close()
    assert await listed(feed.batches()) == []


async def test_a_position_resumes_only_its_own_watch(either):
    table = either.table("t")
    of_keys = (await done(either.watch("k"))).position
    of_table = (await done(table.watch())).position
    await done(either.put("k", "v"))
    await done(table.put(1, None))
    keys = await done(either.watch("k", after=of_keys))
    assert await done(keys.next(TIMEOUT)) == Change(b"k", b"v", False)
    entries = await done(table.watch(after=of_table))
    assert await done(entries.next(TIMEOUT)) == Change(1, None, False)
    with pytest.raises(HistoryExpiredError, match="another"):
        await done(table.watch(after=of_keys))
    with pytest.raises(InvalidError, match="position"):
        await done(table.watch(after="17"))


async def test_a_value_that_does_not_fit_loses_no_other_change(either):
    feed = await done(either.table("t", model=int).watch())
    await done(either.table("t").update(a="text", b=2))
    for read in feed.next_batch, feed.next_batch, feed.next:
        with pytest.raises(InvalidError, match="does not fit"):
            await done(read(TIMEOUT))
    assert (await done(feed.next_batch(TIMEOUT))).changes == [Change("b", 2, False)]
