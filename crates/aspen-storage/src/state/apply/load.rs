//! Loads: keys put in place as they were elsewhere.
//!
//! Every step has a revision of its own, which becomes the horizon, and the keys that it adds are
//! older. So no key has history, no watch has events to deliver, and a read of an earlier revision
//! is refused.

mod hand_over;

use aspen_core::{
    Access, Command, CommitStep, InternalCommand, Key, KeyRange, LEASE_TTL_MS_MAX, LeaseGrant,
    LeaseId, LoadEntry, LoadId, LoadStep, LockMode, Rejection, Reply, Revision, Span, runtime,
    wording,
};

use super::leases::{LeaseEffects, check_count};
use super::overlay::Overlay;
use super::transaction::Refusal;
use crate::state::{GroupState, Live, StateError, Tables, Version};

/// The reply to a command that must wait for the end of a load; `None` when it need not.
pub(super) fn refuse(group: &GroupState, command: &Command) -> Option<Reply> {
    let mark = group.leases.load_mark()?;
    match command {
        Command::Load(_) | Command::OpenSession { .. } | Command::Compact { .. } => None,
        Command::Commit(
            CommitStep::Finish { .. } | CommitStep::Resolve { .. } | CommitStep::Forget { .. },
        ) => None,
        Command::Transaction(_) if runtime::planted("write-to-closed-shard") => None,
        // The leader proposes them again.
        Command::ExpireLeases { .. } => {
            Some(Reply::LeasesExpired { revision: group.revision, leases: 0, keys: 0 })
        }
        Command::Transaction(_)
        | Command::Commit(CommitStep::Prepare { .. } | CommitStep::Decide { .. })
        | Command::GrantLease { .. }
        | Command::RevokeLease { .. }
        | Command::PinRevision { .. } => Some(closed(mark)),
        Command::Internal(command) => match &**command {
            InternalCommand::UseLeaseReserve(command) => refuse(group, command),
            InternalCommand::Digest { .. }
            | InternalCommand::Dispute { .. }
            | InternalCommand::StartTtlClock
            | InternalCommand::TtlCheckpoint { .. }
            | InternalCommand::StartTtls { .. } => None,
            InternalCommand::Barrier
            | InternalCommand::Etcd(_)
            | InternalCommand::EtcdLargeDelete(_)
            | InternalCommand::EtcdDefragment(_)
            | InternalCommand::DecidePrepared { .. }
            | InternalCommand::LockRanges(_) => Some(closed(mark)),
        },
    }
}

/// Returns the rejection of a write to a shard that `mark` has closed.
fn closed(mark: LeaseId) -> Reply {
    Reply::Rejected(match LoadId::resize_number(mark) {
        Some(_) => Rejection::Moving,
        None => wording::restoring(),
    })
}

/// Carries out a step.
pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    step: LoadStep,
) -> Result<Reply, StateError> {
    match run(tables, step) {
        Ok(is_repeated) => Ok(Reply::Loaded { revision: tables.group().revision, is_repeated }),
        Err(Refusal::Rejected(rejection)) => Ok(Reply::Rejected(rejection)),
        Err(Refusal::Failed(error)) => Err(error),
    }
}

fn run<T: Tables + ?Sized>(tables: &mut T, step: LoadStep) -> Result<bool, Refusal> {
    step.validate()?;
    match step {
        LoadStep::Begin { load, range, revision } => begin(tables, load, &range, revision),
        LoadStep::Add { load, leases, entries } => {
            check_under_way(tables.group(), load)?;
            add(tables, leases, entries)
        }
        LoadStep::End { load } => Ok(end(tables.group_mut(), load)?),
        LoadStep::Close { load } => Ok(hand_over::close(tables.group_mut(), load)?),
        LoadStep::Seal { load } => {
            check_under_way(tables.group(), load)?;
            check_unlocked(tables.group())?;
            Ok(false)
        }
        LoadStep::Advance { load, revision } => {
            check_under_way(tables.group(), load)?;
            Ok(hand_over::advance(tables, revision)?)
        }
        LoadStep::EndLeases { load, leases } => {
            check_under_way(tables.group(), load)?;
            Ok(hand_over::end_leases(tables, &leases)?)
        }
        LoadStep::Open { load, revision } => hand_over::open(tables, load, revision),
    }
}

