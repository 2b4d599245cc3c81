"""Reports, point-in-time restores and partial restores."""

import pickle
from datetime import datetime, timedelta, timezone

import pytest
from support import until

import aspen_db
from aspen_db import InvalidError, aio

MILLISECOND = timedelta(milliseconds=1)


def add_base(db, directory):
    """Add a backup to a directory, under the name that automatic backups have."""
    directory.mkdir(exist_ok=True)
    report = db.backup(directory / "new")
    time_ms = round(report.time.timestamp() * 1000)
    (directory / "new").rename(directory / f"base-{time_ms:014}-00000000.aspen")
    until(lambda: datetime.now(timezone.utc) > report.time + 2 * MILLISECOND)
    return report


def test_a_collection_is_restored_to_an_earlier_time(tmp_path):
    with aspen_db.memory() as db, aspen_db.memory() as copy:
        users = db.namespace("app/").collection("users")
        users.put("1", {"name": "old"})
        db.put("other", "source")
        first = add_base(db, tmp_path)
        users.put("1", {"name": "new"})
        add_base(db, tmp_path)

        copy.put("other", "target")
        app = copy.namespace("app/")
        with pytest.raises(InvalidError, match="does not contain collection users"):
            copy.restore(tmp_path, collection="users")
        with pytest.raises(InvalidError, match="either"):
            app.restore(tmp_path, collection="users", prefix="other")
        report = app.restore(tmp_path, at=first.time + MILLISECOND, collection="users")
        assert app.collection("users").get("1") == {"name": "old"}
        assert copy.get("other") == b"target"
        report = pickle.loads(pickle.dumps(report))
        assert report.time == first.time
        assert "gap" in report.warnings[0]


async def test_a_branch_and_a_prefix_are_chosen(tmp_path):
    with aspen_db.memory() as db:
        for name in "ab":
            db.put(name, name)
            add_base(db, tmp_path / f"cluster-{name}")
    async with await aio.memory() as copy:
        with pytest.raises(InvalidError, match=r"cluster-a .*cluster-b "):
            await copy.restore(tmp_path)
        with pytest.raises(InvalidError, match="no key"):
            await copy.restore(tmp_path, branch="cluster-a", prefix="b")
        assert await copy.restore(tmp_path, branch="cluster-b", prefix="b") == 1
        assert [await copy.get(name) for name in "ab"] == [None, b"b"]
