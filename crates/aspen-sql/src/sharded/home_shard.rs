//! The snapshot of a statement whose tables have all their rows in one of several shards.
//!
//! A snapshot of all shards has to block writes if the store is busy. Such a statement needs only a
//! state of that shard, if the metadata of its tables is unchanged since an earlier run.

use std::collections::BTreeSet;

use aspen_core::access::KeySet;
use aspen_core::request::sql::{SqlPaging, SqlStatement};
use aspen_core::{Consistency, ConsistentCut, KeyRange, ShardId};

use super::kept::KeptConnection;
use super::{QueriedShards, ShardedSql};

impl ShardedSql {
    /// Returns a state of the home shard, and a connection whose tables are valid in it.
    pub(super) async fn snapshot_of_home(
        &self,
        shards: &dyn QueriedShards,
        statement: &SqlStatement,
    ) -> Option<(ConsistentCut, KeptConnection)> {
        let SqlStatement { request, paging, position, group, namespace, .. } = statement;
        let all = shards.owners(&KeyRange::all());
        let applies = (*paging, position, group) == (SqlPaging::Off, &None, &None)
            && request.consistency == Consistency::Linearizable
            && all.len() > 1;
        let fits = |kept: &KeptConnection| {
            kept.origin.place == (namespace.clone(), None) && kept.origin.revisions.keys().eq(&all)
        };
        let kept = applies.then(|| self.kept.take(&request.query, fits))??;
        // The snapshot of all shards reports the errors that matter.
        if let Some((home, metadata)) = home_of(shards, &kept)
            && let Ok(Some(revisions)) =
                shards.snapshot_if_unchanged(home, &metadata, &kept.origin.revisions).await
        {
            return Some((ConsistentCut::assume_all_keys(revisions), kept));
        }
        self.kept.insert(kept);
        None
    }
}

/// Returns the only shard with rows of a connection's tables, and the keys of their metadata.
fn home_of(shards: &dyn QueriedShards, kept: &KeptConnection) -> Option<(ShardId, KeySet)> {
    let (mut homes, mut metadata) = (BTreeSet::new(), Vec::new());
    for table in &kept.tables {
        let [rows, read] = table.ranges()?;
        homes.extend(rows.iter().flat_map(|range| shards.owners(range)));
        metadata.extend(read);
    }
    let home = homes.pop_first().filter(|_| homes.is_empty())?;
    Some((home, metadata.into_iter().collect()))
}
