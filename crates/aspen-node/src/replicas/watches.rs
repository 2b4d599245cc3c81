//! Watch sessions of clients with this node.
//!
//! A session is soft state: it holds the watches of a client and how far each has come. It is lost
//! with the node or when it is not polled for [`SESSION_IDLE`]; its client then opens another, on
//! any node, from where its watches stand. Changes are never queued for a client: a poll collects
//! them from the state's memory or history when it comes.

mod counts;
mod index;
mod previous;
mod reply;
mod round;
mod session;
mod sleepers;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use aspen_core::access::{TicketTag, quota};
use aspen_core::request::RequestError;
use aspen_core::request::watch::QueuePolls;
use aspen_core::{
    Caller, EndpointKey, GroupId, ReadError, WatchPoll, WatchPollError, WatchReply, runtime,
};
use aspen_raft::Group;
use parking_lot::Mutex;

pub(crate) use self::counts::WATCHES_MAX;
use self::counts::WatchCounts;
use self::session::Session;
use self::sleepers::Sleepers;
use crate::base::core::Core;

/// How long a session is kept without a poll. Above the longest wait of a poll, so that a client
/// that keeps polling keeps its session.
const SESSION_IDLE: Duration = Duration::from_millis(2 * aspen_core::WATCH_WAIT_MS_MAX);

/// After this long without a running poll, a session may be evicted to make room. Clients that have
/// exited would otherwise use up the limit or their ticket's quota.
const SESSION_EVICTABLE: Duration = Duration::from_secs(2);

/// How many watch sessions a node keeps. Each costs about a kilobyte beside its watches.
pub(crate) const WATCH_SESSIONS_MAX: usize = 10_000;

type SessionKey = (GroupId, EndpointKey, u64);

/// The sessions of a node.
#[derive(Default)]
pub(crate) struct Watches {
    sessions: Mutex<BTreeMap<SessionKey, Arc<Session>>>,
    sleepers: Mutex<BTreeMap<GroupId, Arc<Sleepers>>>,
    /// Watches of all sessions.
    count: Arc<AtomicUsize>,
    /// Set when the node stops. A poll that waited then would keep the node's port in use.
    is_closed: AtomicBool,
}

impl Watches {
    /// Answers a poll as soon as there are events, or when its wait is over.
    pub(crate) async fn poll(
        &self,
        group: &Group,
        client: EndpointKey,
        poll: WatchPoll,
    ) -> Result<WatchReply, WatchPollError> {
        let key = (group.id(), client, poll.session);
        let session = match poll.sequence {
            0 => self.open(key)?,
            _ => self.find(key)?,
        };
        self.make_room_for_watches(&session.counts, poll.add.len());
        let sleepers = self.sleepers.lock().entry(group.id()).or_default().clone();
        session.poll(group, &sleepers, poll).await
    }

    /// Counts the sessions that could not be evicted.
    pub(crate) fn sessions_in_use(&self) -> usize {
        let now = runtime::now();
        self.sessions.lock().values().filter(|session| !is_unused(session, now)).count()
    }

    /// Evicts the unused sessions that count towards a limit which `watches` more would exceed.
    fn make_room_for_watches(&self, counts: &WatchCounts, watches: usize) {
        let Some(full) = counts.exceeded_by(watches) else { return };
        let now = runtime::now();
        self.sessions.lock().retain(|_, it| !(it.counts.includes(full) && is_unused(it, now)));
    }

    /// Ends the sessions of a closed replica, so that their clients move on at once.
    pub(crate) fn close_group(&self, group: GroupId) {
        self.sleepers.lock().remove(&group);
        let mut sessions = self.sessions.lock();
        sessions.extract_if(.., |key, _| key.0 == group).for_each(|(_, session)| session.close());
    }

    /// Frees a session that its client will not poll again.
    pub(crate) fn remove(&self, key: SessionKey) {
        self.sessions.lock().remove(&key);
    }

