#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::MemoryStore;
use clap::Parser;
use serde_json::Value as Json;
use serde_json::json;

use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Runs a command line against a store; answers what it printed and its exit code.
async fn aspen(store: &Arc<MemoryStore>, line: &str) -> (String, Result<(), CliError>) {
    let words = ["aspen"].into_iter().chain(line.split_whitespace());
    let cli = Cli::try_parse_from(words).unwrap();
    let sink = Captured::default();
    let mut output = Output::new(cli.global.json, Box::new(sink.clone()));
    let Command::Ts(command) = cli.command else { panic!("{line}") };
    let result = run(store.clone(), &Default::default(), command, &mut output).await;
    (sink.text(), result)
}

async fn text(store: &Arc<MemoryStore>, line: &str) -> String {
    let (text, result) = aspen(store, line).await;
    result.unwrap();
    text
}

async fn parsed(store: &Arc<MemoryStore>, line: &str) -> Json {
    serde_json::from_str(&text(store, &format!("{line} --json")).await).unwrap()
}

async fn failure(store: &Arc<MemoryStore>, line: &str) -> (String, u8) {
    let error = aspen(store, line).await.1.unwrap_err();
    (error.to_string(), error.status().code())
}

fn file(name: &str, content: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, content).unwrap();
    (dir, path.display().to_string())
}

const CSV: &str = "\
metric,time,value,host
cpu,0,1.5,a
cpu,60,2.5,a
cpu,60,4.5,b
load,1970-01-01T00:01:01Z,7,
";

#[tokio::test]
async fn a_collection_from_create_to_drop() {
    let store = Arc::new(MemoryStore::new());
    let created = text(&store, "ts create m --retain 7d --rollup 1m=90d --rollup 1h").await;
    text(&store, "ts retention m --points forever --rollup 1m=forever").await;
    for kept in ["points", "7days", "1m", "2months", "1h", "for ever"] {
        assert!(created.contains(kept), "{created}");
    }
    assert_eq!(failure(&store, "ts create m").await.1, 3);
    assert_eq!(text(&store, "ts list").await, "m\n");
    let (_dir, path) = file("points.csv", CSV);
    let ingested = text(&store, &format!("ts ingest m {path} --unit s")).await;
    assert_eq!(ingested, "stored 4 points\n");

    let series = parsed(&store, "ts series m").await;
    assert_eq!(series["series"].as_array().unwrap().len(), 3);
    assert_eq!(series["series"][2], json!({"metric": "load", "tags": {}}));
    assert!(text(&store, "ts series m cpu --where host!=a").await.contains("host=b"));

    let ask = "ts query m cpu --from 0 --to 120000000000 --window 1m --aggregate max,count";
    let answer = parsed(&store, &format!("{ask} --by host")).await;
    let windows = &answer["groups"][0]["windows"];
    assert_eq!(windows[1], json!({"time_ns": 60_000_000_000_i64, "max": 2.5, "count": 1.0}));
    assert_eq!(answer["groups"][1]["tags"], json!({"host": "b"}));
    let table = text(&store, ask).await;
    assert!(table.contains("1970-01-01T00:01:00Z") && table.contains("4.5"), "{table}");
    let plot = text(&store, &format!("{ask} --plot")).await;
    assert!(plot.starts_with("max  1970-01-01T00:00:00Z to ") && plot.contains('┤'), "{plot}");
    let points = text(&store, "ts query m load --from 0 --to 100000000000 --points").await;
    assert!(points.contains("1970-01-01T00:01:01Z"), "{points}");

    assert_eq!(text(&store, "ts drop m cpu --where host=a").await, "1 series dropped\n");
    assert_eq!(text(&store, "ts drop m --all").await, "removed m\n");
    assert_eq!(failure(&store, "ts query m cpu").await.1, 3);
}