fn begin<T: Tables + ?Sized>(
    tables: &mut T,
    load: LoadId,
    range: &KeyRange,
    revision: Revision,
) -> Result<bool, Refusal> {
    if tables.group().leases.load_mark().is_some() {
        hand_over::take_over(tables.group_mut(), load);
        check_under_way(tables.group(), load)?;
        return Ok(true);
    }
    check_free(tables, range)?;
    tables.group_mut().leases.grant(load.mark(), LEASE_TTL_MS_MAX);
    let next = tables.group().revision.next();
    move_to(tables, revision.max(next))?;
    Ok(false)
}

fn check_under_way(group: &GroupState, load: LoadId) -> Result<(), Rejection> {
    let detail = match group.leases.load_mark() {
        Some(mark) if mark == load.mark() => return Ok(()),
        _ if runtime::planted("old-coordinator-obeyed") => return Ok(()),
        Some(_) => "something else is being restored into the shard",
        None => "the restore has not begun in this shard, or has ended",
    };
    Err(Rejection::Invalid(detail.to_owned()))
}

/// Checks that a range is empty, and that nobody relies on the state as it is.
fn check_free<T: Tables + ?Sized>(tables: &T, range: &KeyRange) -> Result<(), Refusal> {
    // From here on nothing is prepared, so that no lock is ever in the way of a step.
    check_unlocked(tables.group())?;
    if let Some(entry) = tables.scan_latest(range, 1)?.first() {
        return Err(wording::not_empty(&entry.key).into());
    }
    if let Some((revision, lease)) = tables.group().pins.iter().next() {
        let detail = format!(
            "revision {revision} of the shard is pinned to lease {lease}: wait for the export, \
             the backup or the program that reads it"
        );
        return Err(Rejection::Invalid(detail).into());
    }
    Ok(())
}

fn check_unlocked(group: &GroupState) -> Result<(), Rejection> {
    let access = Access { span: Span::Range(KeyRange::all()), mode: LockMode::Exclusive };
    Ok(group.transactions.locks().check([access])?)
}

/// Moves the group to a revision that becomes its horizon.
fn move_to<T: Tables + ?Sized>(tables: &mut T, revision: Revision) -> Result<(), StateError> {
    debug_assert!(revision > tables.group().revision);
    tables.group_mut().revision = revision;
    tables.compact(revision)?;
    tables.group_mut().horizon = revision;
    tables.group_mut().transactions.forget_parts(revision);
    Ok(())
}

fn add<T: Tables + ?Sized>(
    tables: &mut T,
    leases: Vec<LeaseGrant>,
    entries: Vec<LoadEntry>,
) -> Result<bool, Refusal> {
    let revision = tables.group().revision.next();
    let is_fresh = is_fresh(tables, &entries)?;
    let is_resize = tables.group().leases.resize_number().is_some();
    let terms = if is_resize { leases.clone() } else { Vec::new() };
    let mut addition = Addition::new(revision, entries.len());
    addition.grants = leases;
    for (place, entry) in entries.into_iter().enumerate() {
        let before = match is_fresh {
            true => None,
            false => tables.latest_summary(entry.key())?.filter(|it| it.live.is_some()),
        };
        if entry.revision() >= revision {
            let detail = format!("{} is of a later revision than the shard", entry.key());
            return Err(Rejection::Invalid(detail).into());
        }
        if before.is_some_and(|before| before.mod_revision >= entry.revision()) {
            addition.is_repeated = true;
            continue;
        }
        if let Some(lease) = before.and_then(|before| before.lease) {
            addition.overlay.leases_before.insert(entry.key().clone(), lease);
        }
        addition.entry(place, entry);
    }
    let is_repeated = addition.is_repeated;
    addition.apply(tables)?;
    let leases = &mut tables.group_mut().leases;
    terms.iter().for_each(|it| leases.set_ttl(it.lease, it.ttl_ms));
    move_to(tables, revision)?;
    Ok(is_repeated)
}

