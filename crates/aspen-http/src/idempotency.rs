//! Applies a write at most once for each `Idempotency-Key`, and replays its response.
//!
//! A key has two records in the store. The *claim* is found from the key alone. It holds the
//! request's hash, and names the *response record*, which is in the write's shard if possible.
//! The write then stays a single-shard commit, and that record's revision is its ETag.
//!
//! Invariant: a response record is created only if it is absent, and in the same commit as the
//! write. A refusal is recorded too, which fences any attempt that is still in flight. A request
//! with several commits creates the record before the first of them, and completes it afterwards.

mod answer;
mod records;

use std::sync::Arc;
use std::time::Duration;

use aspen_client::txn::Transaction;
use aspen_core::{
    Key, KeyRange, KeyValueStore, Operation, Participant, ReadConflict, Revision, ShardId,
    WriteCommand, runtime,
};
use aspen_text::Dialect::Http;
use aspen_text::txn;
use axum::http::HeaderName;
use axum::http::header::RETRY_AFTER;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::OnceCell;

pub(crate) use answer::Answer;
pub(crate) use records::Records;
use records::{create, record_key, record_range};

use crate::call::Call;
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::Reply;
use crate::routes::Route;
use crate::transaction::apply;

pub(crate) const HEADER: &str = "idempotency-key";
const STATUS_HEADER: HeaderName = HeaderName::from_static("idempotency-status");
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Random names to try. With 256 shards, all of them miss once in nine million times.
const PLACEMENT_ATTEMPTS: usize = 4_096;

/// A duplicate waits this often for the first request to record its results.
const RESULT_POLLS: u32 = 50;
const RESULT_POLL_PAUSE: Duration = Duration::from_millis(100);

/// A request that has a key.
pub(crate) struct Idempotency {
    caller: Arc<Caller>,
    /// Where the ticket may write.
    scope: Vec<KeyRange>,
    claim_key: Key,
    request_hash: [u8; 32],
    response_key: OnceCell<Key>,
}

#[derive(Serialize, Deserialize)]
struct Claim {
    request_hash: [u8; 32],
    response_key: Key,
}

pub(crate) type Work<'a> = dyn Fn(Transaction) -> BoxFuture<'a, Result<Answer>> + Sync + 'a;

/// Runs a transaction, and records its response if the request has a key. `near` is a key in the
/// shard that it is expected to write.
pub(crate) fn run<'a: 'f, 'f>(
    call: &'f Call,
    near: &'f [u8],
    work: &'f Work<'a>,
) -> BoxFuture<'f, Result<Reply>> {
    Box::pin(async move {
        let record = match &call.idempotency {
            Some(idempotency) => Some((idempotency, idempotency.claim(near).await?)),
            None => None,
        };
        let attempt = |tx: Transaction| async move {
            let Some((idempotency, key)) = record else { return work(tx).await };
            if tx.get(key).await?.is_some() {
                return Err(repeated());
            }
            let answer = work(tx.clone()).await?.beside(call.client(), key);
            apply(&tx, &idempotency.put_response(key, &answer)?).await?;
            Ok(answer)
        };
        let committed = call.database().guessing().run_committed(attempt).await?;
        let (answer, mut revision) = (committed.value, committed.revision.unwrap_or_default());
        let Some((_, key)) = record else { return Ok(answer.into_reply(revision)) };
        if answer.needs_revision() && revision == Revision::OF_SEVERAL_SHARDS {
            let stored = call.client().get(key.clone()).await;
            let stored = stored.map_err(|error| Problem::from(error).uncertain(true))?;
            revision = stored.map_or(revision, |stored| stored.mod_revision);
        }
        Ok(answer.into_reply(revision).with_header(STATUS_HEADER, "new"))
    })
}

/// Completes the response to any request that has the header.
pub(crate) fn finish(route: &Route, reply: Result<Reply>) -> Reply {
    match reply {
        // This attempt has failed, but another one may have been applied.
        Err(problem) if route.writes() && problem.is_transient() => {
            Reply::from(problem.uncertain(true)).with_header(RETRY_AFTER, "1")
        }
        Err(problem) if route.writes() => problem.into(),
        Ok(reply) if reply.has_header(STATUS_HEADER) => reply,
        reply => reply.unwrap_or_else(Reply::from).with_header(STATUS_HEADER, "ignored"),
    }
}

