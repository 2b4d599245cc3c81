//! The workloads of the measurements: those of `aspen bench`, and those of this program.

#[path = "../../../crates/aspen-cli/src/args/bench/distribution.rs"]
mod distribution;
#[path = "../../../crates/aspen-cli/src/args/bench/workload.rs"]
mod of_clients;

use clap::ValueEnum;
use clap::builder::PossibleValue;
pub(super) use distribution::Distribution;
pub(super) use of_clients::Workload;
use std::sync::LazyLock;

/// What `--workload` can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measurement {
    /// A workload of `aspen bench`.
    Clients(Workload),
    /// A workload that only the etcd client has, with its name and its help text.
    Etcd(&'static str, &'static str),
    /// The restart of a node, which this program measures.
    Restart,
    /// One large cluster against independent small ones.
    Scaling,
    /// A snapshot transfer and a backup.
    Transfer,
    /// A scan of all keys over one shard and over many.
    LongScan,
    /// A load and many windows without a pause.
    Sustained,
    /// The return of a follower.
    CatchUp,
}

/// Every measurement, in the order of the help text. Keys are loaded before each, so that loading
/// them is none.
static ALL: LazyLock<Vec<Measurement>> = LazyLock::new(|| {
    let workloads = Workload::value_variants().iter().filter(|it| **it != Workload::Load);
    let own = [
        Measurement::Restart,
        Measurement::Scaling,
        Measurement::Transfer,
        Measurement::LongScan,
        Measurement::Sustained,
        Measurement::CatchUp,
    ];
    let etcd = [
        Measurement::Etcd("update", "Kubernetes' update transaction (--protocol etcd)"),
        Measurement::Etcd("kubernetes", "Update a key that three watches follow (--protocol etcd)"),
        Measurement::Etcd("list", "List all keys in pages of 500, with counts (--protocol etcd)"),
    ];
    workloads.copied().map(Measurement::Clients).chain(own).chain(etcd).collect()
});

impl ValueEnum for Measurement {
    fn value_variants<'a>() -> &'a [Self] {
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let restart =
            "Load a million keys on one node, kill it, and measure the time until it serves again";
        let scaling = "Compare the busiest node of 12 with that of four clusters of 3";
        let transfer = "Time a snapshot transfer and a backup of --keys keys on three nodes";
        let long_scan = "Compare a scan of all keys over --shards (default: 16) and over one shard";
        let sustained = "Load the keys and run --windows, with memory, disk use and leader changes";
        let catch_up = "Time how long a restarted follower takes to apply --keys missed keys";
        match self {
            Self::Sustained => Some(PossibleValue::new("sustained").help(sustained)),
            Self::CatchUp => Some(PossibleValue::new("catch-up").help(catch_up)),
            Self::Clients(workload) => workload.to_possible_value(),
            Self::Etcd(name, help) => Some(PossibleValue::new(name).help(*help)),
            Self::Restart => Some(PossibleValue::new("restart").help(restart)),
            Self::Scaling => Some(PossibleValue::new("scaling").help(scaling)),
            Self::Transfer => Some(PossibleValue::new("transfer").help(transfer)),
            Self::LongScan => Some(PossibleValue::new("long-scan").help(long_scan)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn every_workload_but_the_loading_of_keys_can_be_measured() {
        let parse = |name: &str| Measurement::from_str(name, false);
        assert_eq!(parse("scan-100"), Ok(Measurement::Clients(Workload::Scan100)));
        assert_eq!(parse("restart"), Ok(Measurement::Restart));
        assert!(parse("load").is_err());
        assert_eq!(Workload::Scan100.to_string(), "scan-100");
    }
}
