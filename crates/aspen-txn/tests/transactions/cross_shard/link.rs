//! The connection of a process to a group, with faults: delays, duplicates, losses and crashes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::request::commit::TransactionEnd;
use aspen_core::{
    CommitReply, CommitStep, Consistency, KeyRange, KeyValueStore, LoadStep, LockHeld, Participant,
    PartsReply, PartsRequest, Pins, ReadConflict, ReadError, ReadReply, ReadRequest, Rejection,
    Reply, Resolution, Revision, ScanPage, ScanRequest, ShardId, Transaction, TransactionId,
    TransactionOutcome, Validation, Watch, WatchError, WatchRequest, WatchStream, WriteCommand,
    WriteError, WriteFailure, runtime,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::group::Group;
use super::support::Random;

static STAMPS: AtomicU64 = AtomicU64::new(0);

/// A planted bug of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    DecidesUnprepared,
    ReleasesLocksEarly,
    ReadIgnoresLock,
    RecoveryCommits,
    ForgetsOutcomes,
}

/// The faults that a process meets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// How long a message takes at most, each way, in milliseconds.
    pub(crate) delay_ms_max: u64,
    /// How many of 1,000 steps are delivered again later.
    pub(crate) duplicated: u64,
    /// How many of 1,000 steps lose their answers.
    pub(crate) lost: u64,
    /// The step at which the process dies, counted from 0, and whether that step still arrives.
    pub(crate) dies_at: Option<(u32, bool)>,
    /// The step whose answer is lost, and whether the step itself arrives.
    pub(crate) loses: Option<(u32, bool)>,
    /// The step whose answer is lost and was too large to keep for the retry.
    pub(crate) drops: Option<u32>,
    /// The step whose session has ended when it is sent again, and whether it arrived the first
    /// time.
    pub(crate) expires: Option<(u32, bool)>,
    /// How long the caller waits for an answer that is lost, in milliseconds.
    pub(crate) answer_timeout_ms: u64,
    pub(crate) bug: Option<Bug>,
}

/// The state that all links of a process share.
pub(crate) struct Process {
    pub(crate) faults: Faults,
    /// How many shards there are.
    shards: u16,
    pub(crate) steps: AtomicU32,
    random: Mutex<Random>,
    /// Parts whose locks were released early, by group; only for [`Bug::ReleasesLocksEarly`].
    parts: Mutex<Vec<(usize, TransactionId, Transaction)>>,
}

impl Process {
    pub(crate) fn new(faults: Faults, shards: u16, seed: u64) -> Arc<Self> {
        let (steps, random) = (AtomicU32::new(0), Mutex::new(Random::new(seed)));
        Arc::new(Self { faults, shards, steps, random, parts: Mutex::default() })
    }

    fn draw(&self, below: u64) -> u64 {
        self.random.lock().below(below.max(1))
    }

    async fn delay(&self) {
        let delay_ms = self.draw(self.faults.delay_ms_max + 1);
        if delay_ms > 0 {
            runtime::sleep(Duration::from_millis(delay_ms)).await;
        }
    }

    fn has(&self, bug: Bug) -> bool {
        self.faults.bug == Some(bug)
    }
}

/// The connection of a process to a group.
pub(crate) struct Link {
    pub(crate) group: Arc<Group>,
    pub(crate) process: Arc<Process>,
}

fn unavailable() -> String {
    "the group is down".to_owned()
}

impl Link {
    /// Delays a message to the group. A process that has died sends none.
    async fn send(&self) {
        if let Some((last, _)) = self.process.faults.dies_at
            && self.process.steps.load(Ordering::Relaxed) > last
        {
            std::future::pending::<()>().await;
        }
        self.process.delay().await;
    }

    async fn read_with<T>(&self, read: impl Future<Output = T>) -> Result<T, ReadError> {
        self.send().await;
        if self.group.is_down() {
            return Err(ReadError::Unavailable(unavailable()));
        }
        let answer = read.await;
        self.process.delay().await;
        Ok(answer)
    }

