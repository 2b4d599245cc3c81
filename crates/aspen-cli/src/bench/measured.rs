//! The result of a measurement, which can be sent between processes and merged without loss.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::exit::CliError;

/// Longer latencies count as this one, in microseconds.
const LATENCY_US_MAX: u64 = 600 * 1_000_000;

/// The result of a measurement.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct Measured {
    /// Of operations that succeeded, in microseconds.
    #[serde(serialize_with = "write_buckets", deserialize_with = "read_buckets")]
    pub(super) latencies: Histogram<u64>,
    /// Operations that succeeded.
    pub(super) operations: u64,
    /// Corrects `operations` for those that were only partly inside the measured time.
    pub(super) partial: f64,
    /// Operations that failed.
    pub(super) errors: u64,
    /// The successful operations that were transactions or swaps.
    pub(super) commits: u64,
    /// The attempts of those commits that had to be repeated.
    pub(super) conflicts: u64,
    /// Events that other watches received, counted for each of them.
    pub(super) events: u64,
    /// The duration of the measurement.
    pub(super) elapsed: Duration,
    /// The message of the first error.
    pub(super) first_error: Option<String>,
    pub(super) open_loop: Option<OpenLoopCounts>,
}

/// The additional results of `--open-loop`.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct OpenLoopCounts {
    pub(super) started: u64,
    /// Operations that were not started, because too many were unfinished.
    pub(super) skipped: u64,
    /// How long it took to refuse operations as overloaded, in microseconds. They are not errors.
    #[serde(serialize_with = "write_buckets", deserialize_with = "read_buckets")]
    pub(super) refusals: Histogram<u64>,
}

impl Measured {
    pub(super) fn new() -> Self {
        Self {
            latencies: histogram(),
            operations: 0,
            partial: 0.0,
            errors: 0,
            commits: 0,
            conflicts: 0,
            events: 0,
            elapsed: Duration::ZERO,
            first_error: None,
            open_loop: None,
        }
    }

    pub(super) fn open_loop(&mut self) -> &mut OpenLoopCounts {
        let empty = || OpenLoopCounts { started: 0, skipped: 0, refusals: histogram() };
        self.open_loop.get_or_insert_with(empty)
    }

    /// Counts operations that took so long together, as one latency.
    pub(super) fn record(&mut self, micros: u64, operations: u64) {
        self.latencies.saturating_record(micros.max(1));
        self.operations += operations;
    }

    pub(super) fn record_commit(&mut self, attempts: u32) {
        self.commits += 1;
        self.conflicts += u64::from(attempts.saturating_sub(1));
    }

    pub(super) fn fail(&mut self, error: &CliError) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| error.to_string());
    }

    /// Adds the result of other clients in the same window.
    pub(super) fn merge(&mut self, other: &Self) {
        // Both have the same bounds, so adding cannot fail.
        let _ = self.latencies.add(&other.latencies);
        self.operations += other.operations;
        self.partial += other.partial;
        self.errors += other.errors;
        self.commits += other.commits;
        self.conflicts += other.conflicts;
        self.elapsed = self.elapsed.max(other.elapsed);
        if self.first_error.is_none() {
            self.first_error.clone_from(&other.first_error);
        }
        if let Some(other) = &other.open_loop {
            let own = self.open_loop();
            own.started += other.started;
            own.skipped += other.skipped;
            let _ = own.refusals.add(&other.refusals);
        }
    }

    pub(super) fn operations_per_second(&self) -> f64 {
        (self.operations as f64 + self.partial) / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// Returns `None` if no transaction or swap committed.
    pub(super) fn attempts_per_commit(&self) -> Option<f64> {
        (self.commits > 0).then(|| 1.0 + self.conflicts as f64 / self.commits as f64)
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
        .expect("1 to LATENCY_US_MAX at 3 digits are bounds that the histogram takes")
}

/// Writes a value and a count for each bucket that is not empty.
fn write_buckets<S: Serializer>(latencies: &Histogram<u64>, to: S) -> Result<S::Ok, S::Error> {
    let buckets = latencies.iter_recorded();
    to.collect_seq(buckets.map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value())))
}

fn read_buckets<'de, D: Deserializer<'de>>(from: D) -> Result<Histogram<u64>, D::Error> {
    let mut latencies = histogram();
    for (micros, count) in Vec::<(u64, u64)>::deserialize(from)? {
        latencies.saturating_record_n(micros, count);
    }
    Ok(latencies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_sent_as_json_merge_to_the_result_of_one_process() {
        let (mut whole, mut merged) = (Measured::new(), Measured::new());
        for (latencies, attempts) in [([1, 2_049, 2_049], 1), ([2_049, 7_654_321, u64::MAX], 4)] {
            let mut part = Measured::new();
            for measured in [&mut whole, &mut part] {
                latencies.into_iter().for_each(|micros| measured.record(micros, 1));
                measured.record_commit(attempts);
                let counts = measured.open_loop();
                (counts.started, counts.skipped) = (counts.started + 5, counts.skipped + 2);
                counts.refusals.saturating_record(latencies[1]);
                measured.fail(&CliError::Failed(format!("after {attempts}")));
                measured.elapsed = Duration::from_secs(3);
            }
            merged.merge(&serde_json::from_str(&serde_json::to_string(&part).unwrap()).unwrap());
        }
        assert_eq!(merged, whole);
        assert_eq!(merged.operations_per_second(), 2.0);
        assert_eq!(merged.attempts_per_commit(), Some(2.5));
        assert_eq!(Measured::new().attempts_per_commit(), None);
    }
}
