"""Aspen's log in `logging`."""

import logging

from support import until

import aspen_db


def test_records_arrive_with_their_level_and_fields(tmp_path, caplog):
    caplog.set_level(logging.INFO, "aspen_db")
    with aspen_db.open(tmp_path):
        found = until(lambda: [record for record in caplog.records if "node is up" in record.msg])
    assert (found[0].name, found[0].levelname) == ("aspen_db", "INFO")
    assert "node=1" in found[0].getMessage() and found[0].pathname.startswith("aspen_node")


def test_an_ordinary_run_logs_no_error(script):
    child = script("""
        import logging
        logging.basicConfig()
        for db in (aspen_db.open("data"), aspen_db.open("data"), aspen_db.memory()):
            db.put("k", "v")
    """)
    # A busy machine may well be slow or full, and be told so.
    assert "ERROR" not in child.finish()


def test_each_process_delivers_its_own_records_until_it_exits(script):
    child = script("""
        import logging
        logging.basicConfig(level=logging.INFO)
        aspen_db.open("data").close()
        if os.fork():
            assert os.wait()[1] == 0
        else:
            db = aspen_db.open("data")
    """)
    output = child.finish()
    assert (output.count("node is up"), output.count("node has stopped")) == (2, 2), output


def test_a_failing_or_blocked_filter_stops_neither_the_database_nor_the_exit(script):
    child = script("""
        import logging
        seen, blocked = [], threading.Event()
        def misbehave(record):
            seen.append(record)
            if len(seen) == 1:
                raise KeyError("broken")
            blocked.set()
            threading.Event().wait()
        logging.getLogger("aspen_db").setLevel(logging.INFO)
        logging.getLogger("aspen_db").addFilter(misbehave)
        aspen_db.open("data").close()
        blocked.wait()
        aspen_db.open("data").put("k", "v")
    """)
    assert child.finish().endswith("KeyError: 'broken'")
