#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::MemoryStore;
use clap::{Parser, ValueEnum};
use tokio::io::AsyncWriteExt;

use super::*;
use crate::args::bench::Distribution;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

pub(super) fn args(workload: Workload) -> BenchArgs {
    BenchArgs {
        workload,
        clients: 2,
        processes: 1,
        process_index: None,
        rate: None,
        open_loop: false,
        seconds: 1,
        warm_up: 1,
        keys: 20,
        distribution: None,
        partition_keys: 1,
        records: 300,
        value_bytes: 8,
        connections: 1,
        watches: 0,
        idle_watches: 0,
        nodes: Some(1),
    }
}

#[test]
fn keys_are_sixteen_bytes_in_order() {
    let args = args(Workload::Put);
    assert_eq!(keys::key_bytes(&args, 7), "k000000000000007");
    assert!(keys::key_bytes(&args, 9) < keys::key_bytes(&args, 10));
}

#[test]
fn neighbours_share_a_partition_and_a_scan_stays_within_it() {
    let args = BenchArgs { keys: 1_000, partition_keys: 250, ..args(Workload::Scan100) };
    let partition = |bytes: &[u8]| bytes.split(|byte| *byte == 0).next().unwrap().to_vec();
    let key = |number| keys::key_bytes(&args, number);
    assert_eq!(partition(&key(0)), partition(&key(249)));
    assert!(partition(&key(249)) < partition(&key(250)) && key(249) < key(250));
    let mut random = random::Random::new();
    for _ in 0..1_000 {
        let range = keys::draw_neighbours(&args, &mut random);
        let keys: Vec<_> = (0..1_000).map(key).filter(|key| range.contains(key)).collect();
        assert_eq!(keys.len(), 100);
        assert_eq!(partition(&keys[0]), partition(&keys[99]));
    }
}

#[test]
fn two_keys_differ() {
    let args = BenchArgs { keys: 3, ..args(Workload::Put2) };
    let mut random = random::Random::new();
    for _ in 0..100 {
        let [first, second] = keys::draw_two(&args, &mut random).unwrap();
        assert_ne!(first, second);
    }
}

#[tokio::test]
async fn every_workload_loads_its_keys_and_runs_without_errors() {
    let memory = Arc::new(MemoryStore::new());
    let store: Arc<dyn Target> = memory.clone();
    let mut random = random::Random::new();
    for workload in Workload::value_variants() {
        let args = args(*workload);
        load::load_missing(&store, &args).await.unwrap();
        for _ in 0..5 {
            operation::run(&store, &args, &mut random).await.unwrap();
        }
    }
    let entry = store.get(keys::key(&args(Workload::Put), 19).unwrap()).await.unwrap().unwrap();
    assert_eq!(entry.value.len(), 8);
}

#[tokio::test]
async fn a_writer_of_series_writes_a_batch_after_the_other() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let (mut random, mut writer) = (random::Random::new(), series::SeriesWriter::default());
    for _ in 0..2 {
        assert_eq!(writer.run(&store, &mut random).await.unwrap(), 10_000);
    }
}

#[tokio::test]
async fn watchers_receive_every_change() {
    let memory = Arc::new(MemoryStore::new());
    let store: Arc<dyn Target> = memory.clone();
    let args = BenchArgs { watches: 2, idle_watches: 3, ..args(Workload::Put) };
    let watchers = Watchers::open(&store, &args).await.unwrap();
    let mut random = random::Random::new();
    for _ in 0..5 {
        operation::run(&store, &args, &mut random).await.unwrap();
    }
    let delivered = aspen_core::runtime::timeout(Duration::from_secs(30), async {
        while watchers.events() < 10 {
            tokio::task::yield_now().await;
        }
    });
    delivered.await.unwrap();
    assert_eq!(watchers.events(), 10);
}

#[tokio::test]
async fn the_watch_workload_waits_for_its_events() {
    let store = MemoryStore::new();
    let (mut random, mut key) = (random::Random::new(), watch_latency::WatchedKey::new(3));
    for revision in 1..=3 {
        key.run(&store, &args(Workload::Watch), &mut random).await.unwrap();
        assert_eq!(store.revision().get(), revision);
    }
}

