"""TTLs and `expires_at`, in both APIs."""

from datetime import datetime, timedelta, timezone

import pytest
from support import TIMEOUT, done, transact

from aspen_db import InvalidError


async def test_an_expiry_can_be_read_kept_changed_and_removed(either):
    tomorrow = datetime.now(timezone.utc) + timedelta(days=1)
    for keys in either, either.table("t"):
        assert not await done(keys.expire("a", 600))
        assert await done(keys.put_if_absent("a", "longer", ttl=600))
        assert not await done(keys.put_if_absent("a", "other", expires_at=tomorrow))
        await done(keys.put("a", "new", keep_ttl=True))
        assert 0 < await done(keys.ttl("a")) <= 600
        assert await done(keys.expire("a", expires_at=tomorrow))
        assert 600 < await done(keys.ttl("a")) <= 86_401
        assert await done(keys.persist("a"))
        assert await done(keys.ttl("a")) is None
        assert await done(keys.get("a")) in ("new", b"new")
        with pytest.raises(InvalidError, match="only one"):
            await done(keys.put("a", "", ttl=1, keep_ttl=True))
        with pytest.raises(TypeError, match="datetime"):
            await done(keys.put("a", "", expires_at=60))
        with pytest.raises(TypeError, match="persist"):
            await done(keys.expire("a"))


async def test_a_key_whose_time_has_passed_is_deleted(either):
    async def body(tx):
        tx.put("a", "", expires_at=datetime.now(timezone.utc))

    watch = await done(either.watch("a"))
    await transact(either, body)
    assert [(await done(watch.next(TIMEOUT))).deleted for _ in range(2)] == [False, True]
