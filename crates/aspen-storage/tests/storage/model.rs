//! The model of a group: the reference store, with the simplest implementation of sessions.

use std::collections::BTreeMap;

use aspen_core::{
    ClientId, Command, CommitStep, Compare, CompareTarget, Consistency, ExpiringLease, Key,
    KeyValue, KeyValueStore, LoadStep, MemoryStore, Operation, Proposal, ProposalBatch,
    ReadConflict, ReadRequest, Rejection, Reply, Revision, SESSION_TTL_MS, SESSION_WINDOW_MAX,
    SessionStamp, ShardId, Transaction, TransactionId,
};

use crate::plan::{
    PlannedCommand, PlannedConflict, PlannedExpiry, PlannedProposal, PlannedSequence, PlannedStamp,
    PlannedStep, PlannedTarget, PlannedTransaction, RelativeRevision, key,
};

/// The first result of a stamped write, with the revision after it. It is never dropped.
#[derive(Clone, Debug)]
struct FirstResult {
    reply: Reply,
    revision: Revision,
}

#[derive(Debug, Default)]
struct ModelSession {
    floor: u64,
    used_ms: u64,
    first_results: BTreeMap<u64, FirstResult>,
}

/// The replies that a proposal may get.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    reply: Reply,
    /// For a retry: the revision that a group names if it has dropped the result.
    dropped: Option<Revision>,
}

impl Expected {
    /// Whether a reply is allowed. Messages about limits may differ in their wording, and a group
    /// may have dropped a large result; nothing else may differ.
    pub(crate) fn allows(&self, actual: &Reply) -> bool {
        match (&self.reply, actual) {
            (Reply::Rejected(Rejection::Invalid(_)), Reply::Rejected(Rejection::Invalid(_))) => {
                true
            }
            (
                Reply::Transaction(_) | Reply::Commit(_),
                Reply::Rejected(Rejection::ResultDropped { revision }),
            ) => {
                let large = aspen_core::codec::encode(&self.reply).unwrap().len() > 200;
                large && self.dropped == Some(*revision)
            }
            (expected, actual) => expected == actual,
        }
    }
}

/// The model of a group.
#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) store: MemoryStore,
    pub(crate) horizon: Revision,
    clock_ms: u64,
    sessions: BTreeMap<ClientId, ModelSession>,
    next_sequences: BTreeMap<u8, u64>,
}

/// Number 0 began before every floor, and `u8::MAX` in the far future.
fn transaction_id(number: u8) -> TransactionId {
    let begun_ms = if number == u8::MAX { u64::MAX } else { u64::from(number) };
    TransactionId { begun_ms, nonce: [number; 16] }
}

fn client(number: u8) -> ClientId {
    ClientId::new([number; 16])
}

impl Model {
    /// Turns planned proposals into commands, according to the current state.
    pub(crate) async fn resolve(
        &mut self,
        clock_step_ms: i64,
        planned: &[PlannedProposal],
    ) -> ProposalBatch {
        let time_ms = self.clock_ms.saturating_add_signed(clock_step_ms);
        let mut proposals = Vec::new();
        for proposal in planned {
            let session = proposal.stamp.as_ref().map(|stamp| self.stamp(stamp));
            let command = self.command(&proposal.command).await;
            proposals.push(Proposal { session, command });
        }
        ProposalBatch { time_ms, proposals }
    }

    fn stamp(&mut self, planned: &PlannedStamp) -> SessionStamp {
        let next = self.next_sequences.entry(planned.client).or_default();
        let sequence = match planned.sequence {
            PlannedSequence::Next => {
                *next += 1;
                *next - 1
            }
            PlannedSequence::Again(back) => next.saturating_sub(back + 1),
            PlannedSequence::Far => *next + SESSION_WINDOW_MAX,
        };
        let settled_below = next.saturating_sub(planned.unsettled);
        SessionStamp { client: client(planned.client), sequence, settled_below }
    }

    async fn command(&self, planned: &PlannedCommand) -> Command {
        match planned {
            PlannedCommand::Transaction(planned) => {
                Command::Transaction(self.transaction(planned).await)
            }
            PlannedCommand::OpenSession(number) => Command::OpenSession { client: client(*number) },
            PlannedCommand::Compact(pick) => Command::Compact { horizon: self.revision(*pick) },
            PlannedCommand::Grant(lease, ttl_ms) => {
                Command::GrantLease { lease: *lease, ttl_ms: *ttl_ms }
            }
            PlannedCommand::Revoke(lease) => Command::RevokeLease { lease: *lease },
            PlannedCommand::Expire(planned) => {
                let leases = planned.iter().filter_map(|planned| self.expiring(*planned));
                Command::ExpireLeases { leases: leases.collect() }
            }
            PlannedCommand::Pin(lease, pick) => {
                let revision = pick.map(|pick| self.revision(pick));
                Command::PinRevision { lease: *lease, revision }
            }
            PlannedCommand::Commit(planned) => Command::Commit(self.commit_step(planned).await),
            PlannedCommand::Load(LoadStep::Begin { load, range, revision }) => {
                let revision = Revision::new(self.store.revision().get() + revision.get());
                Command::Load(LoadStep::Begin { load: *load, range: range.clone(), revision })
            }
            PlannedCommand::Load(LoadStep::Open { load, revision }) => {
                let revision = Revision::new(self.store.revision().get() + revision.get());
                Command::Load(LoadStep::Open { load: *load, revision })
            }
            PlannedCommand::Load(step) => Command::Load(step.clone()),
        }
    }