#[tokio::test]
async fn an_index_is_compared_with_the_scan_that_it_replaces() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let sink = Captured::default();
    let mut output = Output::new(true, Box::new(sink.clone()));
    let args = BenchArgs { seconds: 0, ..args(Workload::IndexVsScan) };
    index_vs_scan::run(&store, &args, 3, &mut output).await.unwrap();
    let rows: Vec<Json> =
        sink.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let found: Vec<_> =
        rows.iter().map(|row| (row["selectivity"].as_f64(), &row["rows"])).collect();
    // Three hundred records have three hundred of the ten thousand grades.
    assert_eq!(
        found,
        [(Some(0.01), &json!(4)), (Some(0.001), &json!(1)), (Some(0.0001), &json!(1))]
    );
    for name in ["speedup", "ops_per_s", "p50_us", "p99_us", "max_us", "errors", "scan_p50_us"] {
        assert!(rows.iter().all(|row| row[name].is_number()), "{name}");
    }
    assert_eq!((&rows[0]["system"], &rows[0]["nodes"]), (&json!("aspen"), &json!(3)));
}

#[tokio::test]
async fn a_report_has_every_figure_that_scripts_rely_on() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let args = args(Workload::Load);
    let measured = load::load(&store, &args, 0).await.unwrap();
    assert_eq!(measured.operations, 20);
    let sink = Captured::default();
    report(&args, 3, &measured, &mut Output::new(true, Box::new(sink.clone()))).unwrap();
    let json: Json = serde_json::from_str(&sink.text()).unwrap();
    assert_eq!((&json["system"], &json["workload"]), (&json!("aspen"), &json!("load")));
    assert_eq!((&json["nodes"], &json["errors"]), (&json!(3), &json!(0)));
    for name in ["clients", "processes", "ops_per_s", "mean_us", "p50_us", "p99_us", "max_us"] {
        assert!(json[name].is_number(), "{name}");
    }
}

fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> (GlobalArgs, BenchArgs) {
    let cli = Cli::try_parse_from(["aspen"].into_iter().chain(words)).unwrap();
    let Command::Bench(args) = cli.command else { panic!() };
    (cli.global, args)
}

#[test]
fn only_ycsb_is_zipfian_by_default() {
    let is_skewed = |workload, distribution| {
        let args = BenchArgs { keys: 1_000_000, distribution, ..args(workload) };
        let mut random = random::Random::new();
        let keys = (0..2_000).map(|_| keys::draw(&args, &mut random).unwrap());
        keys.collect::<std::collections::BTreeSet<_>>().len() < 1_900
    };
    assert!(is_skewed(Workload::YcsbF, None) && !is_skewed(Workload::Put, None));
    assert!(is_skewed(Workload::Put, Some(Distribution::Zipfian)));
    assert!(!is_skewed(Workload::YcsbA, Some(Distribution::Uniform)));
}

#[test]
fn mixed_workloads_have_their_share_of_reads() {
    use Workload::{GetLinearizable, Mixed, Put, YcsbA, YcsbB, YcsbF};
    let mut random = random::Random::new();
    for (workload, percent) in [(Put, 0), (YcsbA, 50), (YcsbF, 50), (Mixed, 80), (YcsbB, 95)] {
        let chosen = (0..100_000).map(|_| operation::choose(workload, &mut random));
        let reads = chosen.filter(|chosen| *chosen == GetLinearizable).count();
        assert!(reads.abs_diff(percent * 1_000) < 2_000, "{workload}: {reads}");
    }
}

#[test]
fn an_option_that_the_workload_would_ignore_is_named() {
    let ignored = |line: &str| parse(line.split(' ')).1.ignored_option();
    assert_eq!(ignored("bench --workload load --processes 2"), Some("--processes"));
    assert_eq!(ignored("bench --workload index-vs-scan --warm-up 0"), Some("--warm-up"));
    assert_eq!(ignored("bench --workload queue --distribution zipfian"), Some("--distribution"));
    assert_eq!(ignored("bench --workload watch --rate 1 --open-loop"), Some("--open-loop"));
    assert_eq!(ignored("bench --workload queue --processes 2 --warm-up 0"), None);
}