#[tokio::test]
async fn lines_that_are_no_points_are_named() {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let lines = [
        r#"{"metric": "cpu", "time": 1, "value": 1, "tags": {"host": "a"}}"#,
        r#"{"metric": "cpu", "time": 2, "value": "x"}"#,
        r#"{"time": 3, "value": 1}"#,
        r#"{"metric": "cpu", "time": 4, "value": 1, "host": "a"}"#,
    ];
    let (_dir, path) = file("points.jsonl", &lines.join("\n"));
    let (message, code) = failure(&store, &format!("ts ingest m {path} --unit ns")).await;
    assert!(message.starts_with("nothing was stored: line 2: "), "{message}");
    assert_eq!(code, 2);
    let done = parsed(&store, &format!("ts ingest m {path} --unit ns --skip-bad 3")).await;
    assert_eq!(done, json!({"points": 1, "too_old": 0, "skipped": 3, "replaced": 0}));
    let done =
        parsed(&store, &format!("ts ingest m {path} --unit ns --skip-bad 3 --metric other")).await;
    assert_eq!(done["points"], 2);
    let repeated = r#"{"metric": "cpu", "time": 1, "value": 1, "tags": {"a": "1", "a": "2"}}"#;
    let (_dir, path) = file("points.jsonl", repeated);
    let (message, _) = failure(&store, &format!("ts ingest m {path}")).await;
    assert!(message.contains("line 1: ") && message.contains("tag \"a\""), "{message}");

    for (content, expected) in [
        ("metric,time\ncpu,1\n", "no column \"value\"; the first row has metric, time"),
        ("", "the input is empty"),
        ("metric,time,value\ncpu,1\n", "line 2: 2 fields instead of 3"),
        (
            "metric,time,value\ncpu,2024,1\ncpu,2025,NaN\n",
            "line 3: value NaN is not a finite number",
        ),
        ("metric,time,value\ncpu,noon,1\n", "line 2: time \"noon\" is neither"),
        ("metric,time,value\n,1,1\n", "line 2: the metric is missing"),
        ("metric,time,value\ncpu,1,\n", "line 2: the value is missing"),
        ("metric,time,value\ncpu,1,\"1,250\"\n", "1250 with --decimal-point, 1.25 with"),
        ("metric,time,value\ncpu,01/02/2024,1\n", "--date-order dmy"),
        ("metric,time,value\ncpu,2024-03-04,1\ncpu,1772434800,1\n", "line 3: time 1772434800"),
        ("metric,time,value\ncpu,20240304,1\ncpu,20241304,1\n", "line 3: time 20241304 is not"),
        ("metric,time,value\ncpu,2024-02-30,1\n", "a date must exist"),
        ("metric\ttime\tvalue\ncpu\t25.03.2024\t1.250\n", "is ambiguous"),
        (",metric,time,value\n0,cpu,1,1\n", "column 1 has no name"),
        ("metric,time,value,value\ncpu,1,1,2\n", "two columns are named"),
    ] {
        let (_dir, path) = file("points.csv", content);
        let (message, code) = failure(&store, &format!("ts ingest m {path}")).await;
        assert!(message.contains(expected), "{message}");
        assert_eq!(code, 2, "{message}");
    }
}

#[tokio::test]
async fn retention_is_shown_changed_and_enforced() {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let (_dir, path) = file("points.csv", CSV);
    text(&store, &format!("ts ingest m {path} --unit s")).await;
    let kept = parsed(&store, "ts retention m --points 1d --rollup 1m=2d").await;
    assert_eq!(kept["retention_ns"], 86_400_000_000_000_i64);
    let (message, code) = failure(&store, "ts retention m --rollup 5m=3d").await;
    assert!(message.contains("no roll-up of 5m"), "{message}");
    assert_eq!(code, 2);
    assert_eq!(failure(&store, "ts retention m --points 3d").await.1, 2);
    let deleted = parsed(&store, "ts retention m --run").await;
    assert_eq!(deleted["series"], 3);
    let again = parsed(&store, "ts retention m --run").await;
    assert_eq!(again, json!({"series": 0, "keys": 0}));
    let (_dir, path) = file("late.csv", CSV);
    let (message, code) = failure(&store, &format!("ts ingest m {path} --unit s")).await;
    assert!(message.starts_with("4 points were not stored") && code == 2, "{message}");
}

#[tokio::test]
async fn line_protocol_loads_with_its_numbers_and_a_query_covers_all_of_it() {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let lines =
        "# DML\ndisk,host=a used=5i,mode=\"rw\" 1772434800\ndisk,host=a used=7 1772521200\n";
    let (_dir, path) = file("export.txt", lines);
    assert_eq!(text(&store, &format!("ts ingest m {path}")).await, "stored 2 points\n");
    let total = parsed(&store, "ts query m disk_used --aggregate sum").await;
    let window = json!({"time_ns": 1_772_434_800_000_000_000_i64, "sum": 12.0});
    assert_eq!(total["groups"][0]["windows"], json!([window]));
    let latest = parsed(&store, "ts latest m disk_used").await;
    assert_eq!(latest["series"][0]["points"], json!([[1_772_521_200_000_000_000_i64, 7.0]]));
    let (_dir, path) = file("export.txt", "disk io_time=1 1772434800\ndisk_io time=2 1772434801\n");
    let (message, _) = failure(&store, &format!("ts ingest m {path}")).await;
    assert!(message.contains("would both become the metric"), "{message}");
}

/// The points of a file, as `ts query --points` prints them.
async fn stored(name: &str, content: &str, options: &str) -> Vec<Json> {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let (_dir, path) = file(name, content);
    text(&store, &format!("ts ingest m {path} {options}")).await;
    let ask = "ts query m temp --from 0 --to 2030-01-01T00:00:00Z --points";
    let series = parsed(&store, ask).await["series"].take();
    series.as_array().unwrap().clone()
}

