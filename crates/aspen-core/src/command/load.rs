//! Loads: keys put into a shard exactly as they were elsewhere, with their versions and revisions.
//!
//! * A load **closes** the shard to everybody else: until it ends, other writes are refused and no
//!   lease ends. Reads go on, and see the keys as they come.
//! * Each step **moves the horizon** to its own revision. What was read or watched before it is
//!   compacted, so that nobody can mistake a key that was put in place for one that was there.
//! * Steps can be **repeated**: of two versions of a key the one with the higher revision stays.
//! * The mark of a load is a lease whose id no other has, so that logs, snapshots and databases
//!   hold it as they hold every lease.
//!
//! Where the number of shards changes, the new ones are loaded while the old ones go on, until
//! these are closed too and hand over their last changes (`docs/protocol/resize.md`). Each such
//! load has a number, and takes a shard over from those with lower ones.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::expiry::KeyTtl;
use crate::{
    InvalidRequest, Key, KeyRange, KeyValue, LeaseGrant, LeaseId, Revision, TRANSACTION_BYTES_MAX,
    validate_ttl,
};

/// The maximum number of keys in one step of a load. Every replica applies a step without
/// interruption, and its readers wait meanwhile.
pub const LOAD_ENTRIES_MAX: usize = 10_000;

/// The maximum number of leases in one step of a load, not counting the leases of its keys.
pub const LOAD_LEASES_MAX: usize = 10_000;

/// The highest revision that a load may begin at. It leaves room for more writes than any shard
/// will see: the ids of private leases hold revisions below 2^48.
pub const LOAD_REVISION_MAX: Revision = Revision::new(1 << 47);

bounded_by!(entries_bound, LOAD_ENTRIES_MAX);
bounded_by!(leases_bound, LOAD_LEASES_MAX);

/// The bits of a lease's id that only the mark of a load has. Private leases of revisions below
/// 2^48 have the first alone.
const MARK_BITS: u64 = 0b11 << 62;

/// The bit that the loads of a resize have beside them.
const RESIZE_BIT: u64 = 1 << 61;

/// Identifies a load across all of its steps and attempts. Derive it from the data being loaded, so
/// that an interrupted load can be resumed only with the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LoadId(u64);

impl LoadId {
    /// Creates an id from a number. Only 61 of its bits are used.
    pub const fn new(raw: u64) -> Self {
        Self(raw & !MARK_BITS & !RESIZE_BIT)
    }

    /// Returns the id of the load that a resize uses to fill the new shards and close the old ones.
    /// A load with a higher number supersedes one with a lower number.
    pub const fn of_resize(number: u64) -> Self {
        Self(RESIZE_BIT | (number & !MARK_BITS))
    }

    /// Returns the number of the resize's load that this lease marks, if it marks one.
    pub const fn resize_number(mark: LeaseId) -> Option<u64> {
        match mark.get() & (MARK_BITS | RESIZE_BIT) == MARK_BITS | RESIZE_BIT {
            true => Some(mark.get() & !MARK_BITS & !RESIZE_BIT),
            false => None,
        }
    }

    /// Returns whether this load may take over a shard that carries `mark`.
    pub const fn supersedes(self, mark: LeaseId) -> bool {
        match (Self::resize_number(self.mark()), Self::resize_number(mark)) {
            (Some(own), Some(other)) => own > other,
            _ => false,
        }
    }

    /// The lease that marks a shard as closed by this load.
    pub const fn mark(self) -> LeaseId {
        LeaseId::new(MARK_BITS | self.0)
    }

    /// Whether a lease is the mark of a load.
    pub const fn is_mark(lease: LeaseId) -> bool {
        lease.get() & MARK_BITS == MARK_BITS
    }
}

/// An entry of a load: the state of a key, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoadEntry {
    /// It had this state.
    Put {
        /// The state. Its lease is never a private one.
        entry: KeyValue,
        /// The TTL of its lease, in milliseconds. The lease is granted if it does not exist. If
        /// `entry` has no lease, this is the key's own TTL, as an encoded [`KeyTtl`].
        ttl_ms: Option<u64>,
    },
    /// It was deleted.
    Delete {
        /// The key.
        key: Key,
        /// The revision of the deletion.
        revision: Revision,
    },
}

impl LoadEntry {
    /// Returns the entry that loads a key elsewhere. `ttl_ms_of` gives the TTL of its lease.
    pub fn of_key(mut entry: KeyValue, ttl_ms_of: impl FnOnce(LeaseId) -> u64) -> Self {
        let ttl_ms = entry.lease.map(ttl_ms_of);
        entry.lease = entry.lease.filter(|lease| !lease.is_private());
        Self::Put { entry, ttl_ms }
    }

