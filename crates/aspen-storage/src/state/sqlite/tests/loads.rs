//! Tests of reads during a load.

use aspen_core::{
    ClientId, Command, InternalCommand, KeyRange, KeyValue, LoadEntry, LoadId, LoadStep,
    Projection, Proposal, ProposalBatch, Reply, Revision, ScanRequest, SessionStamp, Value,
};
use tokio::sync::oneshot;

use super::support::{entry, key, open};
use crate::state::apply::log_batch;
use crate::state::sqlite::read::pool::ReadJob;
use crate::state::{Entry, EntryPayload, StateError, StateMachine};

const LOAD: LoadId = LoadId::new(7);
const BEGUN: u64 = 100;

/// The beginning of a load for 0, and then steps of one key each.
fn step(number: u32) -> Entry {
    let (old, value) = (Revision::new(2), Value::default());
    let loaded = KeyValue {
        key: key(number),
        value,
        version: 1,
        create_revision: old,
        mod_revision: old,
        lease: None,
    };
    let entries = vec![LoadEntry::Put { entry: loaded, ttl_ms: None }];
    let step = match number {
        0 => LoadStep::Begin { load: LOAD, range: KeyRange::all(), revision: Revision::new(BEGUN) },
        _ => LoadStep::Add { load: LOAD, leases: Vec::new(), entries },
    };
    entry(u64::from(number) + 1, vec![Proposal { session: None, command: Command::Load(step) }])
}

/// Seed 541226472 of the workload `indexes`: a scan of a new shard had chosen its revision and
/// waited for a reader when the next step of the load came. The step's keys have older revisions,
/// so the scan took them for a part of its state, and two replicas seemed to differ.
#[tokio::test]
async fn a_scan_that_a_load_overtakes_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine.apply(vec![step(0), step(1)]).await.unwrap();
    let chosen = machine.revision();
    machine.apply(vec![step(2)]).await.unwrap();
    for projection in [Projection::Full, Projection::KeysOnly, Projection::CountOnly] {
        let request = ScanRequest { projection, ..ScanRequest::new(KeyRange::all()) };
        let (reply, answer) = oneshot::channel();
        machine.pool.send(ReadJob::Page(Box::new(request), chosen, reply)).await.unwrap();
        let page = answer.await.unwrap();
        assert!(matches!(page, Err(StateError::Compacted { .. })), "{page:?}");
    }
}

#[tokio::test]
async fn loaded_keys_come_together_with_their_revision() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine.apply(vec![step(0)]).await.unwrap();
    let keys: Vec<_> = (1..=1_000).map(key).collect();
    let mut applied = machine.apply((1..=1_000).map(step).collect());
    while futures_util::poll!(&mut applied).map(Result::unwrap).is_pending() {
        let read = machine.read(vec![(keys.clone(), None)]).await.pop().unwrap().unwrap();
        assert_eq!(read.values.iter().flatten().count() as u64, read.revision.get() - BEGUN);
        tokio::task::yield_now().await;
    }
}

/// The stored reply of a retry must reach the database, or a restarted replica would differ.
#[tokio::test]
async fn an_internal_command_is_refused_by_a_closed_shard_and_its_reply_is_durable() {
    let (dir, client) = (tempfile::tempdir().unwrap(), ClientId::new([1; 16]));
    let barrier = |index, sequence| {
        let session = Some(SessionStamp { client, sequence, settled_below: 0 });
        let proposals = vec![Proposal { session, command: InternalCommand::Barrier.into() }];
        let bytes = log_batch::encode(ProposalBatch { time_ms: 0, proposals }).unwrap();
        Entry { payload: EntryPayload::Batch(bytes), ..entry(index, Vec::new()) }
    };
    let plain = |index, command| entry(index, vec![Proposal { session: None, command }]);
    let mut replies = Vec::new();
    let begin = LoadStep::Begin { load: LOAD, range: KeyRange::all(), revision: Revision::new(9) };
    for entry in [
        plain(1, Command::OpenSession { client }),
        barrier(2, 0),
        plain(3, Command::Load(begin)),
        barrier(4, 0),
        barrier(5, 1),
    ] {
        let machine = open(dir.path());
        replies.extend(machine.apply(vec![entry]).await.unwrap().concat());
        machine.close().await.unwrap();
    }
    assert!(matches!(replies[1], Reply::Transaction(_)) && replies[3] == replies[1], "{replies:?}");
    assert!(matches!(replies[4], Reply::Rejected(_)), "{replies:?}");
}
