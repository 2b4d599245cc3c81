#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;

use aspen_client::txn::CrossShardStore;
use aspen_core::{
    Key, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, Rejection, ScanPage,
    ScanRequest, TransactionOutcome, Value, WriteCommand, WriteError,
};
use async_trait::async_trait;
use clap::Parser;
use serde_json::{Value as Json, json};

use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Runs a `kv` command line against a store; answers what it printed and its exit code.
async fn aspen(store: &dyn KeyValueStore, line: &[&str]) -> (String, u8) {
    let words = ["aspen", "kv"].iter().chain(line);
    let cli = Cli::try_parse_from(words).unwrap();
    let namespace = cli.namespace().unwrap();
    let Command::Kv { command, .. } = cli.command else { panic!("only kv commands here") };
    let sink = Captured::default();
    let mut output = Output::new(cli.global.json, Box::new(sink.clone()));
    let result =
        run(store, Some(&namespace), LeaseSource::Group(&MemoryStore::new()), command, &mut output)
            .await;
    (sink.text(), result.err().map_or(0, |error| error.status().code()))
}

async fn json(store: &MemoryStore, line: &[&str]) -> Json {
    let (text, _) = aspen(store, &[line, &["--json"]].concat()).await;
    serde_json::from_str(&text).unwrap()
}

#[tokio::test]
async fn set_get_and_del() {
    let store = MemoryStore::new();
    assert_eq!(aspen(&store, &["set", "a", "hello"]).await, ("ok, revision 1\n".to_owned(), 0));
    assert_eq!(aspen(&store, &["get", "a"]).await, ("hello\n".to_owned(), 0));
    assert_eq!(aspen(&store, &["get", "a", "--hex"]).await.0, "68656c6c6f\n");
    assert_eq!(aspen(&store, &["get", "a", "missing"]).await, ("hello\n".to_owned(), 3));
    assert!(aspen(&store, &["get", "a", "--meta"]).await.0.contains("version"));
    assert_eq!(aspen(&store, &["del", "a", "b"]).await, ("1 deleted\n".to_owned(), 0));
    assert_eq!(aspen(&store, &["get", "a"]).await.1, 3);
    assert_eq!(aspen(&store, &["get", "a", "--at", "1"]).await.0, "hello\n");
    assert_eq!(aspen(&store, &["get", "a", "--at", "99"]).await.1, 2);
    assert_eq!(aspen(&store, &["get", ""]).await.1, 2);
}

#[tokio::test]
async fn keys_that_are_printed_can_be_given_back() {
    let store = MemoryStore::new();
    for key in ["größe", r"C:\dir", "it's"] {
        aspen(&store, &["set", key, "v"]).await;
    }
    aspen(&store, &["set", "00ff", "v", "--hex-keys"]).await;
    let (hex, _) = aspen(&store, &["scan", "--keys-only", "--hex"]).await;
    assert_eq!(hex.lines().count(), 4);
    for key in hex.lines() {
        assert_eq!(aspen(&store, &["get", key, "--hex-keys"]).await.1, 0, "{key}");
    }
    let (plain, _) = aspen(&store, &["scan", "--keys-only", "--from", "A"]).await;
    assert_eq!(plain, "C:\\dir\ngröße\nit's\n");
    for key in plain.lines() {
        assert_eq!(aspen(&store, &["get", key]).await.1, 0, "{key}");
    }
}

#[tokio::test]
async fn values_may_begin_with_a_dash() {
    let store = MemoryStore::new();
    assert_eq!(aspen(&store, &["set", "-1", "-5"]).await.1, 0);
    assert_eq!(aspen(&store, &["cas", "-1", "-6", "--expect", "-5"]).await.1, 0);
    assert_eq!(aspen(&store, &["get", "-1"]).await.0, "-6\n");
    let certificate = "-----BEGIN CERTIFICATE-----";
    assert_eq!(aspen(&store, &["set", "cert", certificate, "--ttl", "60"]).await.1, 0);
    assert_eq!(aspen(&store, &["cas", "cert", "-x", "--expect", certificate]).await.1, 0);
    assert_eq!(aspen(&store, &["del", "--range", "-9", "-1"]).await.0, "0 deleted\n");
}

#[tokio::test]
async fn a_value_is_printed_as_it_is_asked_for() {
    let store = MemoryStore::new();
    let counter = Value::new(3_u64.to_le_bytes().to_vec()).unwrap();
    store.set(Key::try_from("n").unwrap(), counter).await.unwrap();
    aspen(&store, &["set", "text", "40"]).await;
    assert_eq!(aspen(&store, &["get", "n", "text", "--number"]).await.0, "3\n40\n");
    assert_eq!(json(&store, &["get", "text", "--number"]).await["entries"][0]["number"], 40);
    assert_eq!(json(&store, &["get", "n"]).await["entries"][0]["number"], 3);
    assert_eq!(aspen(&store, &["get", "text", "--raw"]).await.0, "40");
    assert!(aspen(&store, &["scan"]).await.0.contains("3 (number)"));
    aspen(&store, &["set", "text", "forty"]).await;
    assert_eq!(aspen(&store, &["get", "text", "--number"]).await.1, 2);
}

