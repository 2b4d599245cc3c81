//! Lists that a count can read.
//!
//! A flag is a list that gets at most one element, its own number. Setting the nth flag of a group
//! writes 2^n keys, so the bits of the group's count tell exactly which writes the count saw.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::{Key, KeyRange, Projection, ScanRequest};

use super::Failure;
use crate::workload::Context;
use crate::workload::key_space::KeySpace;

const GROUP_FLAGS: u64 = 4;

/// Hands out flags, and maps them to keys.
pub(super) struct Flags {
    prefix: String,
    taken: AtomicU64,
}

impl Flags {
    pub(super) fn new(before: &str) -> Self {
        Self { prefix: format!("{before}sharded_lists_flags-"), taken: AtomicU64::new(0) }
    }

    /// Returns a flag that no other writer sets.
    pub(super) fn take(&self) -> u64 {
        self.taken.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the group of the flag that was taken last.
    pub(super) fn group(&self) -> u64 {
        self.taken.load(Ordering::Relaxed).saturating_sub(1) / GROUP_FLAGS
    }

    /// Returns the keys to write in order to set a flag.
    pub(super) fn keys(&self, flag: u64) -> Vec<Key> {
        let (group, bit) = (flag / GROUP_FLAGS, flag % GROUP_FLAGS);
        let space = KeySpace::new(format!("{}{bit}", self.group_prefix(group)));
        (0..1_u64 << bit).map(|copy| space.key(copy)).collect()
    }

    fn group_prefix(&self, group: u64) -> String {
        format!("{}{group:06}{}", self.prefix, if is_spread(group) { '-' } else { '\0' })
    }

    /// Counts a group's keys, and returns the name and the elements of each of its flags.
    pub(super) async fn read(
        &self,
        context: &Context,
        group: u64,
    ) -> Result<Vec<(String, Vec<u64>)>, Failure> {
        let range = KeyRange::prefix(self.group_prefix(group).into_bytes());
        let request = ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range) };
        let count = context.store.scan(request).await?.count;
        if count >> GROUP_FLAGS != 0 {
            return Err(Failure::unexpected(format!("{count} keys in group {group}")));
        }
        let list = |bit: u64| {
            let flag = group * GROUP_FLAGS + bit;
            (name(flag), if count & (1 << bit) == 0 { Vec::new() } else { vec![flag] })
        };
        Ok((0..GROUP_FLAGS).map(list).collect())
    }
}

/// Returns whether each flag of the group has its own partition. Otherwise they share one.
pub(super) fn is_spread(group: u64) -> bool {
    group % 2 == 1
}

/// Returns a flag's name in the history.
pub(super) fn name(flag: u64) -> String {
    format!("flag-{flag}")
}
