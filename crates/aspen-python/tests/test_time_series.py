"""Time series beyond single points and aggregates."""

from datetime import datetime, timedelta, timezone

import pytest

import aspen_db
from aspen_db import Sample

START = datetime(2026, 10, 24, 22, tzinfo=timezone.utc)
HOUR = timedelta(hours=1)


@pytest.fixture
def db():
    with aspen_db.memory() as opened:
        yield opened


def test_columns_are_grouped_into_local_days(db):
    meters = db.time_series("meters")
    times = [START + n * HOUR for n in range(49)]
    meters.record_columns("kwh", [1] * 98, time=times * 2, tags={"m": ["a"] * 49 + ["b"] * 49})
    groups = meters.query(
        "kwh",
        START,
        START + 73 * HOUR,
        window=86_400,
        zone="Europe/Berlin",
        fill=0,
        functions=["sum", "count"],
        group_by="m",
    )
    assert [group.tags for group in groups] == [{"m": "a"}, {"m": "b"}]
    assert [it.values["sum"] for it in groups[0].windows] == [25, 24, 0]
    assert meters.latest("kwh", tags={"m": "b"}) == [Sample("kwh", 1, times[-1], {"m": "b"})]
    assert meters.drop_series("kwh", tags={"m": "a"}) == 1
    assert meters.series("kwh") == [{"m": "b"}]
    with pytest.raises(aspen_db.InvalidError, match="different lengths"):
        meters.record_columns("kwh", [1, 2], time_ns=[1])


def test_nanoseconds_stay_apart(db):
    volts, times = db.time_series("volts"), [int(START.timestamp()) * 10**9 + n for n in range(3)]
    volts.record_columns("v", [5, 6, 7], time_ns=times)
    assert volts.columns("v", START, START + HOUR) == {"time_ns": times, "value": [5, 6, 7]}


def test_options_are_those_of_the_collection_or_refused(db):
    metrics = db.time_series("m", retention=HOUR, rollups={})
    now = datetime.now(timezone.utc)
    metrics.record_all([Sample("up", 1, now - 2 * HOUR), Sample("up", 2, now)])
    assert [point.value for point in metrics.points("up", now - 3 * HOUR)] == [2]
    with pytest.raises(aspen_db.InvalidError, match="would be incomplete"):
        metrics.query("up", now - 3 * HOUR, functions="sum")
    with pytest.raises(aspen_db.InvalidError, match="other options"):
        db.time_series("m", retention=2 * HOUR, rollups={})
    assert db.time_series_names() == ["m"]
    assert [db.drop_time_series("m"), db.drop_time_series("m")] == [True, False]