#[tokio::test]
async fn points_are_the_same_however_the_file_was_saved() {
    let points = json!([[1_772_434_800_250_000_000_i64, 21.5]]);
    let expected = [json!({"metric": "temp", "tags": {"room": "hall"}, "points": points})];
    for (name, content, options) in [
        ("a.csv", "metric,time,value,room\ntemp,1772434800.25,21.5,hall\n", "--unit s"),
        ("a.csv", "metric, time, value, room\n temp , 2026-03-02T07:00:00.25Z, 21.5, hall\n", ""),
        (
            "a.CSV",
            "Time;Value;Metric;room;\r\n2026-03-02 09:00:00.250+02:00;21,5;temp;hall;\r\n",
            "--decimal-comma",
        ),
        (
            "a.tsv",
            "\u{feff}time\tvalue\tmetric\troom\r1772434800250\t2.15e1\ttemp\thall\r",
            "--unit ms",
        ),
        (
            "a.jsonl",
            "\n{\"time\":1772434800.25,\"value\":\"21.5\",\"metric\":\"temp\",\"tags\":{\"room\":\"hall\"}}\n\n",
            "--unit s",
        ),
    ] {
        assert_eq!(stored(name, content, options).await, expected, "{content}");
    }
}

#[tokio::test]
async fn annotated_tables_of_influxdb_are_read() {
    let table = |number: &str, row: &str| {
        format!(
            "#group,false,false,true,false,false,true,true\n#datatype,string,long,dateTime:RFC3339,\
             dateTime:RFC3339,double,string,string\n#default,_result,,,,,,\n\
             ,result,table,_start,_time,_value,_field,_measurement,{row}\n,,{number},\
             2026-03-02T00:00:00Z,2026-03-02T07:00:00Z,20.5,value,temp,hall\n\n"
        )
    };
    let found = stored("a.csv", &(table("0", "room") + &table("1", "floor")), "").await;
    let tags: Vec<&Json> = found.iter().map(|series| &series["tags"]).collect();
    assert_eq!(tags, [&json!({"floor": "hall"}), &json!({"room": "hall"})]);
}

#[tokio::test]
async fn the_unit_is_detected_unless_the_times_could_be_dates() {
    for time in ["1772434800", "1772434800000"] {
        let found = stored("a.csv", &format!("metric,time,value\ntemp,{time},1\n"), "").await;
        assert_eq!(found[0]["points"], json!([[1_772_434_800_000_000_000_i64, 1.0]]));
    }
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let (_dir, path) = file("a.csv", "metric,time,value\ntemp,2024030410,1\ntemp,2024030411,2\n");
    let (message, code) = failure(&store, &format!("ts ingest m {path} --skip-bad 9")).await;
    assert!(message.contains("did you mean --unit s?") && code == 2, "{message}");
}

#[tokio::test]
async fn formats_are_decided_per_column() {
    let (first, second) = (1_709_510_400_000_000_000_i64, 1_711_324_800_000_000_000_i64);
    let points = json!([[first, 1250.0], [second, 21.5]]);
    for (rows, options) in [
        ("temp;2024-03-04;1.250\ntemp;2024-03-25;21,5", "--decimal-comma"),
        ("temp;04.03.2024;1.250\ntemp;25.03.2024;21,5", ""),
        ("temp;3/4/2024;1,250\ntemp;3/25/2024 12:00 AM;21.5", ""),
        ("temp;20240304;1250\ntemp;20240325;21.5", ""),
        ("temp;2024-03-04T02:00:00+02:00;1250\ntemp;2024-03-24T19:00:00-05:00;21.5", ""),
    ] {
        let content = format!("metric;time;value\n{rows}\n");
        assert_eq!(stored("a.csv", &content, options).await[0]["points"], points, "{rows}");
    }
    for (row, options) in [
        ("temp,04/03/2024,\"1,250\"", "--date-order dmy --decimal-point"),
        ("temp,03/04/2024,1.250", "--date-order mdy --decimal-comma"),
    ] {
        let found = stored("a.csv", &format!("metric,time,value\n{row}\n"), options).await;
        assert_eq!(found[0]["points"], json!([[first, 1250.0]]));
    }
}

#[tokio::test]
async fn points_that_overwrite_each_other_are_counted() {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let (_dir, path) = file("a.csv", "metric,time,value\na,1,1\nb,1,2\na,1,3\n");
    let ingest = format!("ts ingest m {path} --unit s --keep-last");
    assert_eq!(parsed(&store, &ingest).await["replaced"], 1);
}

#[tokio::test]
async fn a_drop_takes_only_the_series_that_were_meant() {
    let store = Arc::new(MemoryStore::new());
    text(&store, "ts create m").await;
    let (_dir, path) = file("points.csv", "time,value,site\n1,1,a\n1,2,\"a,b\"\n1,3,c\n");
    text(&store, &format!("ts ingest m {path} --unit s --metric rain")).await;
    for (condition, problem) in [
        ("site=a,b", "both a list and a value"),
        ("sight!=c", "excludes no series"),
        ("site!=C", "excludes no series"),
        ("site!=a,C", "excludes no series"),
        ("!sight", "excludes no series"),
    ] {
        let (message, _) = failure(&store, &format!("ts drop m rain --where {condition}")).await;
        assert!(message.contains(problem), "{condition}: {message}");
    }
    for condition in [r#"site="a,b""#, "site!=c"] {
        let dropped = text(&store, &format!("ts drop m rain --where {condition}")).await;
        assert_eq!(dropped, "1 series dropped\n");
    }
    let left = parsed(&store, "ts series m").await;
    assert_eq!(left["series"], json!([{"metric": "rain", "tags": {"site": "c"}}]));
}
