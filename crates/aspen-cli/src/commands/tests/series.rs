//! Time series from ordinary tables.

use serde_json::json;

use super::Shell;

const PRICES: &str = "\
symbol,date,open,close
A,Dec 31 1969,1,2
A,\"Sat, 1 January 2000 13:00 GMT\",3,
B,29-Feb-2000 11:59 PM,5,6
B,2000-03,7,8
";

#[tokio::test]
async fn columns_are_detected_and_windows_follow_the_calendar() {
    let shell = Shell::new();
    shell.write("a.csv", PRICES);
    shell.ok("ts create m").await;
    assert_eq!(shell.ok("ts ingest m ~/a.csv").await, "stored 7 points\n");
    for (window, expected) in [
        ("1M", "1969-12-01,1 2000-01-01,3 2000-02-01,5 2000-03-01,7"),
        ("3mo", "1969-10-01,1 2000-01-01,5"),
        ("1y --no-rollups", "1969-01-01,1 2000-01-01,5"),
    ] {
        let query = format!("ts query m open --from 1960 --to 2001-01-01 --window {window}");
        let rows = shell.ok(&format!("{query} --format csv")).await.replace("T00:00:00Z", "");
        assert_eq!(rows.replace('\n', " "), format!("time,avg {expected} "));
    }
    shell.fails("ts query m open --window 1M2d", "whole number").await;
    shell.fails("ts query m open --from 01/02/2000", "unambiguous").await;
    shell.fails("ts query m open --from 1960 --by symbl", "has the tag \"symbl\"").await;
    shell.fails("ts query m open --from 1600", "1600 is not a year").await;
    for (query, remark) in
        [("opne", "no series has the metric"), ("open --from -1h", "no points between")]
    {
        let (_, remarks) = shell.run(&format!("ts query m {query}")).await.unwrap();
        assert!(remarks.contains(remark), "{remarks}");
    }
}

#[tokio::test]
async fn flags_choose_the_columns() {
    let shell = Shell::new();
    shell.write("a.csv", "from,to,station,t,p\n2000-01-01,2000-01-02,7,1,2\n");
    shell.ok("ts create m").await;
    shell.fails("ts ingest m ~/a.csv", "from, to; pass --time-column").await;
    shell.ok("ts ingest m ~/a.csv --time-column to --value-column t --tag-column station").await;
    assert_eq!(shell.ok("ts series m --format csv").await, "metric,tags\nt,station=7\n");
    assert_eq!(
        shell.column("ts query m t --from 2000 --points", "time").await,
        json!(["2000-01-02T00:00:00Z"])
    );
}
