//! Sessions: a retried write is answered with its first result and has no second effect.
//!
//! See the Raft dissertation, section 6.3.

use aspen_core::access::quota;
use aspen_core::{
    ClientId, Conflict, KeyRange, Rejection, Reply, Revision, SESSION_COUNT_MAX,
    SESSION_RESULTS_MAX, SESSION_TTL_MS, SESSION_WINDOW_MAX, SessionStamp, runtime,
};

use super::results::reply_len_bytes;
use crate::state::sessions::{Pool, pools_of};
use crate::state::{GroupState, Sessions};

/// The largest reply that a session keeps, in bytes: the results of some thousand puts or deletes
/// and of small reads, but no pages. A larger reply is lost to a retry, which then learns only that
/// the write happened.
const KEPT_REPLY_BYTES_MAX: u64 = 64 * 1024;

/// The total size of a session's kept replies, in bytes, above which only small ones are kept.
/// Every replica holds this for every session, in memory.
const KEPT_SESSION_BYTES_MAX: u64 = 256 * 1024;

/// A reply this small is kept whatever the session holds already; there are at most
/// [`SESSION_WINDOW_MAX`] of them. A put's reply is well below.
const SMALL_REPLY_BYTES: u64 = 256;

/// The total size of the replies that all sessions of a group keep, in bytes, above which only
/// small ones are kept. In memory they take up to five times as much, since a put's result is
/// counted as it is encoded. Small ones are bounded by their number, [`SESSION_RESULTS_MAX`].
const KEPT_GROUP_BYTES_MAX: u64 = 32 * 1024 * 1024;

const _: () = assert!(SMALL_REPLY_BYTES * SESSION_WINDOW_MAX <= KEPT_SESSION_BYTES_MAX);
const _: () = assert!(SMALL_REPLY_BYTES <= KEPT_REPLY_BYTES_MAX);
const _: () = assert!(KEPT_REPLY_BYTES_MAX <= KEPT_SESSION_BYTES_MAX);
const _: () = assert!(KEPT_SESSION_BYTES_MAX <= KEPT_GROUP_BYTES_MAX);

/// How often expired sessions are looked for, in milliseconds of the group's clock. The search
/// visits every session, so it must be rare beside writes.
const SWEEP_PERIOD_MS: u64 = 60 * 1000;

const _: () = assert!(SWEEP_PERIOD_MS < SESSION_TTL_MS);

/// Moves the group's clock forward, never back. When it enters a new sweep period, expired sessions
/// are dropped; that depends on the old and the new time alone, so every replica does the same.
pub(super) fn advance_clock(group: &mut GroupState, time_ms: u64) {
    if time_ms <= group.clock_ms {
        return;
    }
    let sweep = time_ms / SWEEP_PERIOD_MS != group.clock_ms / SWEEP_PERIOD_MS;
    group.clock_ms = time_ms;
    if sweep {
        group.sessions.drop_expired(time_ms);
    }
}

fn limit_of(pool: Pool, limit: usize) -> usize {
    if pool.is_some() { quota(limit) } else { limit }
}

/// Opens a session, or marks an open one as used. When there are too many, those that have expired
/// end, or else the one that was idle the longest.
pub(super) fn open(group: &mut GroupState, client: ClientId) -> Reply {
    let (sessions, clock_ms) = (&mut group.sessions, group.clock_ms);
    for pool in pools_of(client) {
        let limit = limit_of(pool, SESSION_COUNT_MAX);
        let is_full = |sessions: &Sessions| sessions.usage(pool).by_use.len() >= limit;
        if !sessions.contains_key(&client) && is_full(sessions) {
            sessions.drop_expired(clock_ms);
            if is_full(sessions) && !sessions.evict_idle(pool, clock_ms) {
                return Reply::Rejected(Rejection::TooManySessions { limit: limit as u64 });
            }
        }
    }
    sessions.open(client, clock_ms);
    Reply::SessionOpen
}

