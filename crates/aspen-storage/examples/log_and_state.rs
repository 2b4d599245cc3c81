//! A log and a state machine in files: append, apply, restart, and replay what is missing.
//!
//! `cargo run -p aspen-storage --example log_and_state`

use std::path::Path;
use std::sync::Arc;

use aspen_core::{
    Command, GroupId, Key, LogIndex, Proposal, ProposalBatch, Revision, ShardId, Value,
    WriteCommand, codec, runtime,
};
use aspen_storage::state::StateFormat;
use aspen_storage::{
    Entry, EntryPayload, GroupLog, LogOptions, LogRecord, LogState, Position, RedbLogStore,
    SqliteStateMachine, StateMachine, StateOptions,
};
use bytes::Bytes;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const GROUP: GroupId = GroupId::shard(ShardId::new(0));

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let (logs, state) = open(dir.path())?;
    let log = logs.group(GROUP);
    append(&*log, "colour", "green").await?;
    apply_new_entries(&*log, &*state).await?;
    // This entry is durable, but not applied before the restart.
    append(&*log, "colour", "blue").await?;
    state.close().await?;
    logs.close().await?;
    drop((log, logs, state));

    let (logs, state) = open(dir.path())?;
    apply_new_entries(&*logs.group(GROUP), &*state).await?;
    // Earlier revisions stay readable until a `Command::Compact` removes them.
    for (at, expected) in [(None, "blue"), (Some(Revision::new(1)), "green")] {
        let mut reply = state.read(vec![(vec![Key::try_from("colour")?], at)]).await.remove(0)?;
        assert_eq!(reply.values.remove(0).map(|it| it.value), Some(Value::try_from(expected)?));
        println!("the colour at revision {} is {expected}", reply.revision);
    }
    state.close().await?;
    Ok(logs.close().await?)
}

fn open(dir: &Path) -> Outcome<(Arc<RedbLogStore>, Arc<SqliteStateMachine>)> {
    let logs = RedbLogStore::open(&dir.join("log.redb"), LogOptions::default())?;
    let (options, format) = (StateOptions::default(), StateFormat::SortedRuns);
    Ok((logs, SqliteStateMachine::open_in_format(&dir.join("state"), GROUP, options, format)?))
}

/// Returns once the entry is durable.
async fn append(log: &dyn GroupLog, key: &str, value: &str) -> Outcome<()> {
    let write = WriteCommand::Set { key: key.try_into()?, value: value.try_into()? };
    let proposal =
        Proposal { session: None, command: Command::Transaction(write.into_transaction()?) };
    let batch = ProposalBatch { time_ms: runtime::unix_time_ms(), proposals: vec![proposal] };
    let LogState { last, purged, .. } = log.state();
    let last = last.or(purged.map(|(index, _)| index));
    let index = LogIndex::new(last.map_or(1, |last| last.get() + 1));
    Ok(log.append(vec![LogRecord { index, payload: codec::encode(&batch)? }]).await?)
}

/// The state machine is flushed lazily, and records how far it has come.
async fn apply_new_entries(log: &dyn GroupLog, state: &dyn StateMachine) -> Outcome<()> {
    let applied = || state.applied().position.map_or(0, |position| position.index.get());
    let last = log.state().last.map_or(0, LogIndex::get);
    while applied() < last {
        let records = log.read(applied() + 1..last + 1, 1 << 20).await?;
        let entry = |LogRecord { index, payload }| Entry {
            position: Position { index, marker: Bytes::new() },
            payload: EntryPayload::Batch(payload),
        };
        // The result has a reply for each proposal.
        state.apply(records.into_iter().map(entry).collect()).await?;
    }
    Ok(())
}