    fn open(&self, key: SessionKey) -> Result<Arc<Session>, WatchPollError> {
        let mut sessions = self.sessions.lock();
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(ReadError::Unavailable("the node is stopping".to_owned()).into());
        }
        let now = runtime::now();
        let tag = TicketTag::of(key.1.as_bytes());
        let is_own = |key: &SessionKey| tag.is_some() && TicketTag::of(key.1.as_bytes()) == tag;
        sessions.retain(|_, session| !session.is_idle(now, SESSION_IDLE));
        let quota_name = "a ticket's quota of WATCH_SESSIONS_MAX";
        make_room(&mut sessions, is_own, quota_name, quota(WATCH_SESSIONS_MAX))?;
        make_room(&mut sessions, |_| true, "WATCH_SESSIONS_MAX", WATCH_SESSIONS_MAX)?;
        debug_assert!(sessions.len() < WATCH_SESSIONS_MAX);
        let of_ticket = tag.map(|_| {
            let own = sessions.iter().find(|(key, _)| is_own(key));
            own.and_then(|(_, it)| it.counts.of_ticket.clone()).unwrap_or_default()
        });
        // A session that is there already was opened by an earlier copy of the same poll.
        match sessions.entry(key) {
            Entry::Occupied(_) => Err(WatchPollError::UnknownSession),
            Entry::Vacant(entry) => {
                let counts = WatchCounts { of_node: self.count.clone(), of_ticket };
                let session = Arc::new(Session::new(counts));
                Ok(entry.insert(session).clone())
            }
        }
    }

    fn find(&self, key: SessionKey) -> Result<Arc<Session>, WatchPollError> {
        self.sessions.lock().get(&key).cloned().ok_or(WatchPollError::UnknownSession)
    }

    /// Ends the waiting polls of a group that changes no more.
    pub(crate) fn end_waits(&self, group: GroupId) {
        let sessions = self.sessions.lock();
        let of_group = sessions.iter().filter(|((id, ..), _)| *id == group);
        of_group.for_each(|(_, session)| session.close());
    }

    /// Ends all waiting polls when the node stops. Clients go on with another node.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        let sessions = std::mem::take(&mut *self.sessions.lock());
        sessions.into_values().for_each(|session| session.close());
    }

    /// How many watches are open, over all sessions.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// Evicts unused sessions if those that `counts` selects have reached `limit`.
fn make_room(
    sessions: &mut BTreeMap<SessionKey, Arc<Session>>,
    counts: impl Fn(&SessionKey) -> bool,
    name: &str,
    limit: usize,
) -> Result<(), WatchPollError> {
    let before = sessions.len();
    if sessions.keys().filter(|key| counts(key)).count() < limit {
        return Ok(());
    }
    let now = runtime::now();
    sessions.retain(|key, it| !(counts(key) && is_unused(it, now)));
    match sessions.len() < before {
        true => Ok(()),
        false => Err(WatchPollError::TooMany { name: name.into(), limit: limit as u64 }),
    }
}

fn is_unused(session: &Arc<Session>, now: runtime::Instant) -> bool {
    Arc::strong_count(session) == 1 && session.is_idle(now, SESSION_EVICTABLE)
}

/// Handles [`QueuePolls`].
pub(crate) async fn queue_polls(
    _: &Core,
    watches: &Watches,
    caller: Caller,
    request: QueuePolls,
) -> Result<bool, RequestError> {
    let session = watches.find((request.group, caller.endpoint, request.session));
    Ok(session.inspect(|session| session.queue_polls()).is_ok())
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use aspen_core::TicketId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tickets_sessions_share_its_quotas_until_nobody_polls_them() {
        let watches = Watches::default();
        let open = |ticket, session| {
            let client = EndpointKey::new(TicketId::new([ticket; 16]).tag().mark([0; 32]));
            watches.open((GroupId::META, client, session))
        };
        let mut polled: Vec<_> = (0..3_000).map_while(|session| open(1, session).ok()).collect();
        assert_eq!(polled.len(), 2_500);
        assert_eq!(polled.iter().cycle().take_while(|it| it.counts.add().is_ok()).count(), 50_000);
        assert!(open(2, 0).is_ok_and(|it| it.counts.add().is_ok()));
        polled.pop();
        runtime::sleep(2 * SESSION_EVICTABLE).await;
        assert!(open(1, 3_000).is_ok() && open(1, 3_001).is_err());
        assert_eq!(watches.sessions.lock().len(), 2_501, "the other ticket keeps its session");

        polled.truncate(1);
        let counts = &polled[0].counts;
        counts.remove(1);
        watches.make_room_for_watches(counts, 1);
        assert_eq!(watches.sessions.lock().len(), 2_501, "there is still room");
        watches.make_room_for_watches(counts, 1_000);
        assert_eq!(watches.sessions.lock().len(), 3, "the polled, the new and the other ticket's");
    }
}
