//! Tests of whole measurements, on a scripted cluster and on a real etcd.
#![allow(clippy::unwrap_used, clippy::panic)]

use super::client_options::ClientOptions;
use super::peer::{Driver, Peer};
use super::report::Report;
use super::testbed::Testbed;
use super::workload::Workload;
use super::{BenchArguments, Load, Plan, index_vs_scan, restart, rows, table};
use crate::cluster::Interrupt;
use crate::cluster::fixture::{Fixture, NODE};
use crate::releases::LAST_RELEASE;
use clap::{Args, FromArgMatches};
use std::time::Duration;

const LOAD: Load = Load {
    nodes: 2,
    seconds: 1,
    keys: 1000,
    value_bytes: 64,
    shards: None,
    rate: None,
    partition_keys: 1,
    client_options: ClientOptions::NONE,
};

fn plan(testbed: &Testbed) -> Plan<'_> {
    let workloads = &[Workload::Put, Workload::Scan100];
    Plan { workloads, clients: &[1, 4], runs: 1, load: LOAD, testbed }
}

fn parse(options: &str) -> Result<BenchArguments, clap::Error> {
    let command = BenchArguments::augment_args(clap::Command::new("bench").no_binary_name(true));
    BenchArguments::from_arg_matches(&command.try_get_matches_from(options.split(' '))?)
}

#[test]
fn the_guard_and_the_sustained_run_have_their_own_defaults() {
    let memory = |options| parse(options).unwrap().testbed().unwrap().hosts.memory_bytes;
    assert_eq!(["--guard", "--workload put"].map(memory), [Some(0), None]);
    assert_eq!(parse("--guard").unwrap().guard.as_deref(), Some(LAST_RELEASE));
    let run = parse("--workload sustained").unwrap();
    assert_eq!((run.keys, run.seconds, run.clients), (5_000_000, 30, vec![256]));
}

#[test]
fn a_long_run_refuses_unusable_options_before_it_starts() {
    let accepts = |options: &str| {
        parse(&format!("--workload {options}"))
            .is_ok_and(|parsed| super::alone::check(&parsed).is_ok())
    };
    assert!(accepts("sustained --protocol etcd") && accepts("catch-up --peer etcd --loss 1%"));
    for options in [
        "put --windows put",
        "put --protocol etcd",
        "put --loss 100",
        "sustained,put",
        "sustained --clients 1,2",
        "sustained --peer etcd --windows churn",
        "catch-up --nodes 1",
    ] {
        assert!(!accepts(options), "{options}");
    }
}

#[test]
fn every_pair_is_measured_and_appended_to_the_file() {
    let fixture = Fixture::new("bench", NODE);
    let file = fixture.dir().join("rows.json");
    let mut report = Report::new(Some(file.clone()));
    let interrupt = Interrupt::install().unwrap();
    let loopback = Testbed::default();
    rows::measure(
        &fixture.binaries(),
        None,
        fixture.dir(),
        plan(&loopback),
        &mut report,
        &interrupt,
    )
    .unwrap();
    let measured: Vec<_> =
        report.rows().iter().map(|row| (row.workload.as_str(), row.clients)).collect();
    assert_eq!(measured, [("put", 1), ("put", 4), ("scan-100", 1), ("scan-100", 4)]);
    assert_eq!(std::fs::read_to_string(file).unwrap().lines().count(), 4);
    assert_eq!(table::table(report.rows()).lines().count(), 6);
}

#[test]
fn an_index_is_measured_on_a_cluster_of_its_own() {
    let fixture = Fixture::new("bench-index", NODE);
    let mut report = Report::new(None);
    let interrupt = Interrupt::install().unwrap();
    let (binaries, dir) = (fixture.binaries(), fixture.dir());
    index_vs_scan::measure(&binaries, dir, LOAD, 100, &mut report, &interrupt).unwrap();
    let measured: Vec<_> = report.rows().iter().map(|row| row.workload.as_str()).collect();
    assert_eq!(measured, ["index-vs-scan"]);
}

#[test]
#[ignore = "builds the load generator, and needs etcd and protoc on the PATH"]
fn etcd_is_measured() {
    let fixture = Fixture::new("bench-etcd", NODE);
    let mut report = Report::new(None);
    let interrupt = Interrupt::install().unwrap();
    let driver = Driver::build(Peer::Etcd).unwrap();
    let (binaries, dir) = (fixture.binaries(), fixture.dir());
    let loopback = Testbed::default();
    rows::measure(&binaries, Some(&driver), dir, plan(&loopback), &mut report, &interrupt).unwrap();
    assert_eq!(report.rows().len(), 8);
    assert!(report.rows().iter().all(|row| row.ops_per_s > 0.0 && row.errors == 0));
}

#[test]
fn comparisons_that_only_etcd_allows_are_refused_for_hiqlite() {
    let accepts = |peer: &str, options: &str| {
        let arguments = parse(&format!("--workload put --peer {peer} {options}"));
        arguments.is_ok_and(|arguments| arguments.check_peer().is_ok())
    };
    for options in ["--protocol etcd", "--workload restart", "--sync-delay 5"] {
        assert!(accepts("etcd", options) && !accepts("hiqlite", options), "{options}");
    }
    assert!(accepts("hiqlite", "--rtt 10") && !accepts("etcd", "--protocol hiqlite"));
}

#[test]
#[ignore = "builds the testbed, and needs root"]
fn rows_on_a_slow_network_have_their_limits() {
    let fixture = Fixture::new("bench-testbed", NODE);
    let mut report = Report::new(None);
    let interrupt = Interrupt::install().unwrap();
    let (binaries, dir, delay) = (fixture.binaries(), fixture.dir(), Duration::from_millis(1));
    let testbed = Testbed::start(LOAD.nodes, delay, Default::default(), delay, dir).unwrap();
    rows::measure(&binaries, None, dir, plan(&testbed), &mut report, &interrupt).unwrap();
    let [put, _, scan, _] = report.rows() else { panic!("{:?}", report.rows()) };
    let bare_us = |name: &str| put.other[name].as_u64().unwrap();
    assert_eq!(put.limit_us, Some(2 * bare_us("rtt_us") + bare_us("sync_us")));
    assert_eq!(scan.limit_us, Some(2 * bare_us("rtt_us")));
}

#[test]
#[ignore = "loads a million keys into etcd"]
fn the_restart_of_etcd_is_measured() {
    let fixture = Fixture::new("restart-etcd", NODE);
    let file = fixture.dir().join("rows.json");
    let report = Report::new(Some(file.clone()));
    let interrupt = Interrupt::install().unwrap();
    let driver = Driver::build(Peer::Etcd).unwrap();
    restart::measure_etcd(&driver, fixture.dir(), 256, &report, &interrupt).unwrap();
    assert!(std::fs::read_to_string(file).unwrap().contains("\"workload\":\"restart\""));
}