    /// The key.
    pub fn key(&self) -> &Key {
        match self {
            Self::Put { entry, .. } => &entry.key,
            Self::Delete { key, .. } => key,
        }
    }

    /// Returns whether it is a key with a TTL of its own.
    pub fn has_own_ttl(&self) -> bool {
        matches!(self, Self::Put { entry, ttl_ms: Some(_) } if entry.lease.is_none())
    }

    /// The revision of its last change.
    pub fn revision(&self) -> Revision {
        match self {
            Self::Put { entry, .. } => entry.mod_revision,
            Self::Delete { revision, .. } => *revision,
        }
    }

    /// The bytes of key and value.
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Put { entry, .. } => entry.len_bytes(),
            Self::Delete { key, .. } => key.as_bytes().len(),
        }
    }

    fn validate(&self) -> Result<(), InvalidRequest> {
        let Self::Put { entry, ttl_ms } = self else { return Ok(()) };
        if entry.lease.is_some() || !ttl_ms.is_some_and(KeyTtl::is_tagged) {
            ttl_ms.map_or(Ok(()), validate_ttl)?;
        }
        entry.lease.map_or(Ok(()), validate_lease)?;
        let (created, changed) = (entry.create_revision, entry.mod_revision);
        match entry.version > 0 && created > Revision::ZERO && created <= changed {
            true => Ok(()),
            false => Err(InvalidRequest::new(format!(
                "{}: version {}, created at revision {created} and changed at {changed}: no key \
                 was ever so",
                entry.key, entry.version
            ))),
        }
    }
}

fn validate_lease(lease: LeaseId) -> Result<(), InvalidRequest> {
    match lease {
        LeaseId::UNCHOSEN => Err(InvalidRequest::new("no lease has the id 0")),
        lease => lease.validate(),
    }
}

/// One step of a load, proposed to a shard's group. Every node in the cluster must run a version
/// that supports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoadStep {
    /// Closes the shard to all other writers. Rejected if the shard holds a key in the range, a
    /// pin, or a transaction's lock. Has no effect if the same load has already begun.
    Begin {
        /// The load.
        load: LoadId,
        /// The range that contains all keys to be loaded.
        range: KeyRange,
        /// The shard's next revision, unless it has already reached it. It must be at most
        /// [`LOAD_REVISION_MAX`], and above the revisions of all keys to be loaded.
        revision: Revision,
    },
    /// Stores keys.
    Add {
        /// The load.
        load: LoadId,
        /// The leases that must exist, with or without keys. A resize sets those that already exist
        /// to these TTLs.
        #[serde(with = "leases_bound")]
        leases: Vec<LeaseGrant>,
        /// The keys in ascending order, each once; at most [`LOAD_ENTRIES_MAX`], and
        /// [`TRANSACTION_BYTES_MAX`] bytes of keys and values.
        #[serde(with = "entries_bound")]
        entries: Vec<LoadEntry>,
    },
    /// Reopens the shard and resets leases to their full TTL, except keys' own running TTLs.
    End {
        /// The load. `None` abandons any load except that of a resize; the keys that it has already
        /// stored remain.
        load: Option<LoadId>,
    },
    /// Closes a shard whose keys are being handed over, regardless of its contents. Writes and
    /// reads of the latest state are rejected. Transactions that are already prepared there may
    /// finish.
    Close {
        /// The load that takes the keys to other shards.
        load: LoadId,
    },
    /// Returns the last revision of a closed shard. Rejected while a transaction is prepared there.
    Seal {
        /// The load that has closed it.
        load: LoadId,
    },
    /// Advances the shard to a revision, unless it has already reached it, so that newer keys can
    /// be loaded.
    Advance {
        /// The load.
        load: LoadId,
        /// The revision, at most [`LOAD_REVISION_MAX`].
        revision: Revision,
    },
    /// Ends leases that have ended at the source. Leases that have a key in this shard remain.
    EndLeases {
        /// The load.
        load: LoadId,
        /// The leases, at most [`LOAD_LEASES_MAX`].
        #[serde(with = "leases_bound")]
        leases: Vec<LeaseId>,
    },
    /// Reopens the shard like [`LoadStep::End`], and continues its revisions from the given one.
    Open {
        /// The load.
        load: LoadId,
        /// The revision, at most [`LOAD_REVISION_MAX`], unless the shard has gone beyond it.
        revision: Revision,
    },
}

