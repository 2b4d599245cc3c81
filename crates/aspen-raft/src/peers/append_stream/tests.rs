//! Tests of the append stream against a follower whose replies are scripted.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, Lane, NodeId, PeerRequest, Transport, TransportError};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use openraft::{EntryPayload, RaftNetworkFactory};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::*;
use crate::adapter::network::PeerFactory;
use crate::adapter::types::{EncodedBatch, LeaderId, Member, RaftEntry, Vote};
use crate::options::RaftOptions;
use crate::peers::message::{self, AppendReply, FollowerReply};

const LEADER: LeaderId = LeaderId { term: 1, node_id: 1 };
const APPEND: u8 = MessageKind::Append as u8;
const PIPELINED: u8 = MessageKind::PipelinedAppend as u8;

type Reply = Result<Bytes, TransportError>;

/// The kind of each message so far, and the sender of its reply.
#[derive(Default)]
struct Follower(Mutex<Vec<(u8, Option<oneshot::Sender<Reply>>)>>);

impl Follower {
    fn kinds(&self) -> Vec<u8> {
        self.0.lock().iter().map(|(kind, _)| *kind).collect()
    }

    fn send(&self, number: usize, reply: Reply) {
        self.0.lock()[number].1.take().unwrap().send(reply).unwrap();
    }

    fn reply(&self, number: usize, append: AppendReply) {
        self.send(number, Ok(message::encode(&FollowerReply { append, listens: false }).unwrap()));
    }
}

#[async_trait]
impl Transport for Follower {
    async fn call(&self, _: NodeId, _: Lane, request: PeerRequest, _: Duration) -> Reply {
        let (sender, reply) = oneshot::channel();
        self.0.lock().push((request.kind, Some(sender)));
        reply.await.unwrap()
    }
}

/// A leader whose log ends at `log_end`, and its follower.
async fn pair(log_end: u64) -> (Peer, Arc<Follower>) {
    let follower = Arc::new(Follower::default());
    let mut factory = PeerFactory {
        node: NodeId::new(1),
        group: GroupId::META,
        transport: follower.clone(),
        options: Arc::new(RaftOptions::default()),
        watch_interest: Arc::default(),
        retained_log: Arc::default(),
        pacing: Default::default(),
        log_conflicts: Arc::default(),
        log_end: Arc::default(),
        acks_by_follower: Arc::default(),
        counters: Arc::default(),
        standing: Arc::default(),
    };
    factory.log_end.set(log_end);
    (factory.new_client(2, &Member::default()).await, follower)
}

fn at(index: u64) -> Option<LogId> {
    Some(LogId { leader_id: LEADER, index })
}

/// A request without entries, after the entry at `index`.
fn commit(index: u64) -> AppendRequest {
    let vote = Vote { leader_id: LEADER, committed: true };
    AppendRequest { vote, prev_log_id: at(index), leader_commit: at(0), entries: Vec::new() }
}

fn entry_of_size(index: u64, len_bytes: usize) -> AppendRequest {
    let payload = EntryPayload::Normal(EncodedBatch::new(vec![0; len_bytes].into()));
    let entries = vec![RaftEntry { log_id: at(index).unwrap(), payload }];
    AppendRequest { entries, ..commit(index - 1) }
}

fn entry(index: u64) -> AppendRequest {
    entry_of_size(index, 1)
}

struct Answers<'a>(BoxStream<'a, AppendAnswer>);

impl<'a> Answers<'a> {
    /// Like openraft's input, this one panics if it is polled after its end.
    async fn to(peer: &'a mut Peer, requests: Vec<AppendRequest>) -> Self {
        let input = stream::unfold(requests.into_iter(), |mut left| async move {
            left.next().map(|request| (request, left))
        });
        Self(stream_append(peer, input.boxed()).await.unwrap())
    }