#[tokio::test]
async fn a_reply_over_several_shards_has_no_revision() {
    let shards = (0..4).map(|_| Arc::new(MemoryStore::new())).collect();
    let store = CrossShardStore::new(shards).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("txn");
    let puts: String = (0..20).map(|key| format!("put {key} v\n")).collect();
    std::fs::write(&path, format!("\n{puts}")).unwrap();
    let file = path.to_str().unwrap();
    assert!(aspen(&store, &["txn", file]).await.0.starts_with("succeeded\n"));
    for line in [&["txn", file][..], &["scan"], &["scan", "--count"], &["get", "1", "2", "3", "4"]]
    {
        let (text, code) = aspen(&store, &[line, &["--json"]].concat()).await;
        let reply: Json = serde_json::from_str(&text).unwrap();
        assert_eq!((code, &reply["revision"]), (0, &Json::Null), "{line:?}");
        assert!(!text.contains("4611686018427387904"), "{text}");
    }
    assert!(!aspen(&store, &["get", "1", "2", "3", "4", "--meta"]).await.0.contains("revision"));
    let (deleted, _) = aspen(&store, &["del", "--all", "--json"]).await;
    assert_eq!(deleted, "{\"deleted\":20,\"revision\":null}\n");
}

#[tokio::test]
async fn get_as_json() {
    let store = MemoryStore::new();
    aspen(&store, &["set", "ff", "v", "--hex-keys"]).await;
    let found = json(&store, &["get", "ff", "00", "--hex-keys"]).await;
    assert_eq!(found["revision"], 1);
    assert_eq!(found["entries"][0]["key_base64"], "/w==");
    assert_eq!(found["entries"][0]["value"], "v");
    assert_eq!(found["entries"][1]["found"], false);
}

#[tokio::test]
async fn values_come_from_files_byte_for_byte() {
    let store = MemoryStore::new();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("value");
    std::fs::write(&path, "line\n").unwrap();
    aspen(&store, &["set", "a", "--file", path.to_str().unwrap()]).await;
    assert_eq!(json(&store, &["get", "a"]).await["entries"][0]["value"], "line\n");
    assert_eq!(aspen(&store, &["set", "a", "--file", "/does/not/exist"]).await.1, 1);
}

#[tokio::test]
async fn scans_page_count_and_reverse() {
    let store = MemoryStore::new();
    for key in ["a/1", "a/2", "a/3", "b/1"] {
        aspen(&store, &["set", key, "v"]).await;
    }
    assert_eq!(aspen(&store, &["scan", "--count", "--prefix", "a/"]).await.0, "3\n");
    let keys = aspen(&store, &["scan", "--keys-only", "--from", "a/2", "--to", "b/1"]).await;
    assert_eq!(keys.0, "a/2\na/3\n");
    let keys = aspen(&store, &["scan", "--keys-only", "--reverse", "--limit", "2"]).await;
    assert_eq!(keys.0, "b/1\na/3\n");
    let page = json(&store, &["scan", "--limit", "1"]).await;
    assert_eq!((&page["more"], &page["entries"][0]["key"]), (&json!(true), &json!("a/1")));
    let all = aspen(&store, &["scan", "--all", "--limit", "3", "--keys-only", "--json"]).await.0;
    assert_eq!(all.lines().count(), 3);
    assert!(aspen(&store, &["scan"]).await.0.contains("a/3"));
    for n in 0..2_500 {
        store
            .set(format!("c/{n}").as_str().try_into().unwrap(), "".try_into().unwrap())
            .await
            .unwrap();
    }
    let all = json(&store, &["scan", "c/"]).await;
    assert_eq!((all["entries"].as_array().unwrap().len(), &all["more"]), (2_500, &json!(false)));
    assert_eq!(json(&store, &["scan", "c/", "--limit", "1001"]).await["count"], 1_001);
}

#[tokio::test]
async fn the_keys_of_a_layer_are_refused() {
    let (store, key) = (MemoryStore::new(), "coordination/queue/jobs\0x");
    for line in [&["set", key, "1"][..], &["del", key], &["cas", key, "1", "--absent"]] {
        assert_eq!(aspen(&store, line).await.1, 2, "{line:?}");
    }
    assert_eq!(store.revision().get(), 0);
}

#[tokio::test]
async fn cas_tells_by_its_exit_code() {
    let store = MemoryStore::new();
    assert_eq!(aspen(&store, &["cas", "a", "1", "--absent"]).await.1, 0);
    let (text, code) = aspen(&store, &["cas", "a", "2", "--absent"]).await;
    assert_eq!(code, 3);
    assert!(text.contains("a = 1"), "{text}");
    assert_eq!(aspen(&store, &["cas", "a", "2", "--expect", "1"]).await.1, 0);
    assert_eq!(aspen(&store, &["get", "a"]).await.0, "2\n");
}

