//! The options that shape the clients of a row: their processes, connections, keys and warm-up.

use super::workload::{Distribution, Measurement, Workload};
use crate::failure::{Failure, Outcome};
use std::time::Duration;

/// Each is passed on only if it was given, because `--guard` runs programs that predate them.
#[derive(Clone, Copy, clap::Args)]
pub(super) struct ClientOptions {
    /// Spread the clients over this many processes, at most one per client (default: 1). A peer's
    /// driver has only one process.
    #[arg(long, conflicts_with = "peer", value_parser = clap::value_parser!(u32).range(1..=256))]
    processes: Option<u32>,
    /// Spread each process's clients over this many connections (default: 1 for Aspen, and up to 12
    /// for a peer).
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=256))]
    connections: Option<u32>,
    /// How clients pick keys (default: zipfian for the YCSB workloads, otherwise uniform).
    #[arg(long, value_enum)]
    distribution: Option<Distribution>,
    /// Time before each row is measured (default: 1). It should be a few times the mean latency.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=86_400))]
    warm_up: Option<u64>,
}

impl ClientOptions {
    pub(super) const NONE: Self =
        Self { processes: None, connections: None, distribution: None, warm_up: None };

    /// Returns the flags for `aspen bench` or a peer's driver.
    pub(super) fn flags(self) -> Vec<String> {
        let flags = [
            self.processes.map(|count| format!("--processes={count}")),
            self.connections.map(|count| format!("--connections={count}")),
            self.distribution.map(|distribution| format!("--distribution={distribution}")),
            self.warm_up.map(|seconds| format!("--warm-up={seconds}")),
        ];
        flags.into_iter().flatten().collect()
    }

    /// Makes no warm-up the default.
    pub(super) fn without_warm_up(self) -> Self {
        self.with_warm_up(0)
    }

    /// Sets the default warm-up.
    pub(super) fn with_warm_up(self, seconds: u64) -> Self {
        Self { warm_up: self.warm_up.or(Some(seconds)), ..self }
    }

    /// Replaces the processes, and the connections of each.
    pub(super) fn spread(self, processes: u32, connections: u32) -> Self {
        Self { processes: Some(processes), connections: Some(connections), ..self }
    }

    /// Returns the time that `--warm-up` adds to a driver's time limit.
    pub(super) fn extra_time(self) -> Duration {
        Duration::from_secs(self.warm_up.unwrap_or(0))
    }

    /// Refuses options that a measurement would ignore.
    pub(super) fn check(self, measurement: Measurement) -> Outcome {
        let (has_clients, picks_keys) = match measurement {
            Measurement::Clients(Workload::IndexVsScan)
            | Measurement::Restart
            | Measurement::CatchUp
            | Measurement::Transfer
            | Measurement::LongScan => (false, false),
            Measurement::Clients(workload) => (true, workload.picks_keys()),
            Measurement::Etcd(..) => (true, false),
            Measurement::Scaling if self.processes.or(self.connections).is_some() => {
                return Err(Failure::new(
                    "--processes and --connections do not apply to `scaling`",
                ));
            }
            Measurement::Scaling | Measurement::Sustained => (true, true),
        };
        if !has_clients && !self.flags().is_empty() {
            return Err(Failure::new(
                "--processes, --connections, --distribution and --warm-up do not apply to \
                 `restart`, `index-vs-scan`, `catch-up` or `transfer`",
            ));
        }
        if !picks_keys && self.distribution.is_some() {
            return Err(Failure::new("--distribution applies only to workloads with random keys"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: ClientOptions = ClientOptions {
        processes: Some(8),
        connections: Some(2),
        distribution: Some(Distribution::Zipfian),
        warm_up: Some(0),
    };

    #[test]
    fn only_options_that_were_given_are_passed_on() {
        assert!(ClientOptions::NONE.flags().is_empty());
        let flags = ["--processes=8", "--connections=2", "--distribution=zipfian", "--warm-up=0"];
        assert_eq!(ALL.flags(), flags);
    }

    #[test]
    fn options_that_would_be_ignored_are_refused() {
        let queue = Measurement::Clients(Workload::Queue);
        let measurements = [Measurement::Clients(Workload::Put), queue, Measurement::Restart];
        let accepted =
            |options: ClientOptions| measurements.map(|measured| options.check(measured).is_ok());
        assert_eq!(accepted(ClientOptions::NONE), [true; 3]);
        assert_eq!(accepted(ClientOptions { distribution: None, ..ALL }), [true, true, false]);
        assert_eq!(accepted(ALL), [true, false, false]);
    }
}