    fn freshness(&self, consistency: Consistency) -> Consistency {
        match consistency {
            Consistency::Linearizable | Consistency::Lease
                if self.process.has(Bug::ReadIgnoresLock) =>
            {
                Consistency::Stale
            }
            consistency => consistency,
        }
    }

    /// Delivers a step, and perhaps again later.
    fn deliver(&self, step: &CommitStep) -> Reply {
        let stamp = STAMPS.fetch_add(1, Ordering::Relaxed);
        let step = &match step {
            CommitStep::Forget { id, .. } if self.process.has(Bug::ForgetsOutcomes) => {
                CommitStep::Forget { id: *id, told: true }
            }
            step => step.clone(),
        };
        let reply = self.group.deliver(stamp, step);
        if self.process.draw(1_000) < self.process.faults.duplicated {
            let (group, step) = (self.group.clone(), step.clone());
            let late = Duration::from_millis(self.process.draw(2_000));
            let _late = runtime::spawn(async move {
                runtime::sleep(late).await;
                group.deliver(stamp, &step);
            });
        }
        self.with_bug(step, reply)
    }

    fn with_bug(&self, step: &CommitStep, reply: Reply) -> Reply {
        match (step, reply) {
            (CommitStep::Prepare { transaction, .. }, Reply::Rejected(_))
                if self.process.has(Bug::DecidesUnprepared) =>
            {
                let put = aspen_core::OperationResult::Deleted { count: 0 };
                let results = vec![put; transaction.success.len()];
                Reply::Commit(CommitReply::Prepared { results })
            }
            (
                CommitStep::Resolve { .. },
                Reply::Commit(CommitReply::Resolved(Resolution::Undecided)),
            ) if self.process.has(Bug::RecoveryCommits) => {
                let participants = (0..self.process.shards).map(ShardId::new).collect();
                let resolution = Resolution::Committed { participants };
                Reply::Commit(CommitReply::Resolved(resolution))
            }
            (CommitStep::Prepare { id, transaction, .. }, reply @ Reply::Commit(_))
                if self.process.has(Bug::ReleasesLocksEarly) =>
            {
                let release = CommitStep::Finish { id: *id, commit: false };
                self.group.store.execute_step(&release, self.group.clock_ms());
                let success = transaction.success.clone();
                let part = Transaction { success, ..Transaction::default() };
                self.process.parts.lock().push((self.group_address(), *id, part));
                reply
            }
            (CommitStep::Finish { id, commit }, reply)
                if self.process.has(Bug::ReleasesLocksEarly) =>
            {
                let mut parts = self.process.parts.lock();
                let is_meant = |(group, of, _): &(usize, TransactionId, Transaction)| {
                    *group == self.group_address() && of == id
                };
                if let Some(found) = parts.iter().position(is_meant) {
                    let (_, _, part) = parts.remove(found);
                    if *commit {
                        self.group.store.execute(&part);
                    }
                }
                reply
            }
            (_, reply) => reply,
        }
    }

    fn group_address(&self) -> usize {
        Arc::as_ptr(&self.group) as usize
    }

    /// Counts a step and decides what happens to it.
    fn draw_fate(&self) -> Fate {
        let number = self.process.steps.fetch_add(1, Ordering::Relaxed);
        let Faults { dies_at, loses, lost, drops, expires, .. } = self.process.faults;
        match (dies_at, loses) {
            (Some((at, arrives)), _) if at == number => Fate { arrives, end: End::Death },
            (_, Some((at, arrives))) if at == number => Fate { arrives, end: End::Silence },
            _ if expires.is_some_and(|(at, _)| at == number) => {
                Fate { arrives: expires == Some((number, true)), end: End::Expired }
            }
            _ if drops == Some(number) => Fate { arrives: true, end: End::Dropped },
            _ if self.process.draw(1_000) < lost => Fate { arrives: true, end: End::Silence },
            _ => Fate { arrives: true, end: End::Answer },
        }
    }

