//! The number of shards that a store should have: advice for operators, and automatic growth.

use std::fmt;

use aspen_core::request::growth::GrowthPolicy;
use aspen_core::{GroupLoad, SHARD_COUNT_MAX, ShardId, ShardMap};

use crate::ShardCount;

const GIB: u64 = 1 << 30;

/// A larger shard takes minutes to move or rebuild: a replica is copied as a whole.
const LARGE_BYTES: u64 = 16 * GIB;

/// A shard with more writes keeps a core busy on each of its nodes.
const BUSY_WRITES_PER_S: u64 = 5_000;

/// Partitions are spread evenly, so a shard with so many times the average of the others owes that
/// to few of them.
const SKEW: u64 = 3;

/// The sizes of smaller shards say little about how a store will spread.
const DOMINANT_BYTES_MIN: u64 = 16 << 20;

/// What more shards would bring. Its text is a sentence for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowthAdvice {
    shard: ShardId,
    measure: Measure,
    amount: u64,
    /// The number to resize to, and the amount of each shard then.
    resized: Option<(u16, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Size,
    Writes,
}

impl GrowthAdvice {
    /// The advice for a cluster of so many nodes; `None` when its shards suit it, or when the load
    /// of one is missing.
    pub fn of(map: &ShardMap, loads: &[GroupLoad], nodes: usize) -> Option<Self> {
        let load_of = |group| loads.iter().find(|load| load.group == group);
        let loads: Vec<&GroupLoad> =
            map.shards.iter().map(|it| load_of(it.group)).collect::<Option<_>>()?;
        let sizes: Vec<u64> = loads.iter().map(|load| load.state_bytes).collect();
        let writes: Vec<u64> = loads.iter().map(|load| load.writes_per_s).collect();
        let for_size = total(&sizes).div_ceil(LARGE_BYTES / 2);
        // While every node applies every write, more shards only cost.
        let has_spare_nodes = map.shards.iter().all(|shard| shard.replicas.len() < nodes);
        Self::by(Measure::Size, &sizes, LARGE_BYTES, for_size).or_else(|| {
            Self::by(Measure::Writes, &writes, BUSY_WRITES_PER_S, nodes as u64)
                .filter(|_| has_spare_nodes)
        })
    }

    /// The number of shards to resize to; `None` when that would not help.
    pub fn shards(&self) -> Option<u16> {
        self.resized.map(|(shards, _)| shards)
    }

    fn by(measure: Measure, amounts: &[u64], limit: u64, wanted: u64) -> Option<Self> {
        let (shard, amount) = (0..).zip(amounts.iter().copied()).max_by_key(|it| it.1)?;
        let (count, total) = (amounts.len() as u64, total(amounts));
        let is_skewed = is_skewed(amount, amounts);
        let wanted = wanted.clamp(1, SHARD_COUNT_MAX.into());
        let resized = (!is_skewed).then_some((wanted as u16, total / wanted));
        let advice = Self { shard: ShardId::new(shard), measure, amount, resized };
        (amount > limit && (is_skewed || wanted > count)).then_some(advice)
    }
}

/// Returns the number of shards to which automatic growth should resize, and why.
///
/// It at least doubles them, so that all copies together stay below twice the final data, and gives
/// every node as many. Writes are no reason: a busy store is where a copy cannot catch up.
pub fn needed_shards(
    policy: &GrowthPolicy,
    sizes: &[u64],
    nodes: usize,
) -> Option<(ShardCount, String)> {
    let (count, nodes, limit) = (sizes.len() as u64, nodes.max(1) as u64, policy.shard_bytes_max);
    let for_size = total(sizes).div_ceil((limit / 2).max(1)).max(2 * count);
    let for_nodes = if nodes > count && dominant_shard(sizes).is_none() { 2 * nodes } else { 0 };
    let (wanted, reason) = match GrowthAdvice::by(Measure::Size, sizes, limit, for_size) {
        Some(GrowthAdvice { shard, amount, resized: Some((shards, _)), .. }) => {
            let (mib, limit) = (amount.div_ceil(1 << 20), limit >> 20);
            let reason = format!("shard {shard} has {mib} MiB, above the limit of {limit} MiB");
            (u64::from(shards).next_multiple_of(nodes).max(for_nodes), reason)
        }
        _ => (for_nodes, format!("there are more nodes ({nodes}) than shards ({count})")),
    };
    let wanted = u16::try_from(wanted).unwrap_or(u16::MAX).min(policy.shards_max);
    let wanted = ShardCount::new(wanted).ok().filter(|_| count > 0 && u64::from(wanted) > count)?;
    Some((wanted, reason))
}

