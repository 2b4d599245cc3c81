#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::{
    Key, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest, ShardId,
    TransactionOutcome, Value, WatchError, WatchStream, WriteCommand, WriteError, runtime,
};
use async_trait::async_trait;
use clap::Parser;
use serde_json::Value as Json;

use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

async fn watched(arguments: &[&str], json: bool) -> String {
    let store = MemoryStore::new();
    let key = || Key::try_from("k/1").unwrap();
    store.set(key(), Value::try_from("one").unwrap()).await.unwrap();
    store.set(key(), Value::try_from("two").unwrap()).await.unwrap();
    store.delete(key()).await.unwrap();
    let line = ["aspen", "watch", "--rev", "1"].iter().chain(arguments);
    let Command::Watch(args) = Cli::try_parse_from(line).unwrap().command else {
        unreachable!("the arguments begin with watch")
    };
    let sink = Captured::default();
    let mut output = Output::new(json, Box::new(sink.clone()));
    run(&store, args, &mut output).await.unwrap();
    sink.text()
}

#[tokio::test]
async fn a_line_tells_revision_kind_key_and_value() {
    let told = watched(&["--prefix", "k/", "--events", "3", "--previous"], false).await;
    let expected = "1 put k/1 one\n2 put k/1 two (before: one)\n3 delete k/1 (before: two)\n";
    assert_eq!(told, expected);
    let told = watched(&["k/1", "--deletes", "--events", "1"], false).await;
    assert_eq!(told, "3 delete k/1\n");
}

/// The position that one watch prints is where the next one continues.
#[tokio::test]
async fn a_watch_continues_after_a_position() {
    let told = watched(&["--events", "2", "--progress"], false).await;
    assert_eq!(told, "1 put k/1 one\n2 put k/1 two\n");
    let args = Cli::try_parse_from(["aspen", "watch", "--after", "2", "--events", "1"]).unwrap();
    let Command::Watch(args) = args.command else { unreachable!("it is a watch") };
    let (store, key) = (MemoryStore::new(), Key::try_from("k").unwrap());
    for value in ["one", "two", "three"] {
        store.set(key.clone(), Value::try_from(value).unwrap()).await.unwrap();
    }
    let sink = Captured::default();
    run(&store, args, &mut Output::new(false, Box::new(sink.clone()))).await.unwrap();
    assert_eq!(sink.text(), "3 put k three\n");
    assert!(Cli::try_parse_from(["aspen", "watch", "--after", "0:1,0:2"]).is_err());
}

#[tokio::test]
async fn json_holds_the_whole_entry() {
    let told = watched(&["--events", "2"], true).await;
    let second: Json = serde_json::from_str(told.lines().nth(1).unwrap()).unwrap();
    assert_eq!((&second["type"], &second["created"]), (&json!("put"), &json!(false)));
    assert_eq!((&second["revision"], &second["value"]), (&json!(2), &json!("two")));
}

/// A cluster that can be cut off: its reads fail then, and its watches are silent.
#[derive(Default)]
struct Cluster {
    store: MemoryStore,
    is_gone: AtomicBool,
}

#[async_trait]
impl KeyValueStore for Cluster {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        match self.is_gone.load(Ordering::Relaxed) {
            true => Err(ReadError::Timeout("nobody answers".to_owned())),
            false => self.store.scan(request).await,
        }
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

#[async_trait]
impl Watch for Cluster {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        self.store.watch(request).await
    }
}