    /// Returns the indexes that are acknowledged now, and whether the stream has ended.
    fn ready(&mut self) -> (Vec<u64>, bool) {
        let mut acknowledged = Vec::new();
        loop {
            match tokio::task::unconstrained(self.0.next()).now_or_never() {
                Some(Some(answer)) => acknowledged.push(answer.unwrap().unwrap().unwrap().index),
                next => return (acknowledged, next.is_some()),
            }
        }
    }
}

#[tokio::test]
async fn appends_are_sent_together_and_answered_in_order() {
    let (mut peer, follower) = pair(4).await;
    let mut answers = Answers::to(&mut peer, vec![entry(1), entry(2), entry(3)]).await;
    assert_eq!(answers.ready(), (vec![], false));
    assert_eq!(follower.kinds(), [APPEND, PIPELINED, PIPELINED]);
    follower.reply(1, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![], false));
    follower.reply(0, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1, 2], false));
    follower.reply(2, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![3], true));
}

#[tokio::test]
async fn the_window_is_bounded_by_count_and_by_bytes() {
    for (len_bytes, window) in [(1, APPENDS_IN_FLIGHT_MAX), (APPEND_WINDOW_BYTES / 8, 8)] {
        let (mut peer, follower) = pair(1_000).await;
        let requests = (1..window as u64 + 5).map(|index| entry_of_size(index, len_bytes));
        let mut answers = Answers::to(&mut peer, requests.collect()).await;
        while follower.kinds().len() < window {
            assert_eq!(answers.ready(), (vec![], false));
        }
        assert_eq!(answers.ready(), (vec![], false));
        assert_eq!(follower.kinds().len(), window);
        follower.reply(0, AppendReply::Success);
        assert_eq!(answers.ready(), (vec![1], false));
        assert_eq!(follower.kinds().len(), window + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn large_appends_overlap_only_for_a_lagging_follower_on_a_fast_link() {
    let (quick, slow) = (Duration::ZERO, FAST_APPEND_TIME);
    for (committed, took, window) in [(9, quick, 4), (9, slow, 1), (0, quick, 1)] {
        let (mut peer, follower) = pair(10).await;
        let requests = (1..10).map(|index| AppendRequest {
            leader_commit: at(committed),
            ..entry_of_size(index, APPEND_WINDOW_BYTES)
        });
        let mut answers = Answers::to(&mut peer, requests.collect()).await;
        assert_eq!(answers.ready(), (vec![], false));
        tokio::time::advance(took).await;
        follower.reply(0, AppendReply::Success);
        assert_eq!(answers.ready(), (vec![1], false));
        assert_eq!(follower.kinds().len(), 1 + window);
    }
}

/// Reported as a conflict, it would mean that the follower has lost entry 1.
#[tokio::test]
async fn an_append_that_overtook_another_ends_the_stream_without_a_conflict() {
    let (mut peer, follower) = pair(3).await;
    let mut answers = Answers::to(&mut peer, vec![entry(1), entry(2)]).await;
    answers.ready();
    follower.reply(1, AppendReply::Conflict);
    follower.reply(0, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1], true));
}

#[tokio::test]
async fn requests_that_end_at_the_same_entry_are_each_answered() {
    let (mut peer, follower) = pair(3).await;
    let mut answers = Answers::to(&mut peer, vec![entry(1), commit(1)]).await;
    answers.ready();
    follower.reply(0, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1], false));
    follower.reply(1, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1], true));
}

/// An input that is polled again after its end panics (found in simulation by seed 994087 of
/// `sharded_phantom`).
#[tokio::test]
async fn a_session_that_ends_with_a_notice_has_it_answered_and_is_over() {
    let (mut peer, follower) = pair(2).await;
    let mut answers = Answers::to(&mut peer, vec![entry(1), commit(1)]).await;
    answers.ready();
    assert_eq!(follower.kinds(), [APPEND]);
    follower.reply(0, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1], false));
    follower.reply(1, AppendReply::Success);
    assert_eq!(answers.ready(), (vec![1], true));
}
