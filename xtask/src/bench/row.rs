//! One measured row, in the format that the systems' drivers print.

use crate::failure::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The figures of one workload at one number of clients.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Row {
    /// `aspen` or the peer's name.
    pub(super) system: String,
    pub(super) workload: String,
    pub(super) clients: u64,
    pub(super) nodes: u64,
    pub(super) ops_per_s: f64,
    /// Latencies in microseconds.
    pub(super) p50_us: u64,
    pub(super) p99_us: u64,
    pub(super) max_us: u64,
    /// The mean latency. Drivers of earlier releases do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) mean_us: Option<u64>,
    /// The mean number of attempts of a transaction or swap that committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) attempts_per_commit: Option<f64>,
    /// Operations that failed; they are in no other figure.
    pub(super) errors: u64,
    /// The largest resident set of any node while this row was measured, in MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rss_mib_max: Option<u64>,
    /// Processor time of all nodes together for one operation, in microseconds. It includes the
    /// driver's warm-up, but not the driver's own processor time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cpu_us_per_op: Option<f64>,
    /// The share of that time that the busiest node spends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) busiest_cpu_us_per_op: Option<f64>,
    /// Processor time of all of the driver's processes for one operation, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) client_cpu_us_per_op: Option<f64>,
    /// The lowest latency that the measured round trip and sync allow, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) limit_us: Option<u64>,
    /// Further fields of a driver are passed on.
    #[serde(flatten)]
    pub(super) other: Map<String, Value>,
}

impl Row {
    /// The first JSON object in a driver's output.
    pub(super) fn parse(output: &str) -> Outcome<Self> {
        let line = output.lines().find(|line| line.trim_start().starts_with('{'));
        let line = line.ok_or_else(|| Failure::new("the driver printed no JSON object"))?;
        serde_json::from_str(line).map_err(|error| Failure::of(format!("`{line}`"), error))
    }

    /// Every JSON object in a driver's output, one a line.
    pub(super) fn parse_all(output: &str) -> Outcome<Vec<Self>> {
        let lines = output.lines().filter(|line| line.trim_start().starts_with('{'));
        let rows: Vec<Self> = lines.map(Self::parse).collect::<Outcome<_>>()?;
        match rows.is_empty() {
            true => Err(Failure::new("the driver printed no JSON object")),
            false => Ok(rows),
        }
    }

    /// Corrects the rate of an `aspen bench` that predates `mean_us`: it counted a failed swap as
    /// an operation.
    pub(super) fn without_failed_swaps(mut self) -> Self {
        let count = |name: &str| self.other.get(name).and_then(Value::as_f64).unwrap_or(0.0);
        if self.mean_us.is_none() {
            self.ops_per_s *= 1.0 - count("conflicts") / count("operations").max(1.0);
        }
        self
    }

    /// Combines runs of one row: the medians of their figures, and all of their errors.
    pub(super) fn median_of(runs: &[&Self]) -> Option<Self> {
        let of = |figure: fn(&Self) -> Option<f64>| median(runs.iter().map(|run| figure(run)));
        Some(Self {
            ops_per_s: of(|run| Some(run.ops_per_s))?,
            p50_us: of(|run| Some(run.p50_us as f64))? as u64,
            p99_us: of(|run| Some(run.p99_us as f64))? as u64,
            max_us: runs.iter().map(|run| run.max_us).max()?,
            mean_us: of(|run| Some(run.mean_us? as f64)).map(|us| us as u64),
            attempts_per_commit: of(|run| run.attempts_per_commit),
            errors: runs.iter().map(|run| run.errors).sum(),
            rss_mib_max: runs.iter().map(|run| run.rss_mib_max).max()?,
            cpu_us_per_op: of(|run| run.cpu_us_per_op),
            busiest_cpu_us_per_op: of(|run| run.busiest_cpu_us_per_op),
            client_cpu_us_per_op: of(|run| run.client_cpu_us_per_op),
            ..(*runs.first()?).clone()
        })
    }

    /// Whether both rows measure the same thing, on different systems or not.
    pub(super) fn matches(&self, other: &Self) -> bool {
        (&self.workload, self.clients, self.nodes) == (&other.workload, other.clients, other.nodes)
    }
}

/// Returns `None` if any value is missing.
pub(super) fn median(values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect::<Option<_>>()?;
    values.sort_by(f64::total_cmp);
    Some(values.get(values.len() / 2)?.midpoint(values[(values.len() - 1) / 2]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    const LINE: &str = r#"{"system":"aspen","workload":"put","clients":64,"nodes":3,
        "ops_per_s":1000.5,"p50_us":900,"p99_us":2000,"max_us":9000,"errors":0,"extra":"kept"}"#;

    #[test]
    fn a_row_is_found_among_other_lines_and_keeps_what_it_does_not_know() {
        let output = format!("loading\n{}\n", LINE.replace('\n', ""));
        let row = Row::parse(&output).unwrap();
        assert_eq!((row.clients, row.rss_mib_max), (64, None));
        let json = serde_json::to_string(&row).unwrap();
        assert!(json.contains(r#""extra":"kept""#) && !json.contains("rss"), "{json}");
    }

    #[test]
    fn failed_swaps_are_subtracted_only_where_they_were_counted() {
        let rate = |fields: &str| {
            let line = LINE.replace('\n', "").replace(r#""extra":"kept""#, fields);
            Row::parse(&line).unwrap().without_failed_swaps().ops_per_s
        };
        assert_eq!(rate(r#""operations":8,"conflicts":4"#), 500.25);
        assert_eq!(rate(r#""operations":0,"conflicts":0"#), 1000.5);
        let current = r#""operations":8,"conflicts":4,"mean_us":9,"attempts_per_commit":null"#;
        assert_eq!(rate(current), 1000.5);
    }

    #[test]
    fn output_without_a_row_is_a_failure() {
        assert!(Row::parse("nothing\n").is_err());
        assert!(Row::parse_all("nothing\n").is_err());
        let line = LINE.replace('\n', "");
        assert_eq!(Row::parse_all(&format!("a\n{line}\nb\n{line}\n")).unwrap().len(), 2);
        assert!(Row::parse("{\"system\":1}\n").is_err());
    }
}
