"""Queries and patches use a model's names, conversions and defaults."""

import enum
import itertools
import operator
import random
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID

import pydantic
import pytest
from pydantic import AwareDatetime, BaseModel, ConfigDict, NaiveDatetime
from pydantic.alias_generators import to_camel
from support import done, listed, transact

from aspen_db import DuplicateError, Index, InvalidError, field

NOON = datetime(2030, 1, 1, 12, tzinfo=timezone.utc)


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)


@dataclass
class Place:
    zip_code: int


class Line(Camel):
    unit_price: int
    odd: int = pydantic.Field(0, alias="a/b c")


class Order(Camel):
    order_number: int
    ship_to: Place | None = None
    all_lines: list[Line] | None = None
    by_name: dict[str, Line] = {}


def order(number):
    line = Line(unit_price=number, odd=number)
    return Order(
        order_number=number, ship_to=Place(number), all_lines=[line], by_name={"a_b": line}
    )


async def test_every_query_takes_attribute_names_and_stored_names(either):
    orders = await done(either.collection("o", model=Order))
    await done(orders.insert_many(map(order, [2, 1, 3])))
    snapshot = (await done(either.snapshot())).collection(orders)
    paths = ["order_number", "$.orderNumber", "ship_to.zip_code", "by_name.a_b.unit_price"]
    for path in [*paths, "all_lines[*].unitPrice", "['allLines'][*].odd"]:
        for where in field(path) > "1", f'NOT ({path}<2 or {path} in [7, 8]) and @id != "a or b"':
            for view in orders, snapshot:
                assert await done(view.count(where)) == 2
            assert (
                await transact(either, lambda tx, w=where: done(tx.collection(orders).count(w)))
                == 2
            )
    for path in paths:
        assert await listed(orders.find(order_by=f"-{path}")) == [order(3), order(2), order(1)]
        page = await done(orders.find_page(f"{path} < 3", order_by=f"{path}:desc", size=1))
        assert list(page) == [order(2)]


async def test_indexes_take_attribute_names(either):
    once = Index(
        "once", "ship_to.zip_code", unique=True, covering="all_lines", only="order_number>0"
    )
    orders = await done(either.collection("o", model=Order, indexes=[once]))
    await done(orders.insert(order(1)))
    with pytest.raises(DuplicateError):
        await done(orders.insert(order(1)))
    assert await done(orders.count("ship_to.zip_code = 1 and order_number > 0", index="once")) == 1
    stored = Index("once", "shipTo.zipCode", unique=True, covering="allLines", only="orderNumber>0")
    await done(either.collection("o", indexes=[stored]))
    changed = await done(
        either.collection("o", model=Order, indexes=[Index("once", "order_number")])
    )
    await done(changed.insert(order(1)))
    assert await done(changed.count("order_number = 1", index="once")) == 2


async def test_an_index_that_was_stored_with_attribute_names_is_replaced(either):
    indexes = [Index("old", "order_number", unique=True)]
    plain = await done(either.collection("o", indexes=indexes))
    await done(plain.insert({"orderNumber": 1}))
    orders = await done(either.collection("o", model=Order, indexes=indexes))
    assert await done(orders.count("order_number = 1", index="old")) == 1
    with pytest.raises(DuplicateError):
        await done(orders.insert(order(1)))


def test_filter_strings_mean_the_same_with_a_model(db):
    plain, modelled = db.collection("c"), db.collection("c", model=dict)
    values = [None, 1, 2.5, True, "a", 'x") or [']
    plain.insert_many({"a": a, "in": {"b c": [b]}} for a, b in itertools.product(values, values))
    words = ["a = 1", "a!=true", "a IS NOT null", 'a starts  with "x\\")"', "a>=-1e0", "a ="]
    words += ['in[\'b c\'][*] in [null, "x\\") or ["]', "a in [[1]]", "a = [1]", "a is null"]
    words += ["not", "(", ")", "a < null", "a = 1x"]

    def outcome(collection, text):
        try:
            return collection.count(text), collection.explain(text)
        except InvalidError as error:
            return str(error)

    choose = random.Random(1).choice
    forms = ["{}", "{} and {} or {}", "not {} OR ({} or {}) and {}", "{} {} {}", "not({})and {}"]
    for _ in range(300):
        text = choose(forms).format(*(choose(words) for _ in range(4)))
        assert outcome(modelled, text) == outcome(plain, text), text