/// Decides whether a stamped command may run; if not, returns the reply to give instead.
pub(super) fn admit(group: &mut GroupState, stamp: SessionStamp) -> Option<Reply> {
    let (sessions, clock_ms) = (&mut group.sessions, group.clock_ms);
    let Some(session) = sessions.renew(stamp.client, clock_ms, stamp.settled_below) else {
        return Some(Reply::Rejected(Rejection::SessionExpired));
    };
    let (sequence, floor) = (stamp.sequence, session.floor);
    let end = floor.saturating_add(SESSION_WINDOW_MAX);
    if !(floor..end).contains(&sequence) {
        return Some(Reply::Rejected(Rejection::OutsideWindow { sequence, floor, end }));
    }
    let kept = session.results.get(&sequence).cloned();
    kept.or_else(|| pools_of(stamp.client).find_map(|pool| make_room(group, pool)))
}

/// Makes room for one more result, or returns the rejection. Without room a write must not run: its
/// retry would run it again.
fn make_room(group: &mut GroupState, pool: Pool) -> Option<Reply> {
    let limit = limit_of(pool, SESSION_RESULTS_MAX);
    while group.sessions.usage(pool).results >= limit {
        if !group.sessions.evict_idle(pool, group.clock_ms) {
            return Some(Reply::Rejected(Rejection::TooManyResults { limit: limit as u64 }));
        }
    }
    None
}

/// Stores the reply for retries. The command may have been the one that opened, or dropped, the
/// session itself.
pub(super) fn remember(group: &mut GroupState, stamp: SessionStamp, reply: &Reply) {
    if runtime::planted("lost-session") {
        return;
    }
    let sessions = &mut group.sessions;
    let Some(session) = sessions.get(&stamp.client) else { return };
    let mut room = KEPT_SESSION_BYTES_MAX.saturating_sub(session.results_bytes);
    let len = reply_len_bytes(reply);
    for pool in pools_of(stamp.client).filter(|_| len > SMALL_REPLY_BYTES) {
        let limit = limit_of(pool, KEPT_GROUP_BYTES_MAX as usize) as u64;
        // This session was just used, so it is never the one that is evicted.
        while len <= room.min(KEPT_REPLY_BYTES_MAX)
            && sessions.usage(pool).results_bytes + len > limit
            && sessions.evict_idle(pool, group.clock_ms)
        {}
        room = room.min(limit.saturating_sub(sessions.usage(pool).results_bytes));
    }
    let room = room.min(runtime::limit("KEPT_REPLY_BYTES_MAX", usize::MAX, 0) as u64);
    let kept = kept_form(reply, room, group.revision);
    sessions.keep(stamp.client, stamp.sequence, kept);
}

/// The reply as it is kept: whole when it fits, otherwise what a retry must know at least. `room`
/// is what session and group have left for replies that are not small, in bytes.
fn kept_form(reply: &Reply, room: u64, revision: Revision) -> Reply {
    let fits = |reply: &Reply| {
        let len = reply_len_bytes(reply);
        len <= SMALL_REPLY_BYTES || len <= room.min(KEPT_REPLY_BYTES_MAX)
    };
    if fits(reply) {
        return reply.clone();
    }
    let Reply::Rejected(rejection) = reply else {
        return Reply::Rejected(Rejection::ResultDropped { revision });
    };
    let shorter = Reply::Rejected(shorten(rejection));
    match fits(&shorter) {
        true => shorter,
        false => Reply::Rejected(Rejection::Invalid(
            "the write was rejected; why was too large to keep for this retry".to_owned(),
        )),
    }
}

/// A rejection that says less. Unlike a result it must not be replaced by "the write happened": it
/// did not. A falsified range read is one of its changed key as well, which names a shorter range.
fn shorten(rejection: &Rejection) -> Rejection {
    match rejection {
        Rejection::Conflict(conflict) => Rejection::Conflict(Conflict {
            range: conflict.range.as_ref().map(|_| KeyRange::single(&conflict.key)),
            ..conflict.clone()
        }),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests;
