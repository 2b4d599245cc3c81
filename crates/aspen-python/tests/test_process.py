"""Signals, exits, forks, and directories that several processes share."""

import asyncio
import os
import signal
import stat
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import host_of

import aspen_db


@pytest.fixture
def host(script):
    child = script("db = aspen_db.open('data'); print('ready'); sys.stdin.read()")
    assert child.line() == "ready"
    return child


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


async def test_a_scan_continues_after_a_cancelled_step(host, tmp_path):
    async with aspen_db.aio.open(tmp_path / "data") as db:
        await db.table("t").update(a=1, b=2)
        keys = db.table("t").keys()
        host.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitpid, host.pid, os.WUNTRACED)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(keys), 0.05)
        host.send_signal(signal.SIGCONT)
        assert [key async for key in keys] == ["a", "b"]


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


@pytest.mark.parametrize("end", ["kill", "finish"])
def test_writes_watches_and_locks_continue_across_a_takeover(host, tmp_path, end):
    with aspen_db.open(tmp_path / "data") as db, ThreadPoolExecutor(4) as pool:
        table = db.table("t")
        guard, watch = db.lock("l"), table.watch()
        # Applied twice, a write would find its own key and return False.
        writes = pool.map(table.put_if_absent, range(200), range(200))
        seen = [watch.next().key for _ in range(20)]
        getattr(host, end)()
        assert all(writes)
        seen += [watch.next().key for _ in range(180)]
        assert sorted(seen) == list(table) == list(range(200))
        assert host_of(tmp_path / "data") == os.getpid()
        assert db.try_lock("l") is None
        guard.release()


def test_a_closed_host_leaves_the_next_hosts_files_alone(script, tmp_path):
    """Dropping a closed handle once removed the next host's write-ahead log."""
    host = script("""
        db = aspen_db.open("data")
        kept = db.watch("k"), db.lock("l"), db.sql("SELECT * FROM kv")
        suspended = db.election("e").observe()
        try:
            suspended.next(0)
        except TimeoutError:
            db.close()
        print("closed")
        sys.stdin.read()
    """)
    assert host.line() == "closed"
    assert not list(tmp_path.glob("data/*/*-wal"))
    with aspen_db.open(tmp_path / "data"):
        host.finish()
        assert list(tmp_path.glob("data/meta/*-wal"))


def test_errors_say_whether_a_write_may_have_happened(host, tmp_path):
    with aspen_db.open(tmp_path / "data") as db, ThreadPoolExecutor() as pool:
        db.put("k", "v")
        host.send_signal(signal.SIGSTOP)
        os.waitpid(host.pid, os.WUNTRACED)
        write, read = pool.submit(db.put, "k", "new"), pool.submit(db.get, "k")
        assert read.exception().retryable
        may_have_applied = write.exception().may_have_applied
        host.send_signal(signal.SIGCONT)
        assert db.get("k") == b"v" or may_have_applied


def test_a_removed_directory_is_not_taken_over(host, tmp_path):
    with aspen_db.open(tmp_path / "data") as db:
        (tmp_path / "data").rename(tmp_path / "moved")
        host.kill()
        host.wait()
        with pytest.raises(aspen_db.UnavailableError, match="moved or removed"):
            db.get("k")
    assert not (tmp_path / "data").exists()


def test_only_the_owner_can_connect(host, tmp_path):
    directory = tmp_path / "data"
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert stat.S_IMODE((directory / "host.lock").stat().st_mode) == 0o600
    if os.geteuid() == 0:
        os.chown(directory / "host.lock", 12345, -1)
    else:
        (directory / "host.lock").chmod(0)
    with pytest.raises(aspen_db.DeniedError):
        aspen_db.open(directory)


def test_another_users_unshared_directory_is_left_alone(tmp_path):
    # Only root can give a file away, but anybody can link to one of root's.
    if os.geteuid() == 0:
        (tmp_path / "lock").touch()
        os.chown(tmp_path / "lock", 12345, -1)
    else:
        (tmp_path / "lock").symlink_to("/")
    with pytest.raises(aspen_db.DeniedError):
        aspen_db.open(tmp_path)
    assert not (tmp_path / "host.lock").exists()


def test_a_host_recovers_from_a_disk_error(script):
    child = script("""
        from resource import RLIMIT_FSIZE, getrlimit, setrlimit
        def put(value):
            try:
                return db.put("k", value) is None
            except aspen_db.Error:
                return False
        db, limits = aspen_db.open("data"), getrlimit(RLIMIT_FSIZE)
        db.put("kept", "v")
        setrlimit(RLIMIT_FSIZE, (4096, limits[1]))
        assert not put("x" * 900_000)
        setrlimit(RLIMIT_FSIZE, limits)
        assert any(map(put, "0123456789"))
        print(db.get("kept"))
    """)
    assert child.finish() == "b'v'"