def test_patches_and_dicts_take_attribute_names_at_any_depth(db):
    orders = db.collection("o", model=Order)
    orders.insert({"order_number": 1, "all_lines": [{"unit_price": "1"}]}, id="a")
    orders.patch("a", {"ship_to": {"zip_code": "2"}, "retired": None})
    operations = [
        {"op": "test", "path": "/ship_to/zip_code", "value": "2"},
        {"op": "add", "path": "/all_lines/-", "value": {"unit_price": "3"}},
        {"op": "copy", "from": "/order_number", "path": "/all_lines/0/odd"},
    ]
    orders.patch("a", operations)
    lines = [{"unitPrice": 1, "a/b c": 1}, {"unitPrice": 3}]
    stored = {"orderNumber": 1, "shipTo": {"zipCode": 2}, "allLines": lines}
    assert db.collection("o").get("a") == stored


def test_an_alias_that_the_model_cannot_read_is_not_used(db):
    class Account(BaseModel):
        credit: int = pydantic.Field(0, serialization_alias="Credit")

    accounts = db.collection("a", model=Account)
    accounts.insert({"credit": 5})
    assert accounts.find_one(field("credit") == 5) == Account(credit=5)


class Size(enum.Enum):
    SMALL = 1


@dataclass
class Plain:
    n: int
    size: Size
    key: UUID
    price: Decimal
    day: date
    at: datetime
    kind: Literal["b"]


class Checked(BaseModel):
    n: pydantic.PositiveInt
    size: Size
    key: UUID
    price: Decimal
    day: date
    at: AwareDatetime
    kind: Literal["b"]
    local: NaiveDatetime = datetime(2030, 1, 1)
    opens: time = time(12, tzinfo=timezone.utc)
    site: pydantic.HttpUrl | None = pydantic.HttpUrl("https://example.com")
    epoch: Annotated[datetime, pydantic.PlainSerializer(datetime.timestamp)] = NOON
    cents: Decimal = Decimal(2)

    @pydantic.field_serializer("cents")
    def in_cents(self, value):
        return int(value * 100)


VALUES = {"n": 7, "size": Size.SMALL, "key": UUID(int=10), "price": Decimal("9.9")}
VALUES |= {"day": NOON.date(), "at": NOON, "kind": "b"}


@pytest.mark.parametrize("model", [Plain, Checked])
def test_operands_are_converted(db, model):
    items = db.collection("c", model=model)
    items.insert(model(**VALUES))
    equal = [*VALUES.items(), ("n", "7"), ("size", "1"), ("key", UUID(int=10).hex.upper())]
    equal += [("price", "9.90"), ("at", "2030-01-01T21:00:00+09:00")]
    if model is Checked:
        equal += [("site", "https://example.com"), ("opens", time(12, tzinfo=timezone.utc))]
        equal += [("epoch", NOON), ("epoch", NOON.timestamp())]
        equal += [("cents", Decimal(2)), ("cents", 200)]
    for name, value in equal:
        assert (items.count(field(name) == value), items.count(field(name) != value)) == (1, 0), (
            name
        )
    bounds = [("n", "-1"), ("n", 6.5), ("kind", "a"), ("at", "2030-01-01T20:00:00+09:00")]
    assert [items.count(field(name) > value) for name, value in bounds] == [1] * len(bounds)


def test_a_value_that_was_stored_unconverted_is_still_found(db):
    db.collection("o").insert_many([{"orderNumber": "7"}, {"orderNumber": 7}])
    assert db.collection("o", model=Order).count(field("order_number") == "7") == 2


