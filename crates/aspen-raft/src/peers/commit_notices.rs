//! Notices that tell a follower of a commit without an entry.
//!
//! A follower applies an entry once it hears that it is committed, which the group's next entry or
//! heartbeat tells it. A message for a commit alone costs both nodes nearly as much as one with an
//! entry, so it is sent only to followers with watch interest: see
//! [`crate::peers::watch_interest`].

use std::time::Duration;

use aspen_core::Lane;
use aspen_core::runtime::{self, watch};
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::adapter::peer_link::PeerLink;
use crate::adapter::types::AppendRequest;
use crate::pacer::Pacer;
use crate::peers::message::{AppendMessage, FollowerReply, MessageKind};

/// How many notices to one follower may be unanswered.
const NOTICES_IN_FLIGHT_MAX: usize = 64;

/// Sends commit notices to one follower. Commits that wait together share one. After a lost notice
/// the follower hears of the commit by the group's next entry or heartbeat.
pub(crate) struct CommitNotices(watch::Sender<Option<AppendRequest>>);

impl CommitNotices {
    /// Starts the sending task, which ends when this is dropped.
    pub(crate) fn start(link: PeerLink, answer_timeout: Duration) -> Self {
        let (sender, newest) = watch::channel(None);
        runtime::spawn(run(link, answer_timeout, newest));
        Self(sender)
    }

    /// Sends a notice of a commit: a request without entries.
    pub(crate) fn send(&self, request: AppendRequest) {
        if !runtime::buggify("raft-lose-commit-notice") {
            self.0.send_replace(Some(request));
        }
    }
}

async fn run(
    link: PeerLink,
    answer_timeout: Duration,
    mut newest: watch::Receiver<Option<AppendRequest>>,
) {
    let (mut in_flight, mut pacer) =
        (FuturesUnordered::new(), Pacer::new(1, NOTICES_IN_FLIGHT_MAX));
    let (link, mut is_due) = (&link, false);
    let send = |notice: AppendMessage| async move {
        let answer = link.ask(Lane::Consensus, MessageKind::Append, &notice, answer_timeout);
        let _: Result<FollowerReply, _> = answer.await;
    };
    loop {
        let start = pacer.start(in_flight.len());
        tokio::select! {
            biased;
            Some(()) = in_flight.next() => {}
            changed = newest.changed(), if !is_due => match changed {
                Ok(()) => is_due = true,
                Err(_) => break,
            },
            () = start, if is_due => {
                is_due = false;
                let notice = newest.borrow_and_update().as_ref().map(AppendMessage::from);
                in_flight.extend(notice.map(send));
            }
        }
    }
    while in_flight.next().await.is_some() {}
}
