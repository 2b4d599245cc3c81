"""Changing many documents, following their changes, and managing jobs."""

import random
import signal
import textwrap
from collections import Counter
from dataclasses import dataclass
from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, model_validator
from support import TIMEOUT, cli, done, listed, until

import aspen_db
from aspen_db import Index, field


@dataclass
class Item:
    id: str
    price: int
    sold: bool = False


async def test_documents_are_changed_through_the_model(either):
    plain = await done(either.collection("items"))
    for n in range(10):
        await done(plain.put(n, {"id": str(n), "price": f"{n}.50", "extra": n}))
    items, seen = await done(either.collection("items", model=Item)), []

    def to_cents(document):
        document["price"] = None if document.id == "7" else round(float(document["price"]) * 100)

    with pytest.raises(aspen_db.InvalidError, match="does not fit the model") as refused:
        await done(items.rewrite(to_cents, name="cents"))
    assert refused.value.__notes__ == ["stopped at document 7 after changing 7"]
    await done(plain.delete(7))
    assert await done(items.rewrite(to_cents, name="cents", progress=seen.append)) == (2, 2)
    assert seen == [(2, 2)]
    assert await done(items.update_where(field("price") > "500", {"sold": True})) == (4, 4)
    assert await done(items.delete_where(field("sold") == False)) == (5, 5)  # noqa: E712
    left = [{"id": str(n), "price": 100 * n + 50, "extra": n, "sold": True} for n in (5, 6, 8, 9)]
    assert await listed(plain.find()) == left


def test_slips_in_a_bulk_change_are_refused(db):
    items = db.collection("items", model=Item)
    items.insert({"id": "a", "price": 1, "old": {"price": 2}})
    for where, problem in [('prize != "a"', "no field `prize`"), (None, "must not be None")]:
        with pytest.raises(aspen_db.InvalidError, match=problem):
            items.delete_where(where)
    with pytest.raises(TypeError, match="in place"):
        items.rewrite(lambda item: item.pop("old"))
    assert items.get("a") == Item("a", 1)


def test_an_update_keeps_values_that_the_model_reads_with_a_loss(db):
    class Ticket(BaseModel):
        views: int
        size: float
        state: Annotated[str, AfterValidator(lambda state: f"({state})")]

    stored = {"views": 0, "size": 2**53 + 1, "state": "late"}
    db.collection("tickets").put("a", stored)
    db.collection("tickets", model=Ticket).update("a", lambda ticket: setattr(ticket, "views", 1))
    assert db.collection("tickets").get("a") == stored | {"views": 1}


def test_a_patch_replaces_the_former_name_of_its_field(db):
    class Note(BaseModel):
        title: str

        @model_validator(mode="before")
        @classmethod
        def rename(cls, fields):
            return {**fields, "title": fields["name"]} if "name" in fields else fields

    db.collection("notes").put("a", {"name": "old", "tag": 1})
    assert db.collection("notes", model=Note).patch("a", {"title": "new"}).title == "new"
    assert db.collection("notes").get("a") == {"title": "new", "tag": 1}

    class Book(BaseModel):
        note: Note
        sizes: list[float]

    db.collection("books").put("a", {"note": {"name": "old"}, "sizes": [2**53 + 1], "tag": 1})
    books = db.collection("books", model=Book)
    books.patch("a", {"note": {"title": "new"}})
    books.patch("a", [{"op": "add", "path": "/sizes/-", "value": "2"}])
    expected = {"note": {"title": "new"}, "sizes": [2**53 + 1, 2], "tag": 1}
    assert db.collection("books").get("a") == expected


def test_a_filter_finds_what_was_stored_under_an_attribute_name(db):
    class User(BaseModel):
        model_config = ConfigDict(populate_by_name=True)
        full_name: str = Field(alias="fullName")

    db.collection("users").insert_many([{"full_name": "a"}, {"fullName": "a"}, {"fullName": "b"}])
    users = db.collection("users", model=User)
    assert users.count(field("full_name") == "a") == 2


async def test_a_feed_copies_counts_and_remembers(either):
    items = await done(either.collection("items", model=Item))
    await done(items.insert_many(Item(f"{n:03}", n) for n in range(300)))
    feed, batches = await done(items.watch(initial=True, previous=True)), []
    while not batches or batches[-1].copying:
        batches.append(await done(feed.next_batch(TIMEOUT)))
    assert [change.value.price for it in batches for change in it.changes] == list(range(300))
    await done(items.patch("001", {"price": 5}))
    await done(items.delete("002"))
    assert await done(feed.lag()) == 2
    changes = [await done(feed.next(TIMEOUT)) for _ in range(2)]
    expected = [(Item("001", 1), Item("001", 5)), (Item("002", 2), None)]
    assert [(change.previous, change.value) for change in changes] == expected
    assert await done(feed.lag()) == 0