#[tokio::test]
async fn txn_runs_the_branch_and_names_wrong_fields() {
    let store = MemoryStore::new();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("txn.json");
    let file = path.to_str().unwrap();
    std::fs::write(
        &path,
        r#"{"compare": [{"key": "a", "target": "version", "value": 0}],
            "then": [{"put": {"key": "a", "value": "1"}}], "else": [{"get": {"key": "a"}}]}"#,
    )
    .unwrap();
    let first = json(&store, &["txn", file]).await;
    assert_eq!(first["succeeded"], true);
    assert_eq!(first["results"][0]["put"]["version"], 1);
    let (text, code) = aspen(&store, &["txn", file]).await;
    assert_eq!(code, 3);
    assert!(text.contains("get: a = 1"), "{text}");
    std::fs::write(&path, r#"{"then": [{"put": {"kee": "a"}}]}"#).unwrap();
    assert_eq!(aspen(&store, &["txn", file]).await.1, 2);
}

#[tokio::test]
async fn del_takes_prefixes_and_ranges() {
    let store = MemoryStore::new();
    for key in ["a1", "a2", "b1", "b2", "c1"] {
        aspen(&store, &["set", key, "v"]).await;
    }
    assert_eq!(aspen(&store, &["del", "--prefix", "a"]).await.0, "2 deleted\n");
    assert_eq!(aspen(&store, &["del", "--range", "b", "c"]).await.0, "2 deleted\n");
    assert_eq!(aspen(&store, &["scan", "--keys-only"]).await.0, "c1\n");
    for unset in [&["del", "--prefix", ""][..], &["del", "--range", "", "z"], &["del", ""]] {
        assert_eq!(aspen(&store, unset).await.1, 2, "{unset:?}");
    }
    assert_eq!(aspen(&store, &["del", "--all"]).await.0, "1 deleted\n");
}

#[tokio::test]
async fn del_leaves_tables_unless_it_clears_their_namespace() {
    let store = MemoryStore::new();
    for key in ["t1", "tz", "table/orders/\u{14}", "app/table/orders/\u{14}"] {
        aspen(&store, &["set", key, "1"]).await;
    }
    assert_eq!(aspen(&store, &["del", "--prefix", "t"]).await.0, "2 deleted\n");
    assert_eq!(aspen(&store, &["del", "--range", "s", "u"]).await.0, "0 deleted\n");
    for prefix in ["table/", "app/"] {
        assert_eq!(aspen(&store, &["del", "--prefix", prefix]).await.1, 2, "{prefix}");
    }
    for outside in [&["--prefix", "z"][..], &["--all"]] {
        let del = [&["del", "--namespace", "app/"], outside].concat();
        assert_eq!(aspen(&store, &del).await.1, 2, "{outside:?}");
    }
    let clear = ["del", "--prefix", "app/", "--namespace", "app/"];
    assert_eq!(aspen(&store, &clear).await.0, "1 deleted\n");
    assert_eq!(aspen(&store, &["del", "--all"]).await.0, "1 deleted\n");
}

/// A store with small limits: no write deletes a range of more than 2 keys, no page holds more.
struct SmallLimitsStore(MemoryStore);

#[async_trait]
impl KeyValueStore for SmallLimitsStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.0.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.0.scan(ScanRequest { limit: request.limit.min(2), ..request }).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        if let WriteCommand::DeleteRange { range } = &command {
            let page = self.0.scan(ScanRequest::new(range.clone())).await.unwrap();
            if page.count > 2 {
                let limit = Rejection::Invalid("DELETE_RANGE_KEYS_MAX".to_owned());
                return Err(WriteError::not_applied(limit));
            }
        }
        self.0.write(command).await
    }

    fn sole_shard(&self, range: &aspen_core::KeyRange) -> Option<aspen_core::ShardId> {
        self.0.sole_shard(range)
    }
}

/// One write deletes so many keys at most, and the command failed above that.
#[tokio::test]
async fn del_takes_more_keys_than_one_write() {
    let store = SmallLimitsStore(MemoryStore::new());
    for key in ["a", "k1", "k2", "k3", "k4", "k5", "z"] {
        aspen(&store, &["set", key, "v"]).await;
    }
    assert_eq!(aspen(&store, &["del", "--prefix", "k"]).await, ("5 deleted\n".to_owned(), 0));
    assert_eq!(aspen(&store, &["scan", "--keys-only"]).await.0, "a\nz\n");
}

#[tokio::test]
async fn a_transaction_reaches_nothing_outside_its_namespace() {
    let (store, script) = (MemoryStore::new(), tempfile::NamedTempFile::new().unwrap());
    aspen(&store, &["set", "other/1", "1"]).await;
    let txn = ["txn", script.path().to_str().unwrap(), "--namespace", "app/"];
    for operation in ["get other/1", "del other/1", "del --prefix other/"] {
        std::fs::write(&script, format!("\n{operation}\n")).unwrap();
        assert_eq!(aspen(&store, &txn).await.1, 2, "{operation}");
    }
    assert_eq!(aspen(&store, &["get", "other/1"]).await.0, "1\n");
    assert_eq!(aspen(&store, &txn[..2]).await.1, 0);
}
