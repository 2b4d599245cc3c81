//! The share of a node's memory and threads that each state machine gets.

use aspen_core::GroupId;
use aspen_storage::state::{HEAD_BYTES_MIN, StateOptions};

/// How many bytes of recent changes the meta group holds in memory: it is small and changes rarely.
const META_HEAD_BYTES: usize = 1024 * 1024;

/// How many shards get the full memory, readers and flushes each; more shards share as much as
/// these have.
const FULL_SHARDS: usize = 4;

pub(crate) fn state_options(group: GroupId, head_bytes_max: usize, shards: usize) -> StateOptions {
    let default = StateOptions::default();
    if group == GroupId::META {
        let head_bytes_max = head_bytes_max.min(META_HEAD_BYTES);
        return StateOptions {
            head_bytes_max,
            readers: 1,
            warm_bytes_max: META_HEAD_BYTES,
            summary_bytes_max: META_HEAD_BYTES / 4,
            writer_cache_bytes: META_HEAD_BYTES,
            reader_cache_bytes: META_HEAD_BYTES / 4,
            ..default
        };
    }
    // The etcd keyspace gets no smaller when the shards get more.
    let shards = if group == GroupId::ETCD { 1 } else { shards };
    let share = |whole: usize| whole.saturating_mul(FULL_SHARDS) / shards.max(FULL_SHARDS);
    StateOptions {
        head_bytes_max: share(head_bytes_max).max(HEAD_BYTES_MIN.min(head_bytes_max)),
        readers: share(default.readers).max(1),
        warm_bytes_max: share(default.warm_bytes_max),
        summary_bytes_max: share(default.summary_bytes_max),
        writer_cache_bytes: share(default.writer_cache_bytes),
        reader_cache_bytes: share(default.reader_cache_bytes),
        // A flush costs its syncs, however little it writes.
        flush_interval_ms: default.flush_interval_ms * shards.max(FULL_SHARDS) as u64
            / FULL_SHARDS as u64,
        ..default
    }
}

/// Counts the shards of a group's generation: the others are gone after a resize.
pub(crate) fn sibling_count<'a>(
    group: GroupId,
    held: impl IntoIterator<Item = &'a GroupId>,
) -> usize {
    let shards = held.into_iter().filter(|other| ![GroupId::META, GroupId::ETCD].contains(other));
    shards.filter(|other| other.generation() == group.generation()).count()
}

#[cfg(test)]
mod tests {
    use aspen_core::ShardId;

    use super::*;

    #[test]
    fn many_shards_share_the_memory_and_readers_of_a_few() {
        let shard = GroupId::shard(ShardId::new(9));
        let (head, readers) = (16 << 20, StateOptions::default().readers);
        for shards in [1, 4] {
            let options = state_options(shard, head, shards);
            assert_eq!((options.head_bytes_max, options.readers), (head, readers));
        }
        let (many, few) = (state_options(shard, head, 64), StateOptions::default());
        assert_eq!((many.head_bytes_max, many.readers), (1 << 20, 1));
        assert_eq!(state_options(GroupId::ETCD, head, 64).warm_bytes_max, few.warm_bytes_max);
        assert_eq!(many.warm_bytes_max, few.warm_bytes_max / 16);
        assert_eq!(many.summary_bytes_max, few.summary_bytes_max / 16);
    }
}