async def test_messages_are_cancelled_and_removed(either):
    jobs = either.queue("jobs", max_attempts=1)
    for delay in (None, 3600):
        reference = await done(jobs.send("x", delay=delay))
        assert [await done(jobs.cancel(reference)) for _ in range(2)] == [True, False]
    await done(jobs.send("x"))
    await done((await done(jobs.receive(TIMEOUT))).nack(reason=KeyError("user")))
    assert await done(jobs.try_receive()) is None
    assert [letter.reason for letter in await done(jobs.dead_letters())] == ["KeyError: 'user'"]
    for remove in (jobs.purge, jobs.discard_all, jobs.destroy):
        await done(jobs.send("x", delay=3600))
        assert await done(remove()) == (2 if remove == jobs.destroy else 1)


def test_a_transaction_stores_a_reference_and_another_cancels_it(db):
    jobs = db.queue("jobs", max_attempts=1)
    db.transact(lambda tx: tx.put("reminder", tx.queue(jobs).send("x", delay=3600)))
    assert db.transact(lambda tx: tx.cancel(jobs, tx.get("reminder").decode()))
    jobs.send("x")
    with pytest.raises(ValueError, match="bad"), jobs.receive(TIMEOUT):
        raise ValueError("bad \udc80")
    assert jobs.try_receive() is None
    assert jobs.dead_letters()[0].reason == "ValueError: bad ?"
    assert jobs.counts() == (0, 0, 0, 1)


DOCUMENTS = 600

PRELUDE = f"""
import random, sys
from dataclasses import dataclass
db = aspen_db.connect(sys.argv[1])
@dataclass
class Old:
    id: str
    state: str
    views: int
@dataclass
class New:
    id: str
    state: str
    views: int
    likes: int = 0
    migrated: int = 0
def work(model, counter):
    tickets, done = db.collection("tickets", model=model), db.table("done")
    def change(ticket):
        setattr(ticket, counter, getattr(ticket, counter) + 1)
        ticket.state = random.choice("abc")
    def step(tx):
        tx.collection(tickets).update(f"{{random.randrange({DOCUMENTS}):03}}", change)
        tx.table(done).add(counter, 1)
    while True:
        db.transact(step)
        print(flush=True)
"""

ROLES = {
    "old": 'work(Old, "views")',
    "new": 'work(New, "likes")',
    "migration": """
        def migrate(ticket):
            ticket["migrated"] = ticket.get("migrated", 0) + 1
        def report(progress):
            print(flush=True)
            sys.stdin.readline()
        tickets = db.collection("tickets", model=New)
        tickets.rewrite(migrate, name="second", progress=report)
    """,
    "view": """
        states, positions = db.table("states"), db.table("positions")
        feed = db.collection("tickets").watch(
            after=positions.get("states"), initial=True, previous=True
        )
        @db.transactional
        def apply(tx, batch, start):
            # A killed consumer's last commit may arrive after its successor has started.
            if tx.table(positions).get("states") != start:
                sys.exit()
            for change in batch.changes:
                for ticket, delta in ((change.previous, -1), (change.value, 1)):
                    if ticket:
                        tx.table(states).add(ticket["state"], delta)
            tx.table(positions)["states"] = batch.position
        start = feed.position if "states" in positions else None
        for batch in feed.batches():
            apply(batch, start)
            start = batch.position
            print(flush=True)
    """,
}


def test_two_versions_a_migration_and_a_view_survive_kills(tmp_path, python):
    with aspen_db.open(tmp_path / "data", shards=4) as db:
        indexes = [Index("by_state", "state"), Index("by_likes", "likes")]
        tickets = db.collection("tickets", indexes=indexes, id_field="id", placement="global")
        tickets.insert_many({"id": f"{n:03}", "state": "a", "views": 0} for n in range(DOCUMENTS))
        ticket = (tmp_path / "data/host.lock").read_text().split()[-1]

        def start(role):
            code = "import aspen_db" + PRELUDE + textwrap.dedent(ROLES[role])
            return python("-c", code, ticket)

        def kill(role):
            assert running[role].line() == "", running[role].stdout.read()
            running[role].send_signal(signal.SIGKILL)
            assert running[role].wait() in (0, -signal.SIGKILL), running[role].stdout.read()

        running = {role: start(role) for role in ROLES}
        for role in random.Random(1).sample([*ROLES] * 3, 12):
            kill(role)
            running[role] = start(role)
        assert running["migration"].finish() == ""
        for role in ("old", "new", "view"):
            kill(role)

        def is_consistent():
            if running["view"].poll() is not None:
                running["view"] = start("view")
            snapshot = db.snapshot()
            found = list(snapshot.collection(tickets).find())
            for counter in ("views", "likes"):
                total = snapshot.table(db.table("done"))[counter]
                assert sum(ticket.get(counter, 0) for ticket in found) == total
            assert [ticket["migrated"] for ticket in found] == [1] * DOCUMENTS
            view = Counter(dict(snapshot.table(db.table("states")).items()))
            return view == Counter(ticket["state"] for ticket in found)

        until(is_consistent)
        for index in indexes:
            cli(ticket, "index", "check", "tickets", index.name)
