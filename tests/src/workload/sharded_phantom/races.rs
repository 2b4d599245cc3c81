//! Races that random clients rarely produce, staged after the faults have stopped.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{self, sim::buggify_at};
use aspen_core::{
    CommitStep, Key, KeyValueStore, Operation, Participant, ReadConflict, Rejection, Revision,
    Transaction, TransactionId, Validation,
};
use aspen_txn::Database;
use futures_util::future::join;

use crate::check::{Violation, count};
use crate::workload::key_space::{KeySpace, text};

const ROUNDS: u64 = 12;

/// Half of the time for which an ordinary validation waits for a lock.
const HEAD_START: Duration = Duration::from_millis(250);

/// Whether a race ended correctly, or `None` if a request failed.
type RaceResult = Option<bool>;

pub(super) async fn check(client: &Client) -> Result<(), Violation> {
    let mut waits = 0;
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
    }
    buggify_at("lease-read-stale", 0.0);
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
