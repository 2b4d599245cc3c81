//! Keys with one writer each, and every state that they may have had at a revision.

use std::collections::BTreeMap;

use aspen_backup::ETCD_SHARD;
use aspen_core::expiry::KeyTtl;
use aspen_core::{
    Key, KeyRange, LeaseGrant, LoadEntry, Operation, Revision, ShardId, Value, WriteCommand,
    runtime,
};
use aspen_sharding::{Router, ShardCount};
use parking_lot::Mutex;

use super::BEFORE;
use super::backups::Contents;
use crate::check::{Violation, count};
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, text};
use crate::workload::mixed::part_of;
use crate::workload::write_outcome::WriteOutcome;

/// How many keys each client has, each in a partition of its own.
const KEYS: u64 = 6;

/// Marks the keys that are written through etcd gateways.
const ETCD: &str = "etcd-";

/// Nothing with this TTL expires during a run.
pub(super) const LONG_TTL_MS: u64 = 30 * DAY_MS;

const DAY_MS: u64 = 24 * 3_600_000;

/// The value of a key and its TTL; `None` when it is deleted.
type State = Option<(Value, Option<u64>)>;

/// A complete replica: a recovery keeps what it has applied.
#[derive(Clone, Debug)]
pub(crate) struct Floor {
    pub(crate) router: Router,
    pub(crate) shard: ShardId,
    pub(crate) revision: Revision,
}

/// The moment at which a node's disks were copied for a recovery. The cluster went on without them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fork {
    pub(crate) floors: Vec<Floor>,
    /// How many writes had been sent to each key.
    pub(crate) sent: BTreeMap<Key, usize>,
    /// Whether the node's log ends with entries that the cluster never committed. A recovery
    /// applies them, although the cluster may have rejected their retries.
    pub(crate) has_abandoned_entries: bool,
}

/// The writes to each key, in the order in which they were sent.
#[derive(Default)]
pub(crate) struct Model(Mutex<BTreeMap<Key, Vec<(State, WriteOutcome)>>>);

impl Model {
    pub(super) fn range() -> KeyRange {
        KeyRange::prefix(format!("{BEFORE}model-"))
    }

    /// Sets, deletes and rewrites the client's keys until the run stops.
    pub(super) async fn write(&self, context: Context) -> Result<(), Violation> {
        let Some(etcd) = context.etcd.clone() else { return self.write_to(context, "").await };
        let gateways = Context { store: etcd.clone(), leases: etcd, ..part_of(&context) };
        futures_util::try_join!(self.write_to(context, ""), self.write_to(gateways, ETCD)).map(drop)
    }

    async fn write_to(&self, context: Context, mark: &str) -> Result<(), Violation> {
        let mut lease = None;
        for serial in (0..).take_while(|_| !context.stop.is_set()) {
            context.think().await;
            let (client, number) = (context.client.0, context.random.below(KEYS));
            let key = KeySpace::new(format!("{BEFORE}model-{mark}{client}-{number}")).key("key");
            let (value, ttl_ms) = (text(serial), LONG_TTL_MS + serial % 1_000 * DAY_MS);
            let with = |ttl_ms| Some((value.clone(), ttl_ms));
            let (value, written) = (value.clone(), key.clone());
            let (state, operation) = match (context.random.below(6), lease) {
                (0, _) => (None, Operation::Delete { key }),
                (1 | 2, _) => (with(Some(ttl_ms)), Operation::PutTtl { key, value, ttl_ms }),
                (3, Some(LeaseGrant { lease, ttl_ms })) => {
                    (with(Some(ttl_ms)), Operation::Put { key, value, lease: Some(lease) })
                }
                (3, None) => {
                    let granted = context.with_timeout(context.leases.grant(None, ttl_ms)).await;
                    lease = granted.and_then(Result::ok);
                    continue;
                }
                _ => (with(None), Operation::put(key, value)),
            };
            let pending = (state, WriteOutcome::Unknown);
            self.0.lock().entry(written.clone()).or_default().push(pending);
            let answer = context.write(WriteCommand::Batch { operations: vec![operation] }).await?;
            if let Some(last) = self.0.lock().get_mut(&written).and_then(|it| it.last_mut()) {
                last.1 = answer.outcome();
            }
        }
        Ok(())
    }

