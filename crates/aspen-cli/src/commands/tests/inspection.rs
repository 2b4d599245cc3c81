//! The commands that show keys, queues, tables, locks and unfinished operations.

use std::time::Duration;

use aspen_client::txn::Database;
use aspen_core::{KeyValueStore, Value, runtime};
use aspen_layers::coordination::{Coordinator, QueueOptions};
use aspen_layers::document::Collections;
use aspen_layers::table::TableKeys;
use serde_json::json;

use super::Shell;

#[tokio::test]
async fn redirected_output_is_whole() {
    let (shell, long) = (Shell::new(), "x".repeat(70_000));
    shell.ok(&format!("kv put k ={long}")).await;
    shell.ok("doc create c").await;
    shell.ok(&format!(r#"doc put c 1 {{"a":"{long}"}}"#)).await;
    for line in
        ["kv scan k", "kv get k --meta", "kv get --prefix k", "doc find c", "doc path c $.a"]
    {
        for format in ["table", "csv", "jsonl"] {
            assert!(shell.ok(&format!("{line} --format {format}")).await.contains(&long), "{line}");
        }
    }
    assert!(shell.ok("kv get k --format spreadsheet").await.contains("k,'=x"));
}

#[tokio::test]
async fn pages_of_csv_share_one_header() {
    let shell = Shell::new();
    shell.write("a.tsv", (0..1_001).map(|key| format!("{key}\tv\n")).collect::<String>());
    shell.ok("import ~/a.tsv").await;
    assert_eq!(shell.ok("kv scan --all --format csv").await.lines().count(), 1_002);
}

#[tokio::test]
async fn help_lists_own_flags_first() {
    let help = Shell::new().run("kv scan --help").await.unwrap_err().to_string();
    let (own, global) = help.split_once("Global options").unwrap();
    assert!(own.contains("--stale") && own.contains("--format") && global.contains("--ticket"));
}

#[tokio::test(start_paused = true)]
async fn incr_keeps_the_form_and_the_ttl() {
    let shell = Shell::new();
    shell.ok("kv put n 99 --ttl 60").await;
    assert_eq!(shell.ok("kv incr n").await, "100\n");
    assert_eq!(shell.ok("kv get n").await, "100\n");
    assert_eq!(shell.ok("kv ttl n").await, "60\n");
    assert_eq!(shell.column("kv get n --meta", "ttl_s").await, json!([60]));
    assert_eq!(shell.ok("kv incr new -5").await, "-5\n");
    assert_eq!(shell.ok("kv ttl new").await, "none\n");
    shell.ok("kv put word a").await;
    shell.fails("kv incr word", "not a number").await;
}

#[tokio::test]
async fn dead_letters_are_shown_and_retried() {
    let shell = Shell::new();
    for line in ["jobs a", "jobs b", "jobs2 c", "other d --namespace app/"] {
        shell.ok(&format!("queue send {line}")).await;
    }
    assert_eq!(shell.column("queue peek jobs", "body").await, json!(["a", "b"]));
    assert!(shell.column("queue list", "age_s").await[0].is_u64());
    let options = QueueOptions { attempts_max: 1, ..QueueOptions::default() };
    let jobs = Coordinator::new(shell.store.clone()).queue("jobs", options).unwrap();
    while let Some(message) = jobs.try_dequeue().await.unwrap() {
        message.with_reason("no").give_back().await.unwrap();
    }
    assert_eq!(
        shell.column("queue peek jobs --dead --details", "reason").await,
        json!(["no", "no"])
    );
    assert_eq!(shell.column("queue list", "dead").await, json!([2, 0]));
    let ids = shell.column("queue peek jobs --dead", "id").await;
    assert_eq!(shell.ok(&format!("queue retry jobs {}", ids[1])).await, "1 retried\n");
    assert_eq!(shell.ok("queue retry jobs --all").await, "1 retried\n");
    assert_eq!(shell.run("queue retry jobs 1").await.unwrap_err().status().code(), 3);
    assert_eq!(jobs.try_dequeue().await.unwrap().unwrap().body().as_bytes(), b"a");

    shell.ok("queue send jobs c --delay 1h").await;
    assert_eq!(shell.column("queue list", "delayed").await, json!([1, 0]));
    assert_eq!(shell.column("queue peek jobs --delayed", "body").await, json!(["c"]));
    jobs.try_dequeue().await.unwrap().unwrap().give_back().await.unwrap();
    assert!(jobs.try_dequeue().await.unwrap().is_none());
    assert_eq!(shell.ok(&format!("queue discard jobs {}", ids[1])).await, "1 discarded\n");
    let delayed = shell.column("queue peek jobs --delayed --details", "reference").await;
    let cancel = format!("queue cancel jobs {}", delayed[0].as_str().unwrap());
    assert_eq!(shell.ok(&cancel).await, "1 cancelled\n");
    assert_eq!(shell.run(&cancel).await.unwrap_err().status().code(), 3);
}

#[tokio::test]
async fn typed_tables_are_listed_and_decoded() {
    let shell = Shell::new();
    for (name, entries) in [("a/%2F", 150), ("b", 1)] {
        for number in 0..entries {
            let key = TableKeys::new(&Default::default(), name).subspace().pack(&(("k", number),));
            shell.store.set(key.unwrap(), Value::try_from("[1]").unwrap()).await.unwrap();
        }
    }
    assert_eq!(shell.ok("table list --format csv").await, "table,entries\na/%2F,150\nb,1\n");
    let last = shell.ok("table scan a/%2F --reverse --limit 1 --json").await;
    assert_eq!(last, "{\"key\":[\"k\",149],\"value\":[1]}\n");
}

#[tokio::test(start_paused = true)]
async fn holders_and_waiters_are_listed() {
    let shell = Shell::new();
    let coordinator = Coordinator::new(shell.store.clone());
    let (lock, shared) =
        (coordinator.lock("a").unwrap(), coordinator.read_write_lock("b").unwrap());
    let _held = (lock.lock().await, shared.read().await, shared.read().await);
    let _leader = coordinator.election("e").unwrap().campaign("me".try_into().unwrap()).await;
    let mut waiting = Box::pin(futures_util::future::join(lock.lock(), shared.write()));
    assert!(runtime::timeout(Duration::from_secs(1), &mut waiting).await.is_err());
    let states = json!(["holder", "waiter", "reader", "reader", "waiting writer"]);
    assert_eq!(shell.column("locks", "state").await, states);
    assert_eq!(shell.column("elections", "value").await, json!(["me"]));
}

#[tokio::test]
async fn index_create_resumes_and_leaves_nothing_after_duplicates() {
    let shell = Shell::new();
    shell.write("a.csv", "a,b\n1,1\n1,2\n");
    shell.ok("import ~/a.csv --collection c").await;
    shell.fails("index create c a a --unique", "was not created: duplicate").await;
    shell.ok(r#"doc insert c {"a":1}"#).await;
    shell.ok("index create c b b --no-build").await;
    assert_eq!(shell.column("operations", "finish_with").await, json!(["aspen index build c b"]));
    shell.ok("index create c b b").await;
    assert_eq!(shell.column("operations", "index").await, json!([]));
}

#[tokio::test]
async fn operations_names_the_command_that_finishes_a_column_rebuild() {
    let shell = Shell::new();
    let database = Database::new(shell.store.clone());
    let documents = Collections::default().create(&database, ["c"], Default::default()).await;
    let mark = documents.unwrap().subspace().in_one_partition().pack(&(0, "rebuilding")).unwrap();
    shell.store.set(mark, Value::default()).await.unwrap();
    let listed = shell.column("operations", "finish_with").await;
    assert_eq!(listed, json!(["aspen doc rebuild-columns c"]));
    shell.ok("doc rebuild-columns c").await;
    assert_eq!(shell.column("operations", "operation").await, json!([]));
}
