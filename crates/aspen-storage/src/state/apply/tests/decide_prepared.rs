//! Tests of transactions that their deciding shard has prepared.

use aspen_core::{CommitReply, CommitStep, MemoryStore, ShardId, TransactionId, codec};

use super::*;
use crate::state::transactions::TransactionTable;

const ID: TransactionId = TransactionId { begun_ms: 5, nonce: [9; 16] };
const HERE: ShardId = ShardId::new(1);
const OTHER: ShardId = ShardId::new(2);

fn prepare() -> CommitStep {
    let transaction = Transaction { success: vec![put("k")], ..Transaction::default() };
    CommitStep::Prepare { id: ID, coordinator: HERE, lock_ms: 1, transaction }
}

fn decide() -> CommitStep {
    let (participants, transaction) = (vec![HERE, OTHER], Transaction::default());
    CommitStep::Decide { id: ID, coordinator: HERE, participants, lock_ms: 1, transaction }
}

/// Applies a step as a leader logs it.
fn log(tables: &mut MemoryTables, step: CommitStep) -> Reply {
    let Some((id, coordinator, participants)) = step.decides_prepared() else {
        return propose(tables, 0, None, Command::Commit(step));
    };
    let command = InternalCommand::DecidePrepared { id, coordinator, participants };
    propose(tables, 0, None, command.into())
}

#[test]
fn every_order_of_five_steps_matches_the_model() {
    let steps = [
        prepare(),
        decide(),
        CommitStep::Resolve { id: ID, abort: true },
        CommitStep::Finish { id: ID, commit: false },
        CommitStep::Forget { id: ID, told: false },
    ];
    for order in 0..5usize.pow(5) {
        let (mut tables, model) = (MemoryTables::new(), MemoryStore::new());
        for place in 0..5 {
            let step = &steps[order / 5usize.pow(place) % 5];
            assert_eq!(log(&mut tables, step.clone()), model.execute_step(step, 0));
            assert_eq!(tables.group().revision, model.revision());
            assert_eq!(tables.group().transactions.locks().held(), model.held_transactions());
        }
    }
}

#[test]
fn only_a_transaction_above_the_floor_commits() {
    for floor_ms in [4, 5] {
        let mut tables = MemoryTables::new();
        tables.group_mut().transactions = TransactionTable::load(floor_ms, [].into());
        assert!(matches!(log(&mut tables, prepare()), Reply::Commit(CommitReply::Prepared { .. })));
        let is_aborted =
            log(&mut tables, decide()) == Reply::Rejected(Rejection::Aborted { floor_ms });
        assert_eq!(is_aborted, floor_ms == ID.begun_ms);
        let listed =
            tables.group().transactions.parts().of(ID).map(|part| part.participants.clone());
        assert_eq!(listed, (!is_aborted).then(|| vec![OTHER]));
    }
}

#[test]
fn the_command_is_pinned_and_an_ordinary_decide_keeps_its_meaning() {
    let command =
        InternalCommand::DecidePrepared { id: ID, coordinator: HERE, participants: vec![OTHER] };
    assert_eq!(codec::encode(&command).unwrap(), [&[6, 5][..], &[9; 16], &[1, 1, 2]].concat());
    let mut tables = MemoryTables::new();
    log(&mut tables, prepare());
    let reply = propose(&mut tables, 0, None, Command::Commit(decide()));
    assert_eq!(reply, Reply::Rejected(aspen_core::wording::decided_here()));
}

#[test]
fn a_participant_does_not_decide() {
    let (mut tables, model) = (MemoryTables::new(), MemoryStore::new());
    let transaction = Transaction { success: vec![put("k")], ..Transaction::default() };
    let prepare = CommitStep::Prepare { id: ID, coordinator: OTHER, lock_ms: 1, transaction };
    assert_eq!(model.execute_step(&prepare, 0), log(&mut tables, prepare));
    for reply in [model.execute_step(&decide(), 0), log(&mut tables, decide())] {
        assert_eq!(reply, Reply::Rejected(aspen_core::wording::decided_here()));
    }
}

#[test]
fn only_the_internal_prepare_locks_any_number_of_ranges() {
    let scan = |number| Operation::Scan { range: KeyRange::prefix(format!("{number}/")), limit: 0 };
    let success = (0..=aspen_core::RANGE_LOCKS_MAX).map(scan).collect();
    let transaction = Transaction { success, ..Transaction::default() };
    let step = CommitStep::Prepare { id: ID, coordinator: HERE, lock_ms: 1, transaction };
    let mut tables = MemoryTables::new();
    let reply = propose(&mut tables, 0, None, Command::Commit(step.clone()));
    assert!(matches!(reply, Reply::Rejected(Rejection::Invalid(_))), "{reply:?}");
    let encoded = [vec![9], codec::encode(&step).unwrap().to_vec()].concat();
    let command = InternalCommand::LockRanges(step);
    assert_eq!(codec::encode(&command).unwrap(), encoded);
    let reply = propose(&mut tables, 0, None, command.into());
    assert!(matches!(reply, Reply::Commit(CommitReply::Prepared { .. })), "{reply:?}");
}
