//! The revisions of a snapshot, together with the keys for which they are a state.

use std::collections::BTreeMap;

use crate::access::KeySet;
use crate::{
    Consistency, InvalidRequest, KeyRange, Revision, ScanRequest, ShardId, Shards, WriteError,
};

/// A revision of each of some shards, and the keys for which those revisions are one state.
///
/// A shard applies its part of a cross-shard transaction after the commit. At these revisions, any
/// other key may therefore lack an acknowledged write, even if its shard is among them. A cut hands
/// out a revision only for a range that it covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsistentCut {
    keys: KeySet,
    revisions: BTreeMap<ShardId, Revision>,
}

impl ConsistentCut {
    /// Takes a [`Shards::snapshot`].
    ///
    /// # Errors
    /// See [`Shards::snapshot`].
    pub async fn of_range(shards: &dyn Shards, range: &KeyRange) -> Result<Self, WriteError> {
        Ok(Self::assume(range.clone().into(), shards.snapshot(range).await?))
    }

    /// Takes a [`Shards::snapshot_of_keys`].
    ///
    /// # Errors
    /// See [`Shards::snapshot`].
    pub async fn of_keys(
        shards: &dyn Shards,
        keys: KeySet,
        optional: &[ShardId],
    ) -> Result<Self, WriteError> {
        let revisions = shards.snapshot_of_keys(&keys, optional).await?;
        Ok(Self::assume(keys, revisions))
    }

    /// Rebuilds a cut from revisions that were taken for `keys`, such as those in a cursor.
    pub fn assume(keys: KeySet, revisions: BTreeMap<ShardId, Revision>) -> Self {
        Self { keys, revisions }
    }

    /// Like [`ConsistentCut::assume`], for all keys of these shards.
    pub fn assume_all_keys(revisions: BTreeMap<ShardId, Revision>) -> Self {
        Self::assume(KeyRange::all().into(), revisions)
    }

    /// Returns whether the cut is a state of `range`, as far as the range is in its shards.
    pub fn covers(&self, range: &KeyRange) -> bool {
        range.is_empty() || self.keys.covers(range)
    }

    /// Returns the revision at which to read `range` in one of its shards.
    ///
    /// # Errors
    /// If the cut does not cover the range or the shard.
    pub fn revision(&self, shard: ShardId, range: &KeyRange) -> Result<Revision, InvalidRequest> {
        if !self.covers(range) {
            let what =
                if range.single_key().is_some() { "the key" } else { "the whole range from" };
            return Err(InvalidRequest::new(format!(
                "the snapshot's range does not include {what} \"{}\"; take a snapshot of all keys \
                 that you read",
                range.start.escape_ascii()
            )));
        }
        self.revisions.get(&shard).copied().ok_or_else(|| {
            InvalidRequest::new(format!("the snapshot's range does not include shard {shard}"))
        })
    }

    /// Makes a scan of one shard read this cut.
    ///
    /// # Errors
    /// See [`ConsistentCut::revision`].
    pub fn scan(&self, shard: ShardId, scan: ScanRequest) -> Result<ScanRequest, InvalidRequest> {
        let consistency = Consistency::AtRevision(self.revision(shard, &scan.range)?);
        Ok(ScanRequest { consistency, ..scan })
    }

    /// Returns the revisions without their keys: for a position, or for reads that are validated
    /// afterwards.
    pub fn unchecked_revisions(&self) -> &BTreeMap<ShardId, Revision> {
        &self.revisions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_given_only_for_covered_keys_and_shards() {
        let (shard, revision, range) = (ShardId::new(1), Revision::new(7), KeyRange::prefix("a"));
        let cut = ConsistentCut::assume(range.clone().into(), [(shard, revision)].into());
        assert_eq!(cut.revision(shard, &KeyRange::prefix("ab")), Ok(revision));
        assert_eq!(cut.revision(shard, &KeyRange::half_open("z", "z")), Ok(revision));
        for (shard, range, named) in [
            (ShardId::new(0), range, "shard 0"),
            (shard, KeyRange::prefix("b"), "\"b\""),
            (shard, KeyRange::from_key("a"), "\"a\""),
        ] {
            let error = cut.scan(shard, ScanRequest::new(range)).unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
