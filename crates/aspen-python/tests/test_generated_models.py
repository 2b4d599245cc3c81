"""Generated models, documents of their older versions, and filters, against plain predicates."""

import dataclasses
import operator
import os
import random
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import pydantic
import pytest

import aspen_db
from aspen_db import Index, field

NOON = datetime(2030, 1, 1, 12, tzinfo=timezone.utc)
TOKYO = timezone(timedelta(hours=9))

VALUES = {
    int: [-1, 0, 9, 10],
    str: ["", "10", "9", "b"],
    bool: [False, True],
    Decimal: [Decimal(it) for it in ("-1", "9.50", "10", "100.25")],
    datetime: [NOON, NOON + timedelta(seconds=0.5), (NOON - timedelta(hours=1)).astimezone(TOKYO)],
    date: [date(1969, 12, 31), date(2030, 1, 1), date(2030, 10, 1)],
    time: [time(9), time(10), time(10, 0, 0, 500_000)],
    timedelta: [timedelta(seconds=it) for it in (-1.5, 9, 100, 200_000)],
    UUID: [UUID(int=it) for it in (1, 10, 2**100)],
}
SIGNS = {"=": operator.eq, "<": operator.lt, ">=": operator.ge}


def generated_model(dice):
    """Return a model whose fields all have defaults, and their types and forms by name."""
    fields, specs = {}, []
    for name in "a", "b", "c", "d":
        kind, form = dice.choice([*VALUES]), dice.choice(["plain", "plain", "optional", "list"])
        fields[name] = kind, form
        hint = {"plain": kind, "optional": kind | None, "list": list[kind]}[form]
        default = dice.choice(VALUES[kind] + [None] * (form == "optional"))
        specs.append(
            (name, hint, {"default_factory": list} if form == "list" else {"default": default})
        )
    if dice.random() < 0.5:
        made = [(name, hint, dataclasses.field(**default)) for name, hint, default in specs]
        return dataclasses.make_dataclass("Row", [("id", str), *made]), fields
    made = {name: (hint, pydantic.Field(**default)) for name, hint, default in specs}
    return pydantic.create_model("Row", id=(str, ...), **made), fields


def generated_document(dice, fields):
    """Return the fields that some older version had, in forms that other clients might write."""

    def value(kind):
        chosen = dice.choice(VALUES[kind])
        return str(chosen) if kind in (datetime, Decimal) and dice.random() < 0.5 else chosen

    document = {}
    for name, (kind, form) in fields.items():
        if form == "list":
            document[name] = [value(kind) for _ in range(dice.randrange(3))]
        else:
            document[name] = None if form == "optional" and dice.random() < 0.3 else value(kind)
    return {name: it for name, it in document.items() if dice.random() < 0.7}


def generated_filter(dice, fields, depth):
    """Return a condition, its predicate, and its SQL with parameters unless it tests a list."""
    if depth and dice.random() < 0.6:
        one, holds, sql = generated_filter(dice, fields, depth - 1)
        if dice.random() < 0.3:
            return ~one, lambda it: not holds(it), sql and (f"({sql[0]}) IS NOT TRUE", sql[1])
        other, also, more = generated_filter(dice, fields, depth - 1)
        word, join = dice.choice([("AND", operator.and_), ("OR", operator.or_)])
        sql = sql and more and (f"({sql[0]}) {word} ({more[0]})", sql[1] + more[1])
        return join(one, other), lambda it: join(holds(it), also(it)), sql
    name, (sign, test) = dice.choice([*fields]), dice.choice([*SIGNS.items()])
    kind, form = fields[name]
    operand = dice.choice(VALUES[kind])

    def predicate(row):
        values = getattr(row, name) if form == "list" else [getattr(row, name)]
        return any(it is not None and test(it, operand) for it in values)

    sql = None if form == "list" else (f"{name} {sign} ?", [operand])
    return test(field(name), operand), predicate, sql


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "8"))))
def test_indexes_scans_sql_and_bulk_changes_agree_with_the_model(seed):
    dice = random.Random(seed)
    model, fields = generated_model(dice)
    stored = [generated_document(dice, fields) | {"id": f"r{n}"} for n in range(30)]
    with aspen_db.memory(shards=1 + seed % 2) as db:
        for name in "scanned", "indexed":
            db.collection(name, id_field="id").insert_many(stored)
        scanned = db.collection("scanned", model=model)
        indexed = db.collection("indexed", model=model, indexes=[Index(it, it) for it in fields])
        rows = [scanned.get(it["id"]) for it in stored]
        for _ in range(25):
            condition, predicate, sql = generated_filter(dice, fields, 2)
            expected = sorted(it.id for it in rows if predicate(it))
            named = condition.operands[0] if isinstance(condition.operands[0], str) else None
            for found in scanned.find(condition), indexed.find(condition, index=named):
                assert sorted(it.id for it in found) == expected, condition
            for name in ["scanned", "indexed"] if sql else []:
                found = db.sql(f"SELECT id FROM {name} WHERE {sql[0]}", sql[1])
                assert sorted(id for (id,) in found) == expected, (name, sql)
        for name in [name for name, (_, form) in fields.items() if form == "plain"]:
            ordered = sorted(getattr(it, name) for it in rows)
            for found in scanned.find(order_by=name), indexed.find(order_by=name, index=name):
                assert [getattr(it, name) for it in found] == ordered, name
        assert indexed.delete_where(condition).changed == len(expected)
        assert {it.id for it in indexed.find()} == {it.id for it in rows} - {*expected}
