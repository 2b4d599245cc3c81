"""Hosts that read or remove the database's files, or close their standard streams."""

import shutil
import sqlite3
from contextlib import closing

import pytest
from support import until

import aspen_db


def test_sqlite_is_refused_after_the_host_has_copied_its_files(tmp_path):
    state = tmp_path / "data/shard-0/state-1.db"

    def select():
        with closing(sqlite3.connect(state, timeout=0)) as connection:
            return connection.execute("SELECT count(*) FROM undo").fetchone()

    with aspen_db.open(tmp_path / "data") as db:
        db.put("k", "v")
        shutil.copy(state, tmp_path)
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            select()
        assert len(db.sql("SELECT key FROM kv")) == 1
    assert select() == (1,)


@pytest.mark.parametrize("before", ["pass", "aspen_db.memory().close()"])
def test_no_file_replaces_a_closed_standard_stream(script, before):
    child = script(f"""
        {before}
        output = os.dup(1)
        os.closerange(0, 3)
        db = aspen_db.open("data")
        is_null = [os.path.samestat(os.fstat(number), os.stat(os.devnull)) for number in range(3)]
        os.write(output, str(is_null).encode())
    """)
    assert child.finish() == "[True, True, True]"


def test_a_removed_file_stops_the_database_with_a_clear_error(tmp_path, caplog):
    reason = "state-1.db-wal was moved or removed"
    with aspen_db.open(tmp_path) as db:
        db.put("k", "kept")
        (tmp_path / "shard-0/state-1.db-wal").unlink()
        until(lambda: reason in caplog.text)
        with pytest.raises(aspen_db.UnavailableError, match=reason):
            db.put("k", "refused")
    with aspen_db.open(tmp_path) as db:
        assert db.get("k") == b"kept"
