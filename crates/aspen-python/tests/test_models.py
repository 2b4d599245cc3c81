"""Dataclasses and pydantic models in tables and collections."""

from __future__ import annotations

import dataclasses
import enum
import json
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Generic, Literal, NamedTuple, TypeVar
from uuid import UUID

import pydantic
import pytest
from support import TIMEOUT, done, listed, transact

from aspen_db import InvalidError, field

NOON = datetime(2020, 1, 1, 12, tzinfo=timezone.utc)
T = TypeVar("T")


class Size(enum.Enum):
    SMALL = "s"


class Spot(NamedTuple):
    day: date
    floor: int


@dataclasses.dataclass
class Part:
    name: str


@dataclasses.dataclass
class Kit(Part):
    parts: list[Part | Kit]


@dataclasses.dataclass
class Tool:
    name: str


@dataclasses.dataclass
class Series(Generic[T]):
    first: T
    rest: list[T] | None


@dataclasses.dataclass(frozen=True)
class Order:
    total: Decimal
    at: datetime
    id: UUID | None = None


class PydanticOrder(pydantic.BaseModel, strict=True):
    total: Decimal
    at: datetime
    id: UUID | None = None


class Account(pydantic.BaseModel):
    id: int = pydantic.Field(alias="number")
    site: pydantic.HttpUrl | None = None
    secret: pydantic.SecretStr | None = None
    credit: int = pydantic.Field(0, serialization_alias="Credit")


@pytest.mark.parametrize("model", [Order, PydanticOrder])
async def test_models_are_stored_compared_and_watched(either, model):
    orders = await done(either.collection("orders", model=model))
    watch = await done(orders.watch())
    # As plain ISO strings and digits, both fields would sort the other way.
    early = model(total=Decimal("9.90"), at=NOON.astimezone(timezone(timedelta(hours=5))))
    late = model(total=Decimal(10), at=NOON + timedelta(microseconds=1), id=UUID(int=1))
    early = model(total=early.total, at=early.at, id=UUID(await done(orders.insert(early))))
    await transact(either, lambda tx: done(tx.collection(orders).insert(late)))

    assert (await done(watch.next(TIMEOUT))).value == early
    assert await done((await done(either.snapshot())).collection(orders).get(late.id)) == late
    for name in ("total", "at"):
        assert await listed(orders.find(order_by=name)) == [early, late]
        assert await listed(orders.find(field(name) > getattr(early, name))) == [late]
    assert await done(orders.find_one(field("id") == early.id)) == early
    assert await done(either.sql("SELECT max(total) FROM orders")) == [(10,)]


async def test_every_read_of_a_table_returns_the_model(either):
    table, key, order = either.table("t", model=Order), ("a", 1), Order(Decimal(1), NOON)
    watch = await done(table.watch())
    await done(table.put(key, order))
    assert (await done(watch.next(TIMEOUT))).value == order
    current, _ = await done(table.snapshot_and_watch())
    for entries in current, table.prefix("a"), (await done(either.snapshot())).table(table).items():
        assert await listed(entries) == [(key, order)]
    assert await done(table.get_many([key])) == await listed(table.values()) == [order]
    for read in table.get, table.setdefault, table.pop:
        assert await done(read(key)) == order
    for write in table.put, table.put_if_absent, table.setdefault:
        with pytest.raises(InvalidError, match="field `at`: expected datetime, not int"):
            await done(write(key, Order(Decimal(1), 5)))


def test_annotations_restore_their_types(db):
    for model, value in [
        (Kit, Kit("a", [Part("b"), Kit("c", [])])),
        (Series[datetime], Series(NOON, [NOON])),
        (dict[UUID, set[Size]], {UUID(int=1): {Size.SMALL}}),
        (dict[int, tuple[bytes, ...]], {1: (b"\xff", b"")}),
        (tuple[Spot, Literal["x"], timedelta], (Spot(date.max, 1), "x", timedelta(1, 2, 3))),
        (list[datetime | date], [date.min, datetime.max, NOON]),
        (list[Decimal], [Decimal(1) / 3, Decimal("1e400"), Decimal(2**62 + 1)]),
        (list[Account], [Account(number=1, site="https://example.com")]),
    ]:
        db.table("t", model=model)[1] = value
        assert db.table("t", model=model)[1] == value


def test_a_write_that_would_lose_data_is_refused(db):
    orders, accounts = db.collection("o", model=Order), db.collection("a", model=Account)
    assert accounts.insert(Account(number=7)) == "7"
    for message, write in [
        ("too precise", lambda: orders.insert(Order(Decimal(1) / 3, NOON))),
        ("finite", lambda: orders.insert(Order(Decimal("NaN"), NOON))),
        ("'total'", lambda: orders.insert({"at": NOON})),
        ("secret", lambda: accounts.insert(Account(number=1, secret="x"))),
        ("`credit` would be lost", lambda: accounts.insert(Account(number=1, credit=5))),
        ("back as Part", lambda: db.table("t", model=list[Part | Tool]).put(1, [Tool("a")])),
        ("but the id is 8", lambda: accounts.put(8, Account(number=7))),
        ("but the id", lambda: accounts.patch(7, {"number": 8})),
        ("site", lambda: accounts.patch(7, {"site": 1})),
    ]:
        with pytest.raises(InvalidError, match=message):
            write()
    assert [*orders.find(), *accounts.find()] == [Account(number=7)]


def test_an_update_keeps_fields_that_the_model_lacks(db):
    plain, orders = db.collection("o"), db.collection("o", model=Order)
    id = plain.insert({"total": 1, "at": NOON, "note": "kept"})
    changed = orders.update(id, lambda order: dataclasses.replace(order, total=Decimal(2)))
    assert changed == Order(Decimal(2), NOON, UUID(id))
    # Other languages read this form.
    stored = {"id": id, "total": 2, "at": "2020-01-01T12:00:00.000000Z", "note": "kept"}
    assert plain.get(id) == stored


def test_an_id_field_survives_json(db):
    db.collection("c").put("old", {})
    notes = db.collection("c", id_field="key")
    id = notes.insert({})
    assert json.loads(json.dumps(notes.get_many([id, "old"]))) == [{"key": id}, {"key": "old"}]


def test_pydantic_is_optional(script):
    script("""
        import dataclasses
        sys.modules["pydantic"] = None
        Item = dataclasses.make_dataclass("Item", [("id", str)])
        items = aspen_db.memory().collection("items", model=Item)
        assert items.get(items.insert(Item("a"))) == Item("a")
    """).finish()