impl LoadStep {
    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit, or the key that cannot be loaded.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Self::Begin { revision, .. }
            | Self::Advance { revision, .. }
            | Self::Open { revision, .. }
                if *revision > LOAD_REVISION_MAX =>
            {
                Err(InvalidRequest::new(format!(
                    "revision {revision} is above the limit of {LOAD_REVISION_MAX} \
                     (LOAD_REVISION_MAX)"
                )))
            }
            Self::EndLeases { leases, .. } => {
                InvalidRequest::check_limit("LOAD_LEASES_MAX", LOAD_LEASES_MAX, leases.len())
            }
            Self::Begin { .. }
            | Self::End { .. }
            | Self::Close { .. }
            | Self::Seal { .. }
            | Self::Advance { .. }
            | Self::Open { .. } => Ok(()),
            Self::Add { leases, entries, .. } => {
                validate_leases(leases)?;
                validate_entries(entries)
            }
        }
    }

    /// The bytes of keys and values that it carries.
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Add { entries, .. } => entries.iter().map(LoadEntry::len_bytes).sum(),
            Self::Begin { range, .. } => range.len_bytes(),
            _ => 0,
        }
    }

    /// How many keys and leases it carries.
    pub fn len(&self) -> usize {
        match self {
            Self::Add { leases, entries, .. } => leases.len() + entries.len(),
            Self::EndLeases { leases, .. } => leases.len(),
            _ => 0,
        }
    }

    /// Whether it carries no key and no lease.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

fn validate_leases(leases: &[LeaseGrant]) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("LOAD_LEASES_MAX", LOAD_LEASES_MAX, leases.len())?;
    leases.iter().try_for_each(|grant| {
        validate_lease(grant.lease)?;
        validate_ttl(grant.ttl_ms)
    })
}

fn validate_entries(entries: &[LoadEntry]) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("LOAD_ENTRIES_MAX", LOAD_ENTRIES_MAX, entries.len())?;
    let bytes: usize = entries.iter().map(LoadEntry::len_bytes).sum();
    InvalidRequest::check_limit("TRANSACTION_BYTES_MAX", TRANSACTION_BYTES_MAX, bytes)?;
    if !entries.is_sorted_by(|a, b| a.key() < b.key()) {
        return Err(InvalidRequest::new("the keys of a load are not in ascending order"));
    }
    entries.iter().try_for_each(LoadEntry::validate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    fn put(key: &str, version: u64, created: u64, changed: u64) -> LoadEntry {
        let entry = KeyValue {
            key: Key::try_from(key).unwrap(),
            value: Value::default(),
            version,
            create_revision: Revision::new(created),
            mod_revision: Revision::new(changed),
            lease: None,
        };
        LoadEntry::Put { entry, ttl_ms: None }
    }

    fn add(entries: Vec<LoadEntry>) -> LoadStep {
        LoadStep::Add { load: LoadId::new(1), leases: Vec::new(), entries }
    }

    #[test]
    fn no_other_lease_has_the_id_of_a_mark() {
        for raw in [0, 7, u64::MAX] {
            assert!(LoadId::is_mark(LoadId::new(raw).mark()));
            assert!(!LoadId::is_mark(LeaseId::drawn(raw)));
        }
        assert!(!LoadId::is_mark(LeaseId::private(Revision::new((1 << 48) - 1), 10_000)));
        assert!(LOAD_REVISION_MAX.get() < 1 << 48);
    }

    #[test]
    fn only_a_later_resize_takes_over() {
        let (first, second) = (LoadId::of_resize(1), LoadId::of_resize(2));
        assert!(second.supersedes(first.mark()) && !first.supersedes(second.mark()));
        assert!(!second.supersedes(second.mark()));
        let restore = LoadId::new(u64::MAX);
        assert!(!restore.supersedes(first.mark()) && !second.supersedes(restore.mark()));
        assert_eq!(LoadId::resize_number(second.mark()), Some(2));
        assert_eq!(LoadId::resize_number(restore.mark()), None);
        assert!(LoadId::is_mark(second.mark()));
    }

    #[test]
    fn what_no_key_can_be_is_refused() {
        add(vec![put("a", 1, 5, 5), put("b", 3, 2, 9)]).validate().unwrap();
        for (entries, what) in [
            (vec![put("b", 1, 5, 5), put("a", 1, 5, 5)], "ascending"),
            (vec![put("a", 1, 5, 5), put("a", 1, 5, 5)], "ascending"),
            (vec![put("a", 0, 5, 5)], "version 0"),
            (vec![put("a", 1, 6, 5)], "no key was ever so"),
        ] {
            let error = add(entries).validate().unwrap_err().to_string();
            assert!(error.contains(what), "{error}");
        }
        let revision = LOAD_REVISION_MAX.next();
        let begin = LoadStep::Begin { load: LoadId::new(1), range: KeyRange::all(), revision };
        assert!(begin.validate().unwrap_err().to_string().contains("LOAD_REVISION_MAX"));
    }
}