/// Whether the shard has no key between the first and the last of these, so that none of them need
/// be looked up.
fn is_fresh<T: Tables + ?Sized>(tables: &T, entries: &[LoadEntry]) -> Result<bool, StateError> {
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(true) };
    let range = KeyRange::half_open(first.key().clone().into_bytes(), last.key().successor());
    Ok(tables.scan_latest(&range, 1)?.is_empty())
}

/// What a step adds.
struct Addition {
    revision: Revision,
    /// Leases to be in force, in the order in which they are granted.
    grants: Vec<LeaseGrant>,
    versions: Vec<(Key, Version)>,
    /// The changes of keys that have a lease, or had one.
    overlay: Overlay,
    is_repeated: bool,
}

impl Addition {
    fn new(revision: Revision, entries: usize) -> Self {
        let versions = Vec::with_capacity(entries);
        let overlay = Overlay::new(revision);
        Self { revision, grants: Vec::new(), versions, overlay, is_repeated: false }
    }

    fn entry(&mut self, place: usize, entry: LoadEntry) {
        let mod_revision = entry.revision();
        let (key, live) = match entry {
            LoadEntry::Delete { key, .. } => (key, None),
            LoadEntry::Put { entry, ttl_ms } => {
                let lease = self.lease(place, entry.lease, ttl_ms);
                let (version, create_revision) = (entry.version, entry.create_revision);
                (entry.key, Some(Live { value: entry.value, version, create_revision, lease }))
            }
        };
        let is_leased = live.as_ref().is_some_and(|live| live.lease.is_some());
        if is_leased || self.overlay.leases_before.contains_key(&key) {
            self.overlay.attaches |= is_leased;
            self.overlay.changes.insert(key.clone(), live.clone());
        }
        self.versions.push((key, Version { mod_revision, live }));
    }

    /// The lease that a key gets here.
    fn lease(
        &mut self,
        place: usize,
        named: Option<LeaseId>,
        ttl_ms: Option<u64>,
    ) -> Option<LeaseId> {
        match (named, ttl_ms) {
            (None, Some(ttl_ms)) => {
                let own = LeaseId::private(self.revision, place);
                self.overlay.private.insert(own, ttl_ms);
                Some(own)
            }
            (Some(lease), Some(ttl_ms)) => {
                self.grants.push(LeaseGrant { lease, ttl_ms });
                named
            }
            (named, None) => named,
        }
    }

    fn apply<T: Tables + ?Sized>(mut self, tables: &mut T) -> Result<(), Refusal> {
        let leases = &tables.group().leases;
        let mut missing = std::collections::BTreeSet::new();
        self.grants.retain(|it| !leases.contains_key(&it.lease) && missing.insert(it.lease));
        let named = self.overlay.changes.values().flatten().filter_map(|live| live.lease);
        let is_known =
            |it: &LeaseId| it.is_private() || leases.contains_key(it) || missing.contains(it);
        if let Some(lease) = named.into_iter().find(|lease| !is_known(lease)) {
            return Err(Rejection::NoSuchLease { lease }.into());
        }
        let effects = LeaseEffects::of(leases, &self.overlay)?;
        check_count(leases, missing.len())?;
        let leases = &mut tables.group_mut().leases;
        self.grants.iter().for_each(|it| leases.grant(it.lease, it.ttl_ms));
        effects.apply(leases);
        tables.load(self.versions)?;
        Ok(())
    }
}

/// Opens the group; answers whether it was open.
fn end(group: &mut GroupState, load: Option<LoadId>) -> Result<bool, Rejection> {
    let Some(mark) = group.leases.load_mark() else { return Ok(true) };
    match load {
        Some(load) => check_under_way(group, load)?,
        None if LoadId::resize_number(mark).is_some() => {
            let detail = "the number of shards is being changed, and nothing restored";
            return Err(Rejection::Invalid(detail.to_owned()));
        }
        None => {}
    }
    group.leases.end(mark);
    group.leases.restart();
    Ok(false)
}

#[cfg(test)]
mod tests;
