"""Parameters, pages and errors of SQL, and the DB-API connection."""

from datetime import datetime, timezone

import pytest

from aspen_db import Error, InvalidError, aio, dbapi

COUNT_TO = "WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < ?) SELECT n FROM c"


def test_parameters_keep_their_types(db):
    values = (None, -(2**63), 0.5, "'; --\0", b"\xff")
    assert db.sql("SELECT ?, ?, ?, ?, ?", values) == [values]
    row = {"at": datetime.now(timezone.utc), "tags": ["é", 1], "paid": True}
    db.table("t")[1] = row
    assert db.sql("SELECT key FROM t WHERE (at, tags, paid) = (:at, :tags, :paid)", row) == [(1,)]
    for params, error in [("a", TypeError), ([object()], TypeError), ([2**63], InvalidError)]:
        with pytest.raises(error):
            db.sql("SELECT ?", params)


def test_text_is_not_compared_with_a_number(db):
    db.table("t")[1] = {"month": "02"}
    with pytest.raises(InvalidError, match="`month` of `t` holds text"):
        db.sql("SELECT key FROM t WHERE month >= ?", [11])


async def test_pages_in_asyncio():
    async with aio.memory() as db:
        assert await db.sql("SELECT :a", {"a": 1}) == [(1,)]
        assert [len(page) async for page in db.sql_pages(COUNT_TO, [10_001])] == [10_000, 1]


def test_a_cursor_reads_across_pages(db):
    with dbapi.connect(db) as connection:
        cursor = connection.execute(COUNT_TO, [10_005])
        assert (cursor.fetchone(), cursor.fetchmany(2)) == ((1,), [(2,), (3,)])
        assert cursor.fetchall() == [(n,) for n in range(4, 10_006)]
        assert cursor.fetchone() is None
        assert cursor.execute("SELECT key FROM kv").fetchall() == []
        assert cursor.description[0][0] == "key"
        with pytest.raises(dbapi.ProgrammingError):
            cursor.execute("DELETE FROM kv")
    with pytest.raises(dbapi.InterfaceError):
        cursor.fetchone()
    assert db.sql("SELECT 1") == [(1,)]


def test_a_failed_cursor_does_not_look_complete(db):
    cursor = dbapi.connect(db).execute(COUNT_TO + " WHERE json(iif(n < 10005, 1, '{'))", [10_009])
    for message in ["malformed JSON", "no result"]:
        with pytest.raises(dbapi.Error, match=message):
            cursor.fetchall()


@pytest.mark.full
@pytest.mark.filterwarnings("ignore:pandas only supports")
def test_pandas_reads_frames_and_chunks(db):
    pandas, connection = pytest.importorskip("pandas"), dbapi.connect(db)
    db.table("t")[1] = {"zip": "01", "price": 2.5}
    frame = pandas.read_sql("SELECT * FROM t WHERE key = :key", connection, params={"key": 1})
    assert frame.to_dict("records") == [{"key": 1, "zip": "01", "price": 2.5}]
    chunks = pandas.read_sql(COUNT_TO, connection, params=[10_005], chunksize=6_000)
    assert [chunk["n"].iloc[-1] for chunk in chunks] == [6_000, 10_005]


def test_a_longer_attempt_applies_to_queries(db):
    endless = COUNT_TO.replace("WHERE n < ?", "").replace("SELECT n FROM c", "SELECT max(n) FROM c")
    with pytest.raises(Error, match=r"after 5100 ms.*with_timeouts"):
        db.with_timeouts(attempt=5.1).sql(endless)


def test_a_live_cursor_sees_later_writes(db):
    notes = db.collection("notes", id_field="id")
    notes.insert_many([{"id": name} for name in "bcd"])
    page = notes.find_page(order_by="-id", size=2, live=True)
    assert "index @id" in notes.explain(order_by="-id", limit=2)
    notes.insert_many([{"id": "a"}, {"id": "e"}])
    rest = notes.find_page(order_by="-id", after=page.cursor)
    assert [note["id"] for note in [*page, *rest]] == ["d", "c", "b", "a"]
