//! The key distributions of `aspen bench`.
//!
//! `cargo xtask bench` and the etcd driver compile this file too, so it uses nothing but clap.

use std::fmt;

use clap::ValueEnum;

/// The probability with which a client picks each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Distribution {
    /// All keys are equally likely.
    Uniform,
    /// YCSB's scrambled Zipfian distribution. The most popular key gets about 4% of the picks.
    Zipfian,
}

/// The name on the command line.
impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}