    async fn commit_step(&self, planned: &PlannedStep) -> CommitStep {
        let coordinator = ShardId::new(7);
        match planned {
            PlannedStep::Prepare { id, lock_ms, conflicts, operations } => CommitStep::Prepare {
                id: transaction_id(*id),
                coordinator,
                lock_ms: *lock_ms,
                transaction: self.part(conflicts, operations).await,
            },
            PlannedStep::Decide { id, others, conflicts, operations } => CommitStep::Decide {
                id: transaction_id(*id),
                coordinator,
                participants: (0..*others).map(ShardId::new).collect(),
                lock_ms: 1_000,
                transaction: self.part(conflicts, operations).await,
            },
            PlannedStep::Finish { id, commit } => {
                CommitStep::Finish { id: transaction_id(*id), commit: *commit }
            }
            PlannedStep::Resolve { id, abort } => {
                CommitStep::Resolve { id: transaction_id(*id), abort: *abort }
            }
            PlannedStep::Forget { id, told } => {
                CommitStep::Forget { id: transaction_id(*id), told: *told }
            }
        }
    }

    async fn part(&self, conflicts: &[PlannedConflict], operations: &[Operation]) -> Transaction {
        let mut read_conflicts = Vec::new();
        for conflict in conflicts {
            read_conflicts.push(self.conflict(conflict).await);
        }
        Transaction { read_conflicts, success: operations.to_vec(), ..Transaction::default() }
    }

    fn expiring(&self, planned: PlannedExpiry) -> Option<ExpiringLease> {
        let mut granted = self.store.granted_leases().into_iter().map(|(granted, _)| granted);
        match planned {
            PlannedExpiry::Granted(id) => granted.find(|it| it.lease == id),
            PlannedExpiry::Earlier(id) => {
                let now = granted.find(|it| it.lease == id)?;
                Some(ExpiringLease { grant: now.grant.checked_sub(1)?, ..now })
            }
            PlannedExpiry::Private(number) => {
                granted.filter(|it| it.lease.is_private()).nth(number)
            }
        }
    }

    async fn transaction(&self, planned: &PlannedTransaction) -> Transaction {
        let mut compares = Vec::new();
        for (number, target, operator) in &planned.compares {
            let (key, operator) = (key(*number), *operator);
            let now = self.latest(&key).await;
            let target = match target {
                PlannedTarget::Version(version) => CompareTarget::Version(*version),
                PlannedTarget::CreateRevision(pick) => {
                    let exact = now.map_or(Revision::ZERO, |entry| entry.create_revision);
                    CompareTarget::CreateRevision(self.revision_or(*pick, exact))
                }
                PlannedTarget::ModRevision(pick) => {
                    let exact = now.map_or(Revision::ZERO, |entry| entry.mod_revision);
                    CompareTarget::ModRevision(self.revision_or(*pick, exact))
                }
                PlannedTarget::Value(value) => CompareTarget::Value(value.clone()),
                PlannedTarget::Lease(lease) => CompareTarget::Lease(*lease),
            };
            compares.push(Compare { key, target, operator });
        }
        let mut read_conflicts = Vec::new();
        for conflict in &planned.conflicts {
            read_conflicts.push(self.conflict(conflict).await);
        }
        let (success, failure) = (planned.success.clone(), planned.failure.clone());
        Transaction { compares, read_conflicts, success, failure }
    }

    pub(crate) async fn conflict(&self, planned: &PlannedConflict) -> ReadConflict {
        match planned {
            PlannedConflict::Key(number, pick) => {
                let key = key(*number);
                let now = self.latest(&key).await;
                let exact = now.map_or(Revision::ZERO, |entry| entry.mod_revision);
                ReadConflict::Key { key, expected: self.revision_or(*pick, exact) }
            }
            PlannedConflict::Range(range, pick) => {
                ReadConflict::Range { range: range.clone(), read_revision: self.revision(*pick) }
            }
        }
    }