#[test]
fn a_child_gets_every_option_and_its_ticket_in_the_environment() {
    let line = "bench --workload ycsb-f --clients 9 --processes 4 --rate 5 --seconds 6 --warm-up 7 \
                --keys 8 --distribution uniform --partition-keys 2 --value-bytes 3 --connections 2 \
                --open-loop --timeout 1.5 --ticket secret";
    let (global, args) = parse(line.split(' '));
    let command = processes::command(&global, &args, 3).unwrap();
    let words: Vec<_> = command.as_std().get_args().map(|word| word.to_str().unwrap()).collect();
    assert!(!words.concat().contains("secret"), "{words:?}");
    let ticket = ("ASPEN_TICKET".as_ref(), Some("secret".as_ref()));
    assert!(command.as_std().get_envs().any(|variable| variable == ticket));
    let (child_global, child) = parse(words);
    assert_eq!(child_global.timeout, global.timeout);
    assert_eq!(format!("{child:?}"), format!("{:?}", BenchArgs { process_index: Some(3), ..args }));
}

/// Runs the child that has one client of three, paced so that the paused clock advances.
async fn run_child(store: Arc<dyn Target>, workload: Workload, client: u32) -> Measured {
    let args = BenchArgs { clients: 3, processes: 3, rate: Some(30), ..args(workload) };
    let args = BenchArgs { process_index: Some(client), ..args };
    let (mut parent, input) = tokio::io::duplex(64);
    // A start that is not in the past begins at once.
    parent.write_all(format!("{}\n", u64::MAX).as_bytes()).await.unwrap();
    let sink = Captured::default();
    let mut output = Output::new(false, Box::new(sink.clone()));
    processes::run_child(&[store], &args, input, &mut output).await.unwrap();
    serde_json::from_str(sink.text().strip_prefix('\n').unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn only_the_commits_of_the_long_transaction_count() {
    let store = Arc::new(MemoryStore::new());
    for client in 0..3 {
        let before = store.revision();
        let measured = run_child(store.clone(), Workload::TxnLong, client).await;
        assert!(store.revision() > before);
        assert_eq!((measured.operations > 0, measured.errors), (client == 0, 0));
        assert_eq!(measured.attempts_per_commit(), (client == 0).then_some(1.0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_child_stops_when_its_parent_is_gone() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let args = BenchArgs { process_index: Some(0), rate: Some(1), ..args(Workload::Put) };
    let mut output = Output::new(false, Box::new(Captured::default()));
    let start = format!("{}\n", u64::MAX);
    let error = processes::run_child(&[store], &args, start.as_bytes(), &mut output).await;
    assert!(error.unwrap_err().to_string().contains("parent has exited"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_counted_swap_or_transaction_has_written() {
    for workload in [Workload::Cas, Workload::Txn1r1w] {
        let memory = Arc::new(MemoryStore::new());
        let client = |_| {
            let store: Arc<dyn Target> = memory.clone();
            runtime::spawn(async move {
                let args = BenchArgs { keys: 1, ..args(workload) };
                operation::run(&store, &args, &mut random::Random::new()).await.unwrap()
            })
        };
        for outcome in futures_util::future::join_all((0..50).map(client)).await {
            assert!(matches!(outcome.unwrap(), operation::Outcome::Committed { attempts: 1.. }));
        }
        let key = keys::key(&args(workload), 0).unwrap();
        assert_eq!(memory.get(key).await.unwrap().unwrap().version, 50);
    }
}

#[tokio::test]
async fn the_queue_keeps_its_backlog() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let args = args(Workload::Queue);
    for _ in 0..2 {
        load::load_missing(&store, &args).await.unwrap();
        operation::run(&store, &args, &mut random::Random::new()).await.unwrap();
        let status = queue::open(&store).unwrap().status().await.unwrap();
        assert_eq!((status.ready, status.in_flight), (queue::BACKLOG, 0));
    }
}

#[tokio::test]
async fn churn_leaves_only_keys_that_expire() {
    let store: Arc<dyn Target> = Arc::new(MemoryStore::new());
    let (args, mut random) = (args(Workload::Churn), random::Random::new());
    load::load_missing(&store, &args).await.unwrap();
    for _ in 0..300 {
        operation::run(&store, &args, &mut random).await.unwrap();
    }
    let fresh = aspen_core::ScanRequest::new(aspen_core::KeyRange::prefix("kt"));
    let left = store.scan(fresh).await.unwrap().entries;
    assert!(!left.is_empty() && left.iter().all(|entry| entry.lease.is_some()));
}
