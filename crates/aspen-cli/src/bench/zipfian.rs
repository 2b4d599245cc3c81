//! YCSB's scrambled Zipfian distribution.
//!
//! Like YCSB, it draws a rank from a fixed number of items (Gray et al., "Quickly Generating
//! Billion-Record Synthetic Databases", 1994) and hashes it onto the keys, so it needs no set-up.
//! The etcd driver compiles this file too.

const THETA: f64 = 0.99;
const ITEMS: f64 = 1e10;
/// The sum of `1 / rank^THETA` over all items.
const ZETA: f64 = 26.469_028_201_783_02;

/// Maps 64 uniformly random bits to a number in `[0, end)`; `end` is at least 1.
pub(super) fn below(end: u64, bits: u64) -> u64 {
    scramble(rank(bits as f64 / u64::MAX as f64)) % end.max(1)
}

/// Returns the rank at a quantile. Rank 0 is the most popular.
fn rank(quantile: f64) -> u64 {
    let zeta_of_two = 1.0 + 0.5_f64.powf(THETA);
    if quantile * ZETA < zeta_of_two {
        return u64::from(quantile * ZETA >= 1.0);
    }
    let eta = (1.0 - (2.0 / ITEMS).powf(1.0 - THETA)) / (1.0 - zeta_of_two / ZETA);
    (ITEMS * (eta * quantile - eta + 1.0).powf(1.0 / (1.0 - THETA))) as u64
}

/// FNV-1a, so that popular keys are not adjacent.
fn scramble(rank: u64) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
    let hash = rank.to_le_bytes().into_iter().fold(0xCBF2_9CE4_8422_2325, step);
    hash.cast_signed().unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn popular_keys_follow_zipfs_law_and_are_not_adjacent() {
        let draws = 100_000;
        let mut counts: Vec<(u64, u64)> = (0..100_000).map(|key| (0, key)).collect();
        for draw in 0..draws {
            counts[below(100_000, u64::MAX / draws * draw) as usize].0 += 1;
        }
        counts.sort_unstable_by(|left, right| right.cmp(left));
        for (rank, tolerance) in [(1_u32, 0.01), (2, 0.01), (10, 0.1), (30, 0.1)] {
            let expected = draws as f64 / f64::from(rank).powf(THETA) / ZETA;
            let ratio = counts[rank as usize - 1].0 as f64 / expected;
            assert!((ratio - 1.0).abs() < tolerance, "rank {rank}: {ratio}");
        }
        assert!(counts[0].1.abs_diff(counts[1].1) > 1_000);
    }

    #[test]
    fn a_single_key_gets_every_pick() {
        assert_eq!([0, u64::MAX].map(|bits| below(1, bits)), [0, 0]);
    }
}