    async fn latest(&self, key: &Key) -> Option<KeyValue> {
        // Locked or not.
        let request = ReadRequest { keys: vec![key.clone()], consistency: Consistency::Stale };
        self.store.read(request).await.unwrap().values.remove(0)
    }

    /// The absolute revision.
    pub(crate) fn revision(&self, pick: RelativeRevision) -> Revision {
        self.revision_or(pick, self.store.revision())
    }

    fn revision_or(&self, pick: RelativeRevision, exact: Revision) -> Revision {
        let current = self.store.revision().get();
        match pick {
            RelativeRevision::Back(by) => Revision::new(current.saturating_sub(by)),
            RelativeRevision::Ahead(by) => Revision::new(current + by),
            RelativeRevision::Exact => exact,
            RelativeRevision::Pinned(number) => {
                let pinned = self.store.pinned_revisions();
                pinned.into_iter().nth(number).unwrap_or(Revision::new(current))
            }
        }
    }

    /// Applies a batch and returns the replies that a group may give.
    pub(crate) fn apply(&mut self, batch: &ProposalBatch) -> Vec<Expected> {
        let before_ms = self.clock_ms;
        self.clock_ms = before_ms.max(batch.time_ms);
        let now_ms = self.clock_ms;
        // Expired sessions go when the clock enters a new minute.
        if before_ms / 60_000 != now_ms / 60_000 {
            self.sessions.retain(|_, session| session.used_ms + SESSION_TTL_MS > now_ms);
        }
        batch.proposals.iter().map(|proposal| self.propose(proposal)).collect()
    }

    fn propose(&mut self, proposal: &Proposal) -> Expected {
        let Some(stamp) = proposal.session else {
            return Expected { reply: self.run(&proposal.command), dropped: None };
        };
        if let Some(expected) = self.admit(stamp) {
            return expected;
        }
        let reply = self.run(&proposal.command);
        if reply == Reply::Rejected(Rejection::Moving) {
            return Expected { reply, dropped: None };
        }
        let first = FirstResult { reply: reply.clone(), revision: self.store.revision() };
        self.sessions.get_mut(&stamp.client).unwrap().first_results.insert(stamp.sequence, first);
        Expected { reply, dropped: None }
    }

    fn admit(&mut self, stamp: SessionStamp) -> Option<Expected> {
        let rejected =
            |rejection| Some(Expected { reply: Reply::Rejected(rejection), dropped: None });
        let Some(session) = self.sessions.get_mut(&stamp.client) else {
            return rejected(Rejection::SessionExpired);
        };
        session.used_ms = self.clock_ms;
        session.floor = session.floor.max(stamp.settled_below);
        let (sequence, floor) = (stamp.sequence, session.floor);
        let end = floor + SESSION_WINDOW_MAX;
        if sequence < floor || sequence >= end {
            return rejected(Rejection::OutsideWindow { sequence, floor, end });
        }
        let first = session.first_results.get(&sequence)?.clone();
        Some(Expected { reply: first.reply, dropped: Some(first.revision) })
    }

    fn run(&mut self, command: &Command) -> Reply {
        match command {
            Command::Transaction(transaction) => self.store.execute(transaction),
            Command::OpenSession { client } => {
                let session = self.sessions.entry(*client).or_default();
                session.used_ms = self.clock_ms;
                Reply::SessionOpen
            }
            Command::Compact { horizon } => match self.store.compact(*horizon) {
                Ok(horizon) => {
                    self.horizon = horizon;
                    Reply::Compacted { horizon }
                }
                Err(rejection) => Reply::Rejected(rejection),
            },
            Command::GrantLease { lease, ttl_ms } => self.store.grant_lease(*lease, *ttl_ms),
            Command::RevokeLease { lease } => self.store.revoke_lease(*lease),
            Command::ExpireLeases { leases } => self.store.expire_leases(leases),
            Command::PinRevision { lease, revision } => self.store.pin_revision(*lease, *revision),
            Command::Internal(_) => unreachable!("the generator makes no internal commands"),
            Command::Commit(step) => self.store.execute_step(step, self.clock_ms),
            Command::Load(step) => {
                let before = self.store.revision();
                let reply = self.store.execute_load(step);
                if let Reply::Loaded { revision, is_repeated } = &reply {
                    let has_moved = match step {
                        LoadStep::Begin { .. } => !is_repeated,
                        LoadStep::Add { .. } => true,
                        LoadStep::Advance { .. } | LoadStep::Open { .. } => *revision > before,
                        LoadStep::End { .. }
                        | LoadStep::Close { .. }
                        | LoadStep::Seal { .. }
                        | LoadStep::EndLeases { .. } => false,
                    };
                    self.horizon = if has_moved { *revision } else { self.horizon };
                }
                reply
            }
        }
    }
}
