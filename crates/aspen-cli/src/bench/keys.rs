//! The keys of a benchmark, numbered from 0.

use aspen_core::{Key, KeyRange};
use bytes::Bytes;

use super::random::Random;
use super::zipfian;
use crate::args::bench::{BenchArgs, Distribution};
use crate::exit::CliError;

/// How many keys one scan covers.
pub(super) const SCAN_KEYS: u64 = 100;

/// The bytes of the key of a number, in the order of the numbers: a partition of its own unless
/// neighbours share one.
pub(super) fn key_bytes(args: &BenchArgs, number: u64) -> Bytes {
    match args.partition_keys {
        1 => format!("k{number:015}").into(),
        shared => format!("k{:015}\0{:015}", number / shared, number % shared).into(),
    }
}

/// The key of a number.
pub(super) fn key(args: &BenchArgs, number: u64) -> Result<Key, CliError> {
    Key::new(key_bytes(args, number)).map_err(|error| CliError::Invalid(error.to_string()))
}

/// The last `count` keys that are loaded.
pub(super) fn last(args: &BenchArgs, count: u64) -> KeyRange {
    KeyRange::half_open(key_bytes(args, args.keys - count), key_bytes(args, args.keys))
}

/// An unused key, which sorts after the loaded ones and which `--watches` covers.
pub(super) fn fresh(random: &mut Random) -> Result<Key, CliError> {
    Key::new(format!("kt{:016x}", random.next()))
        .map_err(|error| CliError::Invalid(error.to_string()))
}

/// The number of a random key.
pub(super) fn draw_number(args: &BenchArgs, random: &mut Random) -> u64 {
    match args.key_distribution() {
        Distribution::Uniform => random.below(args.keys),
        Distribution::Zipfian => zipfian::below(args.keys, random.next()),
    }
}

/// A random key.
pub(super) fn draw(args: &BenchArgs, random: &mut Random) -> Result<Key, CliError> {
    key(args, draw_number(args, random))
}

/// Two random keys, not the same unless there is only one.
pub(super) fn draw_two(args: &BenchArgs, random: &mut Random) -> Result<[Key; 2], CliError> {
    let first = draw_number(args, random);
    let mut second = draw_number(args, random);
    if second == first {
        second = (first + 1 + random.below(args.keys - 1)) % args.keys;
    }
    Ok([key(args, first)?, key(args, second)?])
}

/// Some keys to scan: of one partition when those hold as many.
pub(super) fn draw_neighbours(args: &BenchArgs, random: &mut Random) -> KeyRange {
    let any = draw_number(args, random);
    let shared = args.partition_keys.min(args.keys);
    let start = match shared.checked_sub(SCAN_KEYS) {
        Some(spare) => any - any % shared + random.below(spare + 1),
        None => any,
    };
    KeyRange::half_open(key_bytes(args, start), key_bytes(args, start + SCAN_KEYS))
}