    /// The answer that the caller gets to a step.
    async fn end<T>(&self, end: End, answer: Option<T>) -> Result<T, WriteError> {
        self.process.delay().await;
        match (end, answer) {
            (End::Answer, Some(answer)) => Ok(answer),
            (End::Death, _) => std::future::pending().await,
            (End::Dropped, _) => {
                let revision = self.group.store.revision();
                Err(WriteError::maybe_applied(Rejection::ResultDropped { revision }))
            }
            (End::Expired, _) => Err(WriteError::maybe_applied(Rejection::SessionExpired)),
            _ => {
                runtime::sleep(Duration::from_millis(self.process.faults.answer_timeout_ms)).await;
                Err(WriteError::maybe_applied(WriteFailure::Timeout("no answer".to_owned())))
            }
        }
    }
}

/// What happens to a step.
struct Fate {
    arrives: bool,
    end: End,
}

#[derive(Clone, Copy)]
enum End {
    Answer,
    Silence,
    Dropped,
    Expired,
    Death,
}

#[async_trait]
impl KeyValueStore for Link {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let consistency = self.freshness(request.consistency);
        let request = ReadRequest { consistency, ..request };
        self.read_with(async { self.group.store.read(request).await }).await?
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let consistency = self.freshness(request.consistency);
        let request = ScanRequest { consistency, ..request };
        self.read_with(async { self.group.store.scan(request).await }).await?
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.send().await;
        if self.group.is_down() {
            return Err(WriteError::not_applied(WriteFailure::Unavailable(unavailable())));
        }
        let Fate { arrives, end } = self.draw_fate();
        let answer = match arrives {
            true => Some(self.group.store.write(command).await),
            false => None,
        };
        self.end(end, answer).await?
    }

    fn sole_shard(&self, range: &aspen_core::KeyRange) -> Option<ShardId> {
        self.group.store.sole_shard(range)
    }
}

#[async_trait]
impl Participant for Link {
    async fn commit_step(&self, step: CommitStep) -> Result<CommitReply, WriteError> {
        self.send().await;
        if self.group.is_down() {
            return Err(WriteError::not_applied(WriteFailure::Unavailable(unavailable())));
        }
        let Fate { arrives, end } = self.draw_fate();
        let reply = arrives.then(|| self.deliver(&step));
        match self.end(end, reply).await? {
            Reply::Commit(reply) => Ok(reply),
            Reply::Rejected(rejection) => Err(WriteError::not_applied(rejection)),
            other => panic!("{other:?}"),
        }
    }

    async fn validate(&self, reads: Vec<ReadConflict>) -> Result<Validation, ReadError> {
        let answer = self.read_with(async { self.group.store.validate_reads(&reads) }).await?;
        Ok(match answer {
            Validation::Refused(Rejection::LockHeld(LockHeld { .. }))
                if self.process.has(Bug::ReadIgnoresLock) =>
            {
                Validation::Unchanged
            }
            answer => answer,
        })
    }

    async fn validate_now(&self, reads: Vec<ReadConflict>) -> Option<Validation> {
        self.validate(reads).await.ok()
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, ReadError> {
        self.read_with(async { self.group.store.parts(request).await }).await?
    }

    async fn renew_locks(&self, _: TransactionId) -> bool {
        false
    }

    async fn end_transactions(&self, _: Vec<TransactionEnd>) -> bool {
        false
    }

    fn pins(&self) -> Option<&dyn Pins> {
        None
    }

    fn chooses_lease_ids(&self) -> bool {
        false
    }

    async fn load(&self, step: LoadStep) -> Result<bool, WriteError> {
        self.group.store.load(step).await
    }

    async fn shared_snapshot(
        &self,
        _: &KeySet,
        _: &[ShardId],
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, WriteError> {
        Ok(None)
    }

    async fn readable_keys(&self) -> Result<KeySet, ReadError> {
        Ok(KeyRange::all().into())
    }
}

#[async_trait]
impl Watch for Link {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        self.group.store.watch(request).await
    }
}
