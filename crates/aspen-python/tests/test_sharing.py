"""Directories that several processes share, and hosts that stall or fail."""

import asyncio
import os
import signal
import stat
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import host_of

import aspen_db


@pytest.fixture
def host(script):
    child = script("db = aspen_db.open('data'); print('ready'); sys.stdin.read()")
    assert child.line() == "ready"
    return child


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
