//! Sizes of the requests that a scan sends to each of several shards.

use aspen_core::ScanRequest;

/// How many bytes a shard is asked for at least. Fewer would cost more requests; more is held in
/// memory for every shard of the range.
const SHARE_BYTES_MIN: usize = 64 * 1024;

/// The part of a page that a shard is asked for at once.
///
/// Hashing spreads a range evenly unless few partitions fill it, so a shard's part of a page is
/// asked for, with a margin of three standard deviations, and twice as much each time that it was
/// not enough: even when one shard has it all, a page takes a logarithmic number of requests.
#[derive(Clone, Copy)]
pub(super) struct PageShare {
    pub(super) limit: u32,
    pub(super) bytes_max: usize,
}

impl PageShare {
    /// The first share of each of so many shards.
    pub(super) fn of(request: &ScanRequest, shards: u16) -> Self {
        let part = request.limit.div_ceil(u32::from(shards.max(1)));
        let limit = part + 3 * part.isqrt() + 2;
        // The same margin for a part of 36 entries. Their size is not known yet.
        let part_bytes = request.bytes_max / usize::from(shards.max(1));
        let bytes_max = (part_bytes + part_bytes / 2).max(SHARE_BYTES_MIN);
        Self { limit, bytes_max }.within(request)
    }

    pub(super) fn doubled(self, request: &ScanRequest) -> Self {
        Self { limit: 2 * self.limit, bytes_max: 2 * self.bytes_max }.within(request)
    }

    fn within(self, request: &ScanRequest) -> Self {
        let (limit, bytes_max) = (request.limit, request.bytes_max);
        Self { limit: self.limit.min(limit), bytes_max: self.bytes_max.min(bytes_max) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::KeyRange;

    use super::*;
    use crate::{Router, ShardCount};

    #[test]
    fn few_pages_need_a_second_round() {
        const PAGES: u32 = 100;
        for (shards, limit) in [(4, 100), (16, 100), (16, 1_000), (64, 100), (64, 1_000)] {
            let router = Router::new(ShardCount::new(shards).unwrap());
            let request = ScanRequest { limit, ..ScanRequest::new(KeyRange::all()) };
            let share = PageShare::of(&request, shards).limit;
            let drains_a_shard = |page: &u32| {
                let mut counts = vec![0; shards.into()];
                for key in (0..limit).map(|number| format!("{page}-{number}")) {
                    counts[usize::from(router.shard_for_key(key.as_bytes()).get())] += 1;
                }
                counts.into_iter().any(|count| count >= share)
            };
            let slow = (0..PAGES).filter(drains_a_shard).count();
            assert!(slow <= 15, "{slow} pages of {limit} keys over {shards} shards");
        }
    }
}
