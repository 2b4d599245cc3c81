//! The conditions of a measurement: a slow network and slow disks, and the latency they allow.

use super::row::Row;
use super::scratch::Scratch;
use super::workload::Workload;
use crate::cluster::Hosts;
use crate::exec::{cargo, output_within, require, run};
use crate::failure::{Failure, Outcome};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The longest round trip or sync delay. Both systems' default timeouts assume less.
const DELAY_MS_MAX: f64 = 400.0;
const SYNC_PROBE_WITHIN: Duration = Duration::from_secs(60);

/// The faults of the network besides its delay.
#[derive(Clone, Copy, Default, PartialEq, clap::Args)]
pub(super) struct LinkOptions {
    /// Drop this percentage of the packets in each direction, at random. Needs Linux and root.
    #[arg(long, value_name = "PERCENT", value_parser = parse_loss)]
    loss: Option<f64>,
    /// Limit what each node, and the clients together, send, in Mbit/s. Needs Linux and root.
    #[arg(long, value_name = "MBIT", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    bandwidth: Option<u32>,
}

/// The hosts that both systems run on. By default, loopback and this machine's disk.
#[derive(Default)]
pub(super) struct Testbed {
    pub(super) hosts: Hosts,
    /// The measured time of a bare round trip and of a bare sync, in microseconds.
    bare_us: Option<(u64, u64)>,
    link: LinkOptions,
    /// It exits when its input is closed, so it cannot outlive this process.
    _router: Option<Child>,
}

impl Testbed {
    /// Creates a host for each node and one for the clients.
    pub(super) fn start(
        nodes: u64,
        rtt: Duration,
        link: LinkOptions,
        sync_delay: Duration,
        scratch: &Path,
    ) -> Outcome<Self> {
        require("nsenter", "util-linux provides it")?;
        let program = build()?;
        let mut router = Command::new(&program)
            .args(["route", &(nodes + 1).to_string(), &rtt.as_micros().to_string()])
            .args([link.loss.unwrap_or(0.0).to_string(), link.bandwidth.unwrap_or(0).to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| Failure::of(program.display(), error))?;
        let line = router.stdout.take().and_then(|out| BufReader::new(out).lines().next()?.ok());
        let mut words = line.iter().flat_map(|line| line.split(' '));
        let rtt_us = words.next().and_then(|word| word.parse().ok()).ok_or_else(|| {
            Failure::new("cannot create network namespaces; this needs root, `ip` and /dev/net/tun")
        })?;
        let slow_sync = slow_sync(&program, sync_delay);
        let hosts =
            Hosts { namespaces: words.map(String::from).collect(), slow_sync, memory_bytes: None };
        let sync_us = measure_sync(&hosts, &program, scratch)?;
        eprintln!("a bare round trip takes {rtt_us} µs, and a bare sync {sync_us} µs");
        Ok(Self { hosts, bare_us: Some((rtt_us, sync_us)), link, _router: Some(router) })
    }

    /// Adds the conditions to a row, and the lowest latency that they allow its workload.
    pub(super) fn annotate(&self, mut row: Row, workload: Workload) -> Row {
        let Some((rtt_us, sync_us)) = self.bare_us else { return row };
        row.other.insert("rtt_us".to_owned(), rtt_us.into());
        row.other.insert("sync_us".to_owned(), sync_us.into());
        row.other.extend(self.link.loss.map(|loss| ("loss_percent".to_owned(), loss.into())));
        row.other.extend(self.link.bandwidth.map(|mbit| ("mbit_per_s".to_owned(), mbit.into())));
        // From the client to the leader, and from there to a follower.
        let read_us = if row.nodes > 1 { 2 * rtt_us } else { rtt_us };
        let write_us = read_us + sync_us;
        row.limit_us = match workload {
            Workload::GetStale => Some(rtt_us),
            Workload::GetLinearizable | Workload::Scan100 => Some(read_us),
            Workload::Put | Workload::Watch => Some(write_us),
            Workload::Cas | Workload::Txn1r1w => Some(read_us + write_us),
            _ => None,
        };
        row
    }
}

fn build() -> Outcome<PathBuf> {
    let package = crate::workspace::root().join("bench/testbed");
    let target = package.join("target");
    let mut build = cargo(["build", "--release", "--locked", "--manifest-path"]);
    run(build.arg(package.join("Cargo.toml")).arg("--target-dir").arg(&target))?;
    Ok(target.join("release/testbed"))
}

fn slow_sync(program: &Path, delay: Duration) -> Vec<String> {
    let (program, delay_us) = (program.display().to_string(), delay.as_micros().to_string());
    if delay.is_zero() { Vec::new() } else { vec![program, "slow-sync".to_owned(), delay_us] }
}

fn measure_sync(hosts: &Hosts, program: &Path, scratch: &Path) -> Outcome<u64> {
    let scratch = Scratch::create(scratch, "sync")?;
    let mut probe = hosts.on_node(1, program);
    let output =
        output_within(probe.arg("sync").arg(scratch.path().join("file")), SYNC_PROBE_WITHIN)?;
    output.trim().parse().map_err(|error| Failure::of("the time of a sync", error))
}

/// Parses the value of `--rtt` or `--sync-delay`: milliseconds, with or without the unit.
pub(super) fn parse_delay(text: &str) -> Result<Duration, String> {
    match text.trim_end_matches("ms").trim().parse::<f64>() {
        Ok(ms) if (0.0..=DELAY_MS_MAX).contains(&ms) => Ok(Duration::from_secs_f64(ms / 1e3)),
        _ => Err(format!("expected 0 to {DELAY_MS_MAX} milliseconds, such as 0.5 or 10ms")),
    }
}

fn parse_loss(text: &str) -> Result<f64, &'static str> {
    let percent = text.trim_end_matches('%').parse().ok();
    percent.filter(|percent| (0.0..=50.0).contains(percent)).ok_or("expected 0 to 50 percent")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_are_milliseconds_within_a_limit() {
        assert_eq!(parse_delay("10ms"), Ok(Duration::from_millis(10)));
        assert_eq!(parse_delay("0.5"), Ok(Duration::from_micros(500)));
        for refused in ["-1", "1s", "401", "NaN", ""] {
            assert!(parse_delay(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_sync_delay_is_passed_in_microseconds_and_zero_needs_no_wrapper() {
        let words = |ms| slow_sync(Path::new("testbed"), Duration::from_millis(ms));
        assert_eq!(words(2), ["testbed", "slow-sync", "2000"]);
        assert!(words(0).is_empty());
    }
}