async def test_what_has_no_single_meaning_is_refused(either):
    items = await done(either.collection("c", model=Checked))
    await done(items.insert(Checked(**VALUES), id="a"))

    for where, message in [
        (field("nn").is_null(), "Checked .* no field `nn`"),
        ("n.x = 1", "no field `n.x`"),
        (field("n") == "x", "`n` .* it holds numbers"),
        (field("at") > datetime(2029, 1, 1), "`at`, a time with a zone"),
        (field("at") == NOON.date(), "`at` .* timestamp"),
        (field("local") > NOON - timedelta(9), "`local`, a time without a zone"),
        (field("opens") < time(1), "`opens`, a time with a zone"),
        (field("day") == NOON, "`day` .* date"),
    ]:
        with pytest.raises(InvalidError, match=message):
            await done(items.count(where))
    with pytest.raises(InvalidError, match="no field `nn`"):
        await listed(items.find(order_by="-nn"))
    for patch in {"nn": 1}, [{"op": "add", "path": "/nn", "value": 1}]:
        with pytest.raises(InvalidError, match=r"no field `/?nn`"):
            await done(items.patch("a", patch))


class Cat(Camel):
    max_lives: int


class Loose(Camel, extra="allow"):
    the_pet: Cat | Line
    anything: pydantic.JsonValue = None
    rooted: pydantic.RootModel[list[Cat]]


def test_unions_and_open_models_have_all_their_fields(db):
    items = db.collection("c", model=Loose, id_field="key")
    cat = Cat(max_lives=9)
    items.insert(Loose(the_pet=cat, anything={"a": [9]}, rooted=[cat], more=9), id="a")
    for path in "the_pet.max_lives", "anything.a[*]", "rooted[*].max_lives", "more":
        assert items.count((field(path) == 9) & field("the_pet.unit_price").is_null()) == 1


@dataclass(frozen=True)
class Limits:
    size: int = 1


@dataclass
class Task:
    owner: str = "nobody"
    rank: int = 0
    done: bool = False
    limits: Limits = Limits(2)
    extra: Limits | None = None


def test_filters_match_what_the_model_reads(db):
    choices = {
        "owner": ["ada"],
        "rank": [-1, 0, 3],
        "done": [True],
        "limits": [{}, {"size": 3}],
        "extra": [None, {}, {"size": 2}],
    }
    fields = [[{}, *({name: it} for it in values)] for name, values in choices.items()]
    stored = [{k: v for it in row for k, v in it.items()} for row in itertools.product(*fields)]
    db.collection("t").insert_many(stored)
    indexes = [Index("r", "rank"), Index("o", ["owner", "limits.size"])]
    tasks = db.collection("t", model=Task, indexes=indexes)
    read, choose = list(tasks.find()), random.Random(1).choice
    operands = {"owner": ["ada", "nobody"], "rank": [-1, 0, 1], "done": [False, True]}
    operands |= {"limits.size": [1, 2, 3], "extra.size": [1, 2]}

    def pick(depth):
        """Return a condition, and the positions in `read` that satisfy it."""
        if depth and (join := choose([operator.and_, operator.or_, None])):
            return tuple(map(join, pick(depth - 1), pick(depth - 1)))
        if choose(range(4)) == 0:
            condition, found = pick(depth)
            return ~condition, {*range(len(read))} - found
        path, test = choose([*operands]), choose([operator.eq, operator.lt, operator.ge])
        value, get = choose(operands[path]), operator.attrgetter(path)
        has = [(at, it) for at, it in enumerate(read) if it.extra or path != "extra.size"]
        return test(field(path), value), {at for at, it in has if test(get(it), value)}

    for _ in range(150):
        condition, found = pick(3)
        assert tasks.count(condition) == len(found), condition
    assert tasks.count(field("owner").starts_with("no")) == len(read) // 2
    assert tasks.count(field("done").is_null()) == 0


def test_a_default_is_used_unless_it_varies(db):
    class Uncertain(Camel):
        made: int = pydantic.Field(default_factory=int)
        nullable: int | None = 0
        new: int = pydantic.Field(0, validation_alias=pydantic.AliasChoices("new", "old"))
        drawn: float = pydantic.Field(default_factory=random.random)

    db.collection("c").insert_many([{"nullable": None, "old": 1}, {"nullable": 1}, {}])
    items = db.collection("c", model=Uncertain)
    assert [items.count(f"{name} = 0") for name in ("made", "nullable", "new")] == [3, 1, 2]
    with pytest.raises(InvalidError, match="`drawn`, whose default is not a fixed value"):
        items.count("drawn < 0.5")