/// Returns the shard that holds most of a store, and far more than its share. A large partition is
/// the cause, so more shards would not help.
pub fn dominant_shard(sizes: &[u64]) -> Option<ShardId> {
    let (shard, size) = (0..).zip(sizes.iter().copied()).max_by_key(|(_, size)| *size)?;
    (size >= DOMINANT_BYTES_MIN && size > total(sizes) / 2 && is_skewed(size, sizes))
        .then(|| ShardId::new(shard))
}

fn is_skewed(largest: u64, amounts: &[u64]) -> bool {
    let mean_of_others = (total(amounts) - largest).checked_div(amounts.len() as u64 - 1);
    mean_of_others.is_some_and(|mean| largest / SKEW > mean)
}

fn total(amounts: &[u64]) -> u64 {
    amounts.iter().fold(0, |sum, amount| sum.saturating_add(*amount))
}

impl fmt::Display for GrowthAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, name, gain) = match self.measure {
            Measure::Size => (GIB, "GiB", "so that replicas are moved and rebuilt sooner"),
            Measure::Writes => (1, "writes a second", "spread over all nodes"),
        };
        write!(f, "shard {} has {} {name}", self.shard, self.amount / unit)?;
        match self.resized.map(|(shards, each)| (shards, each / unit)) {
            Some((shards, each)) => {
                write!(f, "; after `aspen shard resize {shards}` each has about {each}, {gain}")
            }
            None => f.write_str(
                ", far more than the others; more shards would not help, since a partition is \
                 never split: spread its keys over more partitions",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::{GroupId, NodeId, ShardStatus};

    use super::*;

    /// Each shard as its GiB and its writes a second.
    fn advice(nodes: usize, shards: &[(u64, u64)]) -> Option<GrowthAdvice> {
        let both = (0..).map(ShardId::new).zip(shards).map(|(shard, &(gib, writes_per_s))| {
            let (group, replicas) = (GroupId::shard(shard), [1, 2, 3].map(NodeId::new).into());
            let load = GroupLoad { group, state_bytes: gib * GIB, writes_per_s };
            (ShardStatus { shard, group, replicas, is_active: true }, load)
        });
        let (shards, loads): (_, Vec<_>) = both.unzip();
        GrowthAdvice::of(&ShardMap { epoch: 1, shards }, &loads, nodes)
    }

    #[test]
    fn automatic_growth_follows_sizes_and_nodes_up_to_its_limit() {
        let needed = |nodes, gib: &[u64]| {
            let sizes: Vec<u64> = gib.iter().map(|gib| gib * GIB).collect();
            needed_shards(&GrowthPolicy::up_to(20), &sizes, nodes).map(|(count, _)| count.get())
        };
        assert_eq!(needed(3, &[16; 3]), None);
        assert_eq!(needed(3, &[17; 3]), Some(9));
        assert_eq!(needed(3, &[17, 9, 9]), Some(6));
        assert_eq!(needed(3, &[40, 1, 1]), None, "one partition cannot be split");
        assert_eq!(needed(6, &[1; 3]), Some(12));
        assert_eq!(needed(6, &[1, 8, 1]), None, "nor spread over more nodes");
        assert_eq!(needed(6, &[8]), Some(12));
        assert_eq!(dominant_shard(&[1 << 20, 0, 0]), None, "a nearly empty store still grows");
        assert_eq!(needed(30, &[1; 3]), Some(20));
        assert_eq!(needed(30, &[99; 20]), None);
    }

    #[test]
    fn large_shards_are_to_be_split() {
        assert_eq!(advice(3, &[(16, 0)]), None);
        let text = advice(3, &[(30, 0), (34, 0)]).unwrap().to_string();
        let expected = "shard 1 has 34 GiB; after `aspen shard resize 8` each has about 8,";
        assert!(text.starts_with(expected), "{text}");
        assert_eq!(advice(3, &[(100, 0); 256]), None);
    }

    #[test]
    fn busy_shards_are_to_be_split_when_other_nodes_can_help() {
        assert_eq!(advice(3, &[(1, 9_000)]), None);
        assert_eq!(advice(6, &[(1, 9_000)]).unwrap().shards(), Some(6));
        assert_eq!(advice(6, &[(1, 9_000); 6]), None);
    }

    #[test]
    fn no_resize_is_proposed_for_one_large_or_busy_partition() {
        assert_eq!(advice(3, &[(1, 0), (40, 0), (1, 0)]).unwrap().shards(), None);
        assert_eq!(advice(6, &[(1, 9_000), (1, 100)]).unwrap().shards(), None);
    }
}
