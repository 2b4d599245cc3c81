//! Races that random clients rarely produce, staged after the faults have stopped.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{self, sim::buggify_at};
use aspen_core::{
    CommitReply, CommitStep, Key, KeyValueStore, Operation, Participant, ReadConflict, Rejection,
    Resolution, Revision, Transaction, TransactionId, Validation,
};
use aspen_txn::{Database, TransactionError};
use futures_util::future::join;

use crate::check::{Violation, count};
use crate::workload::key_space::{KeySpace, text};

const ROUNDS: u64 = 12;

/// Half of the time for which an ordinary validation waits for a lock.
const HEAD_START: Duration = Duration::from_millis(250);

/// Whether a race ended correctly, or `None` if a request failed.
type RaceResult = Option<bool>;

pub(super) async fn check(client: &Client) -> Result<(), Violation> {
    let (mut waits, mut misses) = (0, 0);
    buggify_at("lease-read-stale", 1.0);
    for round in 0..ROUNDS {
        let key = |partition: u64, name: &str| {
            KeySpace::new(format!("races-{round}-{partition}")).key(name)
        };
        let pair = [key(0, "pair"), key(1, "pair")];
        judge("write skew is refused", write_skew(client, &pair).await)?;
        judge("a single read is current", single_read(client, key(0, "single")).await)?;
        let unchecked = unchecked_read(client, &pair, key(0, "unchecked")).await;
        judge("an unchecked read is current", unchecked)?;
        // A slow network can lose this race, but not every time.
        if waits == round && locked_read(client, key(0, "locked")).await == Some(false) {
            waits += 1;
        }
        // A commit may fall back to locks, which make this history legal, but not every time.
        if misses == round && recreated_key(client, round).await == Some(false) {
            misses += 1;
        }
    }
    buggify_at("lease-read-stale", 0.0);
    judge("an unknown transaction never commits", below_floor(client).await)?;
    judge("an unlocked key has stayed absent", Some(misses < ROUNDS))?;
    judge("a commit's validation waits for no lock", Some(waits < ROUNDS))
}

fn judge(invariant: &'static str, result: RaceResult) -> Result<(), Violation> {
    count("sharded_phantom", "staged races", usize::from(result.is_some()));
    if result == Some(false) {
        return Err(Violation::new(invariant, "in a staged race"));
    }
    Ok(())
}

/// Unlike a context's database, it does not pause before requests.
fn database(client: &Client) -> Database {
    Database::new(Arc::new(client.clone()))
}

async fn write_skew(client: &Client, pair: &[Key; 2]) -> RaceResult {
    let (first, second) = (database(client).begin(), database(client).begin());
    for (tx, key) in [(&first, &pair[0]), (&second, &pair[1])] {
        tx.avoid_read_locks();
        tx.get_many(pair).await.ok()?;
        tx.set(key.clone(), text(1)).ok()?;
    }
    let (first, second) = join(first.commit(), second.commit()).await;
    Some(first.is_err() || second.is_err())
}

async fn single_read(client: &Client, key: Key) -> RaceResult {
    client.set(key.clone(), text(1)).await.ok()?;
    let key = &key;
    let found = database(client).run(|tx| async move { tx.get(key).await }).await;
    Some(found.ok()?.is_some())
}

async fn unchecked_read(client: &Client, checked: &[Key; 2], key: Key) -> RaceResult {
    client.set(key.clone(), text(1)).await.ok()?;
    let (database, key) = (database(client), &key);
    let run = database.run(|tx| async move {
        tx.get_many(checked).await?;
        tx.snapshot().get(key).await
    });
    Some(run.await.ok()?.is_some())
}

/// A commit's validation of a locked key must overtake an ordinary one.
async fn locked_read(client: &Client, key: Key) -> RaceResult {
    let shard = client.shard_for_key(&key).await.ok()?;
    let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
    let success = vec![Operation::put(key.clone(), text(1))];
    let transaction = Transaction { success, ..Transaction::default() };
    let coordinator = shard.group().shard_id()?;
    let prepare = CommitStep::Prepare { id, coordinator, lock_ms: 3_000, transaction };
    shard.commit_step(prepare).await.ok()?;
    let reads = vec![ReadConflict::Key { key, expected: Revision::ZERO }];
    let ordinary = async { shard.validate(reads.clone()).await.ok().map(|_| runtime::now()) };
    let of_commit = async {
        runtime::sleep(HEAD_START).await;
        let validation = shard.validate_now(reads.clone()).await;
        matches!(validation, Some(Validation::Refused(Rejection::LockHeld(_)))).then(runtime::now)
    };
    let (ordinary, of_commit) = join(ordinary, of_commit).await;
    shard.commit_step(CommitStep::Finish { id, commit: false }).await.ok()?;
    Some(of_commit? < ordinary?)
}

/// A key that was read as absent, and is not locked, is created and deleted before the commit.
async fn recreated_key(client: &Client, round: u64) -> RaceResult {
    let mut keys = (0..64).map(|number| KeySpace::new(format!("races-{round}-{number}")).key("a"));
    let (absent, router) = (keys.next()?, client.sharded().await.ok()?.router());
    let shard_of = |key: &Key| router.shard_for_key(key.as_bytes());
    let written = keys.find(|key| shard_of(key) != shard_of(&absent))?;
    let tx = database(client).begin();
    tx.avoid_read_locks();
    tx.get(&absent).await.ok()?;
    tx.set(written, text(1)).ok()?;
    client.set(absent.clone(), text(1)).await.ok()?;
    client.delete(absent.clone()).await.ok()?;
    match tx.commit().await {
        Ok(_) => Some(false),
        Err(error) => matches!(error, TransactionError::Conflict(_)).then_some(true),
    }
}

/// A prepare reaches the deciding shard after it has told a participant to drop its part.
async fn below_floor(client: &Client) -> RaceResult {
    let key = KeySpace::new("races-floor".to_owned()).key("late");
    let shard = client.shard_for_key(&key).await.ok()?;
    let (coordinator, lock_ms) = (shard.group().shard_id()?, 3_000);
    // The floor starts at this time, so no record has to be evicted first.
    let id = TransactionId { begun_ms: 0, nonce: runtime::random_bytes() };
    let resolved = shard.commit_step(CommitStep::Resolve { id, abort: true }).await.ok()?;
    let success = vec![Operation::put(key.clone(), text(1))];
    let transaction = Transaction { success, ..Transaction::default() };
    shard.commit_step(CommitStep::Prepare { id, coordinator, lock_ms, transaction }).await.ok()?;
    let (participants, transaction) = (vec![coordinator], Transaction::default());
    let decide = CommitStep::Decide { id, coordinator, participants, lock_ms, transaction };
    let _ = shard.commit_step(decide).await;
    shard.commit_step(CommitStep::Finish { id, commit: false }).await.ok()?;
    let is_absent = client.get(key).await.ok()?.is_none();
    matches!(resolved, CommitReply::Resolved(Resolution::Unknown)).then_some(is_absent)
}