/// Ends a handler, so that [`Idempotency::settle`] replays the recorded response.
fn repeated() -> Problem {
    Code::Conflict.because("the request has already been answered")
}

impl Idempotency {
    /// Returns `None` without a key.
    pub(crate) async fn of_request(call: &mut Call) -> Result<Option<Self>> {
        let Some(key) = call.header(HEADER)? else { return Ok(None) };
        let key = key.strip_prefix('"').and_then(|key| key.strip_suffix('"')).unwrap_or(key);
        if !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
            let problem = format!("expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} characters");
            return Err(invalid("Idempotency-Key", problem));
        }
        let name = call.caller.records.name_of(key);
        let scope = call.client().shard(ShardId::default()).await?.readable_keys().await?;
        let scope = scope.ranges().to_vec();
        let Some(first) = scope.first() else { return Ok(None) };
        let (claim_key, body) = (record_key(first, &name)?, call.receive_early().await?);
        let target = (call.head.method.as_str(), call.head.uri.path(), call.head.uri.query());
        let head = json!([target, call.header("if-match")?, call.header("if-none-match")?]);
        let request_hash = blake3::Hasher::new()
            .update(head.to_string().as_bytes())
            .update(&body)
            .finalize()
            .into();
        let (caller, response_key) = (call.caller.clone(), OnceCell::new());
        Ok(Some(Self { caller, scope, claim_key, request_hash, response_key }))
    }

    /// Refuses a range whose deletion would remove the records, or whose token they would outdate.
    pub(crate) fn check_range(&self, range: &KeyRange) -> Result<()> {
        let mut ranges = self.scope.iter().map(record_range);
        let Some(records) = ranges.find(|records| records.overlaps(range)) else { return Ok(()) };
        let prefix = records.start.escape_ascii();
        let problem =
            format!("a range includes its records, in {prefix}; end the range before them");
        Err(invalid("Idempotency-Key", problem))
    }

    /// Runs a conditional transaction. Only its branch can be recorded in the commit itself,
    /// because the shards compute the results.
    pub(crate) async fn run_conditional(
        &self,
        near: &[u8],
        mut transaction: aspen_core::Transaction,
    ) -> Result<Reply> {
        let (client, key) = (&self.caller.client, self.claim(near).await?);
        let absent = ReadConflict::Key { key: key.clone(), expected: Revision::ZERO };
        transaction.read_conflicts.push(absent);
        transaction.success.push(self.put_response(key, &Answer::of_branch(true))?);
        transaction.failure.push(self.put_response(key, &Answer::of_branch(false))?);
        let mut outcome = txn::write(client, transaction).await?;
        outcome.results.pop();
        let answer = Answer::from(Http.outcome(&outcome));
        let put = self.put_response(key, &answer).map_err(|problem| problem.uncertain(true))?;
        self.complete(put).await;
        Ok(answer.into_reply(outcome.revision).with_header(STATUS_HEADER, "new"))
    }

    /// Runs a handler that may commit several times, unless another attempt has begun to.
    pub(crate) async fn run_in_steps(
        &self,
        handler: BoxFuture<'_, Result<Reply>>,
    ) -> Result<Reply> {
        let (client, key, begun) = (&self.caller.client, self.claim(&[]).await?, Answer::begun());
        if create(client, key, self.put_response(key, &begun)?).await?.is_some() {
            return self.replay_or_record(None).await;
        }
        let reply = match handler.await {
            Err(problem) if problem.is_transient() && !problem.may_have_applied => {
                self.complete(Operation::Delete { key: key.clone() }).await;
                return Err(problem);
            }
            reply => reply.unwrap_or_else(Reply::from),
        };
        // A response that is too large leaves the outcome unknown to later attempts.
        if let Ok(put) = self.put_response(key, &Answer::from(&reply)) {
            self.complete(put).await;
        }
        Ok(reply.with_header(STATUS_HEADER, "new"))
    }

    /// Changes a record that awaits its results.
    async fn complete(&self, change: Operation) {
        let complete = aspen_core::Transaction { success: vec![change], ..Default::default() };
        if let Err(error) = self.caller.client.write(WriteCommand::Transaction(complete)).await {
            tracing::debug!(%error, "cannot record the results of a request");
        }
    }

    /// Handles a failed attempt: returns the recorded response, or else records this one.
    pub(crate) async fn settle(&self, problem: Problem) -> Result<Reply> {
        if problem.is_transient() || problem.code == Code::KeyReused {
            return Err(problem);
        }
        match self.replay_or_record(Some(problem.clone().into())).await {
            // Without the right to write records, no attempt can commit.
            Err(failure) if failure.code == Code::Denied => Err(problem),
            Err(failure) if failure.code != Code::KeyReused => Err(failure.uncertain(true)),
            reply => reply,
        }
    }

    async fn replay_or_record(&self, refusal: Option<Answer>) -> Result<Reply> {
        let (client, key, mut polls) = (&self.caller.client, self.claim(&[]).await?, 0);
        loop {
            let stored = match (client.get(key.clone()).await?, &refusal) {
                (Some(stored), _) => stored,
                (None, None) => return Err(Code::Unavailable.because("another attempt has failed")),
                (None, Some(refusal)) => {
                    match create(client, key, self.put_response(key, refusal)?).await? {
                        Some(stored) => stored,
                        None => {
                            let reply = refusal.clone().into_reply(Revision::ZERO);
                            return Ok(reply.with_header(STATUS_HEADER, "new"));
                        }
                    }
                }
            };
            let answer: Answer = self.caller.records.open(key, &stored.value)?;
            if !answer.awaits_results || polls == RESULT_POLLS {
                let reply = answer.into_reply(stored.mod_revision);
                return Ok(reply.with_header(STATUS_HEADER, "replayed"));
            }
            polls += 1;
            runtime::sleep(RESULT_POLL_PAUSE).await;
        }
    }

    fn put_response(&self, key: &Key, answer: &Answer) -> Result<Operation> {
        self.caller.records.put(key, &answer.bounded())
    }

    /// Returns the key of the response record, on which all attempts agree.
    async fn claim(&self, near: &[u8]) -> Result<&Key> {
        self.response_key.get_or_try_init(|| self.read_or_create_claim(near)).await
    }

    async fn read_or_create_claim(&self, near: &[u8]) -> Result<Key> {
        let (Caller { client, records, .. }, key) = (&*self.caller, &self.claim_key);
        let stored = match client.get(key.clone()).await? {
            Some(stored) => stored,
            None => {
                let new =
                    Claim { request_hash: self.request_hash, response_key: self.place(near)? };
                records.count([key, &new.response_key].map(|key| self.shard_of(key)))?;
                match create(client, key, records.put(key, &new)?).await? {
                    Some(stored) => stored,
                    None => return Ok(new.response_key),
                }
            }
        };
        let claim: Claim = records.open(key, &stored.value)?;
        if claim.request_hash != self.request_hash {
            let detail = "this Idempotency-Key was used for a different request; send a new one";
            return Err(Code::KeyReused.because(detail));
        }
        Ok(claim.response_key)
    }

    /// Chooses an unused key, in the same shard as `near` if possible.
    fn place(&self, near: &[u8]) -> Result<Key> {
        let range = self.scope.iter().find(|range| range.contains(near)).unwrap_or(&self.scope[0]);
        let shard = Key::new(near.to_vec()).ok().and_then(|near| self.shard_of(&near));
        let draw = || record_key(range, &runtime::random_bytes());
        for _ in 0..PLACEMENT_ATTEMPTS {
            let key = draw()?;
            if shard.is_none() || self.shard_of(&key) == shard {
                return Ok(key);
            }
        }
        draw()
    }

    fn shard_of(&self, key: &Key) -> Option<ShardId> {
        self.caller.client.sole_shard(&KeyRange::single(key))
    }
}