def test_indexes_serve_filters_on_defaults(db):
    db.collection("t").insert_many([{}, *({"owner": f"u{n}", "rank": n} for n in range(1, 3000))])
    indexes = [Index("by_rank", "rank"), Index("by_owner", ["owner", "rank"])]
    tasks = db.collection("t", model=Task, indexes=indexes)
    for where, index, count in [
        ("rank = 0", "by_rank", 1),
        ("rank >= 0 and rank < 3", "by_rank", 3),
        ("rank >= 2 and rank < 4", "by_rank", 2),
        ("limits.size > 0 and (done = true or done = false) and rank < 3", "by_rank", 3),
        ("rank < 2 and done = false or rank = 9", "by_rank", 3),
        ('owner = "nobody" and rank < 1', "by_owner", 1),
    ]:
        assert not tasks.explain(where).startswith("scan"), where
        assert tasks.count(where) == tasks.count(where, index=index) == count


@dataclass
class Ranked:
    rank: int
    owner: str = "nobody"


def test_an_index_orders_the_documents_that_have_a_default(db):
    owners = [{}, {"owner": "nobody"}, {"owner": "ada"}]
    db.collection("t").insert_many({"rank": n} | owners[n % 3] for n in range(300))
    tasks = db.collection("t", model=Ranked, indexes=[Index("by_owner", ["owner", "rank"])])
    query = {"where": 'owner = "nobody"', "order_by": "-rank", "limit": 4}
    assert "in the order of the index" in tasks.explain(**query)
    assert [task.rank for task in tasks.find(**query)] == [298, 297, 295, 294]


def test_a_partial_index_keeps_serving_its_filter(db):
    db.collection("t").insert_many([{}, {"done": False}])
    tasks = db.collection("t", model=Task, indexes=[Index("open", "rank", only="done = false")])
    assert tasks.count("done = false", index="open") == 2
    assert db.collection("t", model=Task).count("done = false", index="open") == 2


class Tabby(BaseModel):
    kind: Literal["cat"] = "cat"
    lives: int = 9


class Dog(BaseModel):
    kind: Literal["dog"]
    lives: int = 1


class Fish(BaseModel):
    kind: Literal["fish"]


@dataclass
class Card:
    number: str
    tries: int = 3


@dataclass
class Bank:
    iban: str


class Owner(BaseModel):
    pet: Tabby | Dog | Fish
    pay: Card | Bank | None = None


def test_a_unique_index_sees_the_default_of_a_class(db):
    pets = {"a": {"kind": "cat"}, "b": {"kind": "fish"}, "c": {"kind": "fish"}}
    for id, pet in pets.items():
        db.collection("t").insert({"pet": pet}, id=id)
    owners = db.collection("t", model=Owner, indexes=[Index("once", "pet.lives", unique=True)])
    with pytest.raises(DuplicateError):
        owners.insert(Owner(pet=Dog(kind="dog", lives=9)))
    assert owners.count("pet.lives = 9", index="once") == 1


def test_a_default_is_that_of_the_class_of_a_union(db):
    raw = db.collection("t")
    raw.insert({"pet": {"kind": "cat"}, "pay": {"number": "1"}}, id="a")
    raw.insert({"pet": {"kind": "dog"}, "pay": {"iban": "2"}}, id="b")
    raw.insert({"pet": {"kind": "fish"}}, id="c")
    raw.insert({"pet": {"kind": "dog", "lives": 9}}, id="d")
    owners = db.collection("t", model=Owner, indexes=[Index("by_lives", "pet.lives")])
    lives = [getattr(owners.get(id).pet, "lives", None) for id in "abcd"]
    assert lives == [9, 1, None, 9]
    for where, count in [("pet.lives = 9", 2), ("pet.lives < 9", 1), ("pet.lives is null", 1)]:
        assert owners.count(where) == owners.count(where, index="by_lives") == count, where
    assert owners.count("pay.tries = 3") == 1
    owners.delete_where(field("pet.lives") != 9)
    assert [id for id in "abcd" if raw.get(id)] == ["a", "d"]

    raw.insert({"pet": {"kind": "cat"}, "pay": {"number": "1", "iban": "2"}}, id="e")
    with pytest.raises(InvalidError, match="document e lacks"):
        owners.count("pay.tries = 3")
