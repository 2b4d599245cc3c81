#![allow(clippy::unwrap_used, clippy::panic)]

mod tables;

use std::path::Path;

use aspen_core::{KeyRange, MemoryStore, ScanRequest, WriteCommand};
use clap::Parser;
use serde_json::Value as Json;

use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Imports into a cluster; answers what was printed, with the warnings first.
async fn import_into(
    store: &Arc<MemoryStore>,
    cluster: u8,
    path: &Path,
    rest: &str,
) -> Result<String, String> {
    let line = format!("aspen import {} {rest}", path.display());
    let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
    let Command::Import(args) = cli.command else { panic!("another command") };
    let sink = Captured::default();
    let mut output = Output::new(cli.global.json, Box::new(sink.clone()));
    if !cli.global.json {
        output = output.with_remarks(Box::new(sink.clone()));
    }
    let cluster = Some(ClusterId::new([cluster; 16]));
    let result = run(store.clone(), cluster, &Default::default(), *args, &mut output).await;
    result.map(|()| sink.text()).map_err(|error| error.to_string())
}

async fn entries(store: &MemoryStore) -> Vec<(String, String)> {
    let page = store.scan(ScanRequest::new(KeyRange::all())).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let entries = page.entries.iter();
    entries.map(|it| (text(it.key.as_bytes()), text(it.value.as_bytes()))).collect()
}

fn file(content: &[u8]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    file
}

#[tokio::test]
async fn a_table_is_the_same_however_it_was_saved() {
    let utf16 =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for (saved, rest) in [
        ("name,size\nbolt,5\nnut,8\n".as_bytes().to_vec(), "--format csv --header"),
        (
            "\u{feff}\"bolt\";\"5\"\r\n\r\n\"nut\";\"8\"\r\n;\r\n".as_bytes().to_vec(),
            "--format csv",
        ),
        (utf16("\u{feff}bolt\t5\r\nnut\t8"), "--format tsv"),
        (utf16("bolt\t5\r\nnut\t8\r\n"), "--format csv --encoding utf-16le"),
        (b"sep=|\nbolt|5\nnut|8\n".to_vec(), "--format csv"),
        (b"bolt, 5\rnut, 8\r".to_vec(), "--format csv --trim"),
        (b"bolt|5\nnut|8\n".to_vec(), "--format csv --separator |"),
        (b"name, size\nbolt, 5\nnut, \"8\"\n".to_vec(), "--format csv --header"),
    ] {
        let store = Arc::new(MemoryStore::new());
        let printed = import_into(&store, 1, file(&saved).path(), rest).await.unwrap();
        assert!(printed.ends_with("imported 2 records\n"), "{printed}");
        let expected = [("bolt", "5"), ("nut", "8")].map(|(key, value)| (key.into(), value.into()));
        assert_eq!(entries(&store).await, expected, "{:?}", String::from_utf8_lossy(&saved));
    }
}

#[tokio::test]
async fn what_cannot_be_told_is_refused_before_anything_is_written() {
    for (saved, rest, problem) in [
        (&b"M4;0,05\nM5;0,08\n"[..], "--format csv", "commas and semicolons"),
        (b"a,1\nb,gr\xfcn\n", "--format csv", "line 2: not UTF-8 text (byte 0xfc)"),
        (
            b"a\t1\nb 2\n",
            "--format tsv",
            "line 2: missing column: the row has only one cell, \"b 2\"",
        ),
        (b"PK\x03\x04", "--format csv", "save the table as CSV"),
        (b"a,{\"x\":1,\"y\":2}\n", "--format csv", "--format csv-raw"),
        (b"Stock in March\nkey,value\na,b\n", "--format csv --header", "--skip-lines 1"),
        (b"a,1\n", "--format jsonl --trim", "require --format csv"),
    ] {
        let store = Arc::new(MemoryStore::new());
        let refused = import_into(&store, 1, file(saved).path(), rest).await.unwrap_err();
        assert!(refused.contains(problem), "{refused}");
        assert_eq!(entries(&store).await, [], "{refused}");
    }
}

/// The first record was taken for names.
#[tokio::test]
async fn records_in_json_have_no_header() {
    let store = Arc::new(MemoryStore::new());
    let input = file(b"{\"key\":\"a\",\"value\":\"1\"}\n");
    import_into(&store, 1, input.path(), "--format jsonl --header").await.unwrap();
    assert_eq!(entries(&store).await.len(), 1);
}

#[tokio::test]
async fn a_dry_run_shows_records_and_writes_nothing() {
    let store = Arc::new(MemoryStore::new());
    let input = file("bolt;5\nnut;8\n".repeat(8).as_bytes());
    let shown = import_into(&store, 1, input.path(), "--format csv --dry-run --prefix p/").await;
    let (shown, summary) =
        (shown.unwrap(), "16 records, 14 of them overwritten by a later line; no");
    assert!(shown.contains("p/bolt") && shown.contains(summary), "{shown}");
    let json = import_into(&store, 1, input.path(), "--format csv --dry-run --json").await;
    let json: Json = serde_json::from_str(&json.unwrap()).unwrap();
    assert_eq!(json["first"][1], json!({"key": "nut", "value": "8"}));
    assert_eq!((&json["records"], json["first"].as_array().unwrap().len()), (&json!(16), 10));
    assert_eq!(entries(&store).await, []);
}

/// A restore into an empty store wrote nothing and reported success.
#[tokio::test]
async fn a_finished_state_file_belongs_to_its_store() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    let rest = format!("--format tsv --resume {}", dir.path().join("state").display());
    let input = file(b"a\t1\nb\t2\n");
    assert_eq!(import_into(&store, 1, input.path(), &rest).await.unwrap(), "imported 2 records\n");
    let again = import_into(&store, 1, input.path(), &rest).await.unwrap();
    assert_eq!(again, "nothing was left to import after 2 records\n");
    let elsewhere = import_into(&Arc::new(MemoryStore::new()), 2, input.path(), &rest).await;
    assert!(elsewhere.unwrap_err().contains("into another cluster; remove it"));
    store.write(WriteCommand::DeleteRange { range: KeyRange::all() }).await.unwrap();
    let emptied = import_into(&store, 1, input.path(), &rest).await.unwrap_err();
    assert!(emptied.contains("records b as imported, but the store does not"), "{emptied}");
}

/// The last batch is empty then, and saved that the input ends in nothing.
#[tokio::test]
async fn an_input_that_ends_behind_a_batch_goes_on() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    let state = dir.path().join("state");
    let rest = format!("--format tsv --batch 2 --resume {}", state.display());
    let input = file(b"a\t1\nb\t2\n");
    import_into(&store, 1, input.path(), &rest).await.unwrap();
    std::fs::write(input.path(), "a\t1\nb\t2\nc\t3\n").unwrap();
    let more = import_into(&store, 1, input.path(), &rest).await.unwrap();
    let warning = "aspen: resuming after line 2; duplicates of earlier lines are not reported";
    assert_eq!(more, format!("{warning}\nimported 1 records after 2 earlier ones\n"));
    assert_eq!(entries(&store).await.len(), 3);
}