    /// Checks that a backup has each key as it was at the revision of its shard.
    pub(super) fn judge_backup(
        &self,
        contents: &Contents,
        revisions: &BTreeMap<ShardId, Revision>,
    ) -> Result<(), Violation> {
        count("lifecycle", "backups", 1);
        let shards = revisions.range(..ETCD_SHARD).count();
        let router = Router::new(ShardCount::new(shards as u16).expect("a shard count"));
        self.judge("a backup holds what the store held", contents, |key| {
            let revision = revisions.get(&owner(router, key)).copied().unwrap_or_default();
            (revision, revision)
        })
    }

    pub(super) fn sent(&self) -> BTreeMap<Key, usize> {
        self.0.lock().iter().map(|(key, writes)| (key.clone(), writes.len())).collect()
    }

    /// Checks that no key of a recovered node is older than its newest complete copy, or newer
    /// than the fork.
    pub(super) fn judge_recovery(&self, contents: &Contents, fork: &Fork) -> Result<(), Violation> {
        count("lifecycle", "recoveries", 1);
        let mut forked = self.0.lock().clone();
        for (key, writes) in &mut forked {
            writes.truncate(fork.sent.get(key).copied().unwrap_or_default());
            for (_, outcome) in writes {
                if fork.has_abandoned_entries && *outcome == WriteOutcome::NotApplied {
                    *outcome = WriteOutcome::Unknown;
                }
            }
        }
        Self(Mutex::new(forked)).judge("a recovery keeps what the node held", contents, |key| {
            let owners = fork.floors.iter().filter(|it| owner(it.router, key) == it.shard);
            (owners.map(|it| it.revision).max().unwrap_or_default(), Revision::new(u64::MAX))
        })
    }

    /// Returns the highest revision of an acknowledged write.
    pub(super) fn highest_revision(&self) -> Revision {
        let writes = self.0.lock();
        let applied = writes.values().flatten().filter_map(|(_, outcome)| applied_at(*outcome));
        applied.max().unwrap_or_default()
    }

    /// Checks that each key is as it was at some revision of its span.
    fn judge(
        &self,
        rule: &'static str,
        contents: &Contents,
        span: impl Fn(&Key) -> (Revision, Revision),
    ) -> Result<(), Violation> {
        for (key, writes) in self.0.lock().iter() {
            let (from, to) = span(key);
            let found = contents.get(key).and_then(|entry| match in_whole_days(entry) {
                LoadEntry::Put { entry, ttl_ms } => Some((entry.value, ttl_ms)),
                LoadEntry::Delete { .. } => None,
            });
            let at_first = writes.iter().rfind(|it| applied_at(it.1).is_some_and(|at| at <= from));
            let first = at_first.and_then(|(state, _)| state.clone());
            let first_revision = at_first.and_then(|it| applied_at(it.1)).unwrap_or_default();
            let is_later = contents.get(key).is_none_or(|it| it.revision() >= first_revision);
            let may_follow = |outcome: &WriteOutcome| match outcome {
                WriteOutcome::Applied(at) => from < *at && *at <= to,
                WriteOutcome::Unknown => is_later,
                WriteOutcome::NotApplied => false,
            };
            if found != first && !writes.iter().any(|it| it.0 == found && may_follow(&it.1)) {
                let detail = format!("{key} is {found:?}, and was {first:?} at revision {from}");
                return Err(Violation::new(rule, detail));
            }
        }
        Ok(())
    }
}

/// Replaces a key's own TTL by the days that it has left. A backup holds the time of its end, which
/// a run and its wrong clocks move by hours at most.
pub(super) fn in_whole_days(entry: &LoadEntry) -> LoadEntry {
    let (mut rounded, is_own) = (entry.clone(), entry.has_own_ttl());
    if is_own && let LoadEntry::Put { ttl_ms: Some(ttl_ms), .. } = &mut rounded {
        let left_ms = KeyTtl::decode(*ttl_ms).remaining_ms(runtime::unix_time_ms());
        *ttl_ms = (left_ms + DAY_MS / 2) / DAY_MS * DAY_MS;
    }
    rounded
}

fn owner(router: Router, key: &Key) -> ShardId {
    match key.as_bytes().starts_with(format!("{BEFORE}model-{ETCD}").as_bytes()) {
        true => ETCD_SHARD,
        false => router.shard_for_key(key.as_bytes()),
    }
}

fn applied_at(outcome: WriteOutcome) -> Option<Revision> {
    match outcome {
        WriteOutcome::Applied(revision) => Some(revision),
        WriteOutcome::NotApplied | WriteOutcome::Unknown => None,
    }
}
