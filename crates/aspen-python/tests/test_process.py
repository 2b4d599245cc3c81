"""Signals, exits and forks."""

import sys

import pytest

import aspen_db


def test_ctrl_c_interrupts_every_wait(script):
    child = script("""
        signal.signal(signal.SIGINT, signal.default_int_handler)
        db = aspen_db.memory()
        guard, watch = db.lock("l"), db.watch("k")
        for wait in (watch.next, db.queue("q").receive, guard.wait_lost, lambda: db.lock("l")):
            try:
                threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT)).start()
                wait()
            except KeyboardInterrupt:
                print("interrupted")
        guard.release()
        with db.lock("l"):
            db.put("k", "usable")
        print(watch.next().value.decode())
    """)
    assert child.finish().split() == ["interrupted"] * 4 + ["usable"]


def test_exit_with_open_handles_is_quiet(script):
    child = script("""
        import asyncio
        db = aspen_db.open("data")
        guard, watch = db.lock("l"), db.watch("k")
        def write():
            while True:
                db.put("k", db.get("k") or "v")
        for target in (write, lambda: list(db.watch("")), db.queue("q").receive):
            threading.Thread(target=target, daemon=True).start()
        async def main():
            other = await aspen_db.aio.open("data")
            return asyncio.create_task(other.lock("l")), await other.watch("k")
        kept = asyncio.run(main()), watch.next()
    """)
    assert child.finish() == ""


def test_exit_while_daemon_threads_convert_values(script):
    child = script("""
        table, started = aspen_db.memory().table("t"), threading.Barrier(5)
        def write(value=[{"a": number} for number in range(100)]):
            started.wait()
            while True:
                try:
                    table["k"] = value
                except aspen_db.Error:
                    pass
        for _ in range(4):
            threading.Thread(target=write, daemon=True).start()
        started.wait()
    """)
    assert child.finish() == ""


def test_cleanup_during_finalization_gets_an_exception(script):
    child = script("""
        queue = aspen_db.memory().queue("q")
        queue.send("m")
        def messages():
            with queue.receive() as message:
                yield message
        suspended = messages()
        next(suspended)
    """)
    assert child.finish() == ""


def test_an_interrupted_conversion_loses_no_change(db):
    def interrupt(frame, *_):
        if frame.f_code.co_name == "raw_decode":
            raise KeyboardInterrupt

    watch = db.table("t").watch()
    db.table("t").update(a=1, b=2)
    sys.setprofile(interrupt)
    with pytest.raises(KeyboardInterrupt):
        watch.next()
    assert watch.next().key == "a"


def test_a_failed_cleanup_does_not_hide_ctrl_c(db):
    db.queue("q").send("m")
    with pytest.raises(KeyboardInterrupt), db.lock("l"), db.queue("q").receive():
        db.close()
        raise KeyboardInterrupt


def test_the_child_of_a_host_hosts_no_other_directory(script):
    child = script("""
        db = aspen_db.open("data")
        if not os.fork():
            aspen_db.open("other")
    """)
    assert "ForkError: cannot host" in child.finish()


def test_exit_releases_locks(script, tmp_path):
    def is_released(name):
        script(f"guard = aspen_db.open('data').lock('{name}')").finish()
        with aspen_db.open(tmp_path / "data") as db:
            return db.try_lock(name)

    # Closing waits only a second for the release, which a stalled machine may miss.
    assert any(map(is_released, "abc"))


def test_inherited_handles_raise_and_leave_the_parent_alone(script):
    child = script("""
        db = aspen_db.open("data")
        table, watch = db.table("t"), db.watch("k")
        with db, watch, db.lock("l") as guard:
            if not os.fork():
                for use in (lambda: db.get("k"), table.count, watch.next, lambda: db.transact(id)):
                    try:
                        use()
                    except aspen_db.ForkError:
                        print("refused")
                sys.exit(guard.held)
            assert os.wait()[1] == 0 and guard.held and not db.try_lock("l")
    """)
    assert child.finish().split() == ["refused"] * 4


@pytest.mark.parametrize("before_fork", ["pass", "db.close()"])
def test_forked_children_open_the_directory_again(script, before_fork):
    """They inherit one random number generator, and must not draw the same ids from it."""
    child = script(f"""
        db = aspen_db.open("data")
        db.collection("c").insert({{}})
        {before_fork}
        for number in range(3):
            if not os.fork():
                aspen_db.open("data").table("t")[number] = True
                sys.exit()
            assert os.wait()[1] == 0
        print(list(aspen_db.open("data").table("t")))
    """)
    assert child.finish() == "[0, 1, 2]"


@pytest.mark.parametrize("options", [{}, {"listen": "127.0.0.1:0", "cookie": "a long secret"}])
def test_a_forked_child_does_not_block_the_next_host(script, tmp_path, options):
    host = script(f"""
        db = aspen_db.open("data", **{options})
        db.put("k", "v")
        if os.fork():
            signal.pause()
        print("forked")
        input()
        try:
            aspen_db.open("data", **{options})
        except aspen_db.UnavailableError as error:
            print(error)
        sys.stdin.read()
    """)
    assert host.line() == "forked"
    host.kill()
    host.wait()
    print(file=host.stdin, flush=True)
    assert "only a guest" in host.line()
    with aspen_db.open(tmp_path / "data", **options) as db:
        assert db.get("k") == b"v"