/// Runs a command line; answers its remarks and its exit code.
async fn remarks(cluster: &Cluster, line: &str) -> (String, u8) {
    let words = ["aspen", "watch"].into_iter().chain(line.split_whitespace());
    let Command::Watch(args) = Cli::try_parse_from(words).unwrap().command else {
        panic!("the line begins with watch")
    };
    let remarks = Captured::default();
    let output = Output::new(false, Box::new(Captured::default()));
    let mut output = output.with_remarks(Box::new(remarks.clone()));
    let result = run(cluster, args, &mut output).await;
    (remarks.text(), result.err().map_or(0, |error| error.status().code()))
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_told_and_outlasted() {
    let cluster = Cluster::default();
    let outage = async {
        runtime::sleep(Duration::from_secs(60)).await;
        cluster.is_gone.store(true, Ordering::Relaxed);
        runtime::sleep(Duration::from_secs(60)).await;
        cluster.is_gone.store(false, Ordering::Relaxed);
        runtime::sleep(Duration::from_secs(60)).await;
        cluster.store.set(Key::try_from("k").unwrap(), Value::default()).await.unwrap();
    };
    let (told, ()) = tokio::join!(remarks(&cluster, "--events 1"), outage);
    let expected = "aspen: the cluster is not responding; waiting for it\n\
                    aspen: the cluster is responding again\n";
    assert_eq!(told, (expected.to_owned(), 0));
}

#[tokio::test(start_paused = true)]
async fn a_watch_gives_up_when_it_was_asked_to() {
    let cluster = Cluster::default();
    let began = runtime::now();
    let leaving = async {
        runtime::sleep(Duration::from_secs(300)).await;
        cluster.is_gone.store(true, Ordering::Relaxed);
    };
    let ((_, code), ()) = tokio::join!(remarks(&cluster, "--give-up-after 30s"), leaving);
    let lasted = (runtime::now() - began).as_secs();
    assert_eq!(code, 1);
    assert!((325..=331).contains(&lasted), "{lasted} s");
}

#[tokio::test]
async fn a_revision_of_the_future_is_told() {
    let cluster = Cluster::default();
    let put = async || {
        cluster.store.set(Key::try_from("k").unwrap(), Value::default()).await.unwrap();
    };
    put().await;
    // The next revision is where to continue, not a mistake.
    let (next, ()) = tokio::join!(remarks(&cluster, "--rev 2 --events 1"), put());
    assert_eq!(next, (String::new(), 0));
    let later = async {
        put().await;
        put().await;
    };
    let ((told, _), ()) = tokio::join!(remarks(&cluster, "--rev 4 --events 1"), later);
    assert!(told.contains("revision 4 is in the future (the newest is 2)"), "{told}");
}

#[tokio::test(start_paused = true)]
async fn a_table_is_printed_and_then_followed() {
    let (store, namespace) = (Arc::new(MemoryStore::new()), Namespace::default());
    let key = aspen_layers::table::TableKeys::new(&namespace, "t").subspace().pack(&(7,)).unwrap();
    store.set(key.clone(), Value::try_from("[\n1]").unwrap()).await.unwrap();
    let watch = async |start: &str| -> Vec<Json> {
        let line = ["aspen", "watch", "--table", "t", "--events", "1", start];
        let Command::Watch(args) = Cli::try_parse_from(line).unwrap().command else { panic!() };
        let sink = Captured::default();
        let mut output = Output::new(false, Box::new(sink.clone()));
        run_in(store.clone(), &namespace, args, &mut output).await.unwrap();
        sink.text().lines().map(|line| line.parse().unwrap()).collect()
    };
    let delete = async {
        runtime::sleep(Duration::from_secs(1)).await;
        store.delete(key).await.unwrap();
    };
    let (lines, ()) = tokio::join!(watch("--initial"), delete);
    assert_eq!(lines[0]["changes"][0]["value"], json!([1]));
    assert_eq!(lines[2]["changes"][0]["type"], "delete");
    let after = format!("--after={}", lines[1]["position"].as_str().unwrap());
    assert_eq!(watch(&after).await, lines[1..]);
}

#[test]
fn only_a_feed_takes_a_namespace() {
    for (flag, is_feed) in [("--table", true), ("--collection", true), ("--prefix", false)] {
        let cli = Cli::try_parse_from(["aspen", "--namespace", "app/", "watch", flag, "a"]);
        assert_eq!(cli.unwrap().namespace().ok(), is_feed.then(|| "app/".parse().unwrap()));
    }
}
