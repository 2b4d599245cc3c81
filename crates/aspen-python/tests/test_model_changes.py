"""What is stored is what a model means, also while the model changes."""

from dataclasses import dataclass
from datetime import datetime

import pytest
from pydantic import BaseModel, ConfigDict, field_validator, model_validator
from pydantic.alias_generators import to_camel

from aspen_db import DuplicateError, Index, InvalidError


class Ticket(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)
    ticket_number: int
    due: datetime | None = None


def test_converted_values_are_stored(db):
    index = Index("once", "ticketNumber", unique=True)
    tickets = db.collection("t", model=Ticket, indexes=[index])
    tickets.insert({"ticket_number": "7", "other": "7"}, id="a")
    tickets.insert(Ticket(ticket_number=8), id="b")
    with pytest.raises(DuplicateError):
        tickets.patch("b", {"ticket_number": "7"})
    tickets.patch("a", {"due": "2030-01-01T12:00:00+09:00"})
    stored = {"ticketNumber": 7, "other": "7", "due": "2030-01-01T03:00:00.000000Z"}
    assert db.collection("t").get("a") == stored


def test_a_validator_that_changes_every_read_does_not_change_what_is_stored(db):
    class Loud(BaseModel):
        text: str
        _shout = field_validator("text")(lambda text: text + "!")

    db.collection("t", model=Loud).insert({"text": "a"}, id="a")
    assert db.collection("t").get("a") == {"text": "a"}


def test_an_index_on_a_field_that_is_not_stored_is_refused(db):
    with pytest.raises(InvalidError, match="no field `dew"):
        db.collection("t", model=Ticket, indexes=[Index("once", ["@id", "dew.x"])])


def test_an_update_after_a_rename_takes_effect(db):
    class Renamed(BaseModel):
        title: str

        @model_validator(mode="before")
        @classmethod
        def rename(cls, fields):
            return {**fields, "title": fields["subject"]} if "subject" in fields else fields

    db.collection("t").insert({"subject": "old", "other": 1}, id="a")
    db.collection("t", model=Renamed).update("a", lambda it: setattr(it, "title", "new"))
    assert db.collection("t").get("a") == {"title": "new", "other": 1}


@dataclass
class Part:
    n: int


@dataclass
class Whole:
    main: Part
    parts: list[Part]


def test_an_update_keeps_unknown_fields_at_any_depth(db):
    plain, wholes = db.collection("t"), db.collection("t", model=Whole)
    first, second = {"n": 1, "new": "a"}, {"n": 2, "new": "b"}
    plain.insert({"main": first, "parts": [first, second]}, id="a")

    def increase(whole):
        whole.main.n = whole.parts[1].n = 3

    wholes.update("a", increase)
    second["n"] = 3
    assert plain.get("a") == {"main": {"n": 3, "new": "a"}, "parts": [first, second]}
    wholes.update("a", lambda whole: setattr(whole, "parts", [whole.parts[1], Part(4)]))
    assert plain.get("a")["parts"] == [second, {"n": 4}]
