#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::MemoryStore;
use clap::Parser;

use super::super::{export, import, index};
use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Runs a command line against a store; answers what it printed and how it ended.
async fn ended(store: &Arc<MemoryStore>, line: &[&str]) -> (String, Result<(), CliError>) {
    let cli = Cli::try_parse_from(["aspen"].iter().chain(line)).unwrap();
    let sink = Captured::default();
    let mut output = Output::new(cli.global.json, Box::new(sink.clone()));
    let (store, space) = (store.clone(), &cli.namespace().unwrap());
    let result = match cli.command {
        Command::Doc(command) => Box::pin(run(store, space, command, &mut output)).await,
        Command::Index(command) => Box::pin(index::run(store, space, command, &mut output)).await,
        Command::Explain(args) => Box::pin(index::explain(store, space, args, &mut output)).await,
        Command::Export(args) => Box::pin(export::run(&store, space, args, &mut output)).await,
        Command::Import(args) => {
            Box::pin(import::run(store, None, space, *args, &mut output)).await
        }
        other => panic!("{other:?} is of no use here"),
    };
    (sink.text(), result)
}

async fn aspen(store: &Arc<MemoryStore>, line: &[&str]) -> (String, u8) {
    let (text, result) = ended(store, line).await;
    (text, result.err().map_or(0, |error| error.status().code()))
}

async fn ok(store: &Arc<MemoryStore>, line: &[&str]) -> String {
    let (text, result) = ended(store, line).await;
    result.unwrap();
    text
}

async fn refused(store: &Arc<MemoryStore>, line: &[&str]) -> (u8, String) {
    let error = ended(store, line).await.1.unwrap_err();
    (error.status().code(), error.message().unwrap_or_default())
}

async fn lines(store: &Arc<MemoryStore>, line: &[&str]) -> Vec<Json> {
    let text = ok(store, &[line, &["--json"]].concat()).await;
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// A store with a few issues in a collection.
async fn issues() -> Arc<MemoryStore> {
    let store = Arc::new(MemoryStore::new());
    ok(&store, &["doc", "create", "issues"]).await;
    for (id, document) in [
        ("1", r#"{"title": "It hurts", "state": "open", "priority": 3, "labels": ["bug"]}"#),
        ("2", r#"{"title": "Wish", "state": "open", "priority": 1, "labels": []}"#),
        ("3", r#"{"title": "Done", "state": "closed", "priority": 2.5, "labels": ["bug", "ui"]}"#),
    ] {
        ok(&store, &["doc", "insert", "issues", document, "--id", id]).await;
    }
    store
}

async fn found(store: &Arc<MemoryStore>, arguments: &[&str]) -> Vec<String> {
    let found = [&["doc", "find", "issues", "--ids-only"], arguments].concat();
    let mut ids: Vec<String> = ok(store, &found).await.lines().map(str::to_owned).collect();
    if !arguments.contains(&"--order-by") {
        ids.sort();
    }
    ids
}

#[tokio::test]
async fn documents_are_put_read_changed_and_deleted() {
    let store = issues().await;
    let (text, code) = aspen(&store, &["doc", "get", "issues", "2", "9", "1"]).await;
    assert_eq!(code, 3);
    assert_eq!(text.lines().count(), 2);
    assert!(text.starts_with(r#"{"title":"Wish","state":"open""#), "{text}");
    let answer = lines(&store, &["doc", "get", "issues", "2"]).await;
    assert_eq!(answer[0]["document"]["priority"], 1);
    let (code, message) = refused(&store, &["doc", "insert", "issues", "{}", "--id", "1"]).await;
    assert_eq!((code, message.as_str()), (3, "document 1 already exists"));
    let patched = ok(&store, &["doc", "patch", "issues", "2", r#"{"labels": null}"#]).await;
    assert_eq!(patched, "{\"title\":\"Wish\",\"state\":\"open\",\"priority\":1}\n");
    let test = r#"[{"op": "test", "path": "/priority", "value": 7}]"#;
    assert_eq!(refused(&store, &["doc", "patch", "issues", "2", test]).await.0, 3);
    let remove = r#"[{"op": "remove", "path": "/labels"}]"#;
    let (code, message) = refused(&store, &["doc", "patch", "issues", "2", remove]).await;
    assert_eq!(code, 2);
    assert!(message.contains("operation 0 at \"/labels\""), "{message}");
    assert_eq!(ok(&store, &["doc", "put", "issues", "4", "{}"]).await, "created\n");
    assert_eq!(ok(&store, &["doc", "put", "issues", "4", "{}"]).await, "replaced\n");
    let replace = ["doc", "put", "issues", "5", "{}", "--replace"];
    assert_eq!(refused(&store, &replace).await, (3, "no document 5".to_owned()));
    assert_eq!(ok(&store, &["doc", "delete", "issues", "4", "5"]).await, "1 deleted\n");
    let id = ok(&store, &["doc", "insert", "issues", "{}"]).await;
    assert_eq!(id.trim().len(), 36);
}

#[tokio::test]
async fn wrong_input_is_code_2_and_says_what_is_wrong() {
    let store = issues().await;
    for (arguments, expected) in [
        (vec!["doc", "insert", "issues", "[1]"], "a document is a JSON object, not an array"),
        (vec!["doc", "insert", "issues", "{"], "not JSON: EOF"),
        (vec!["doc", "insert", "issues", "{}", "--id", ""], "invalid id: it is empty"),
        (vec!["doc", "find", "issues", "state ="], "invalid filter at offset 7"),
        (vec!["doc", "find", "issues", "--order-by", "a..b"], "invalid field path"),
        (vec!["doc", "path", "issues", "labels"], "invalid JSONPath"),
        (vec!["index", "create", "issues", "i", "a..b"], "invalid field path"),
        (vec!["index", "create", "issues", "i", "a", "--only", "a"], "invalid filter"),
        (vec!["doc", "create", "x", "--schema", r#"{"type": 7}"#], "invalid JSON Schema"),
    ] {
        let (code, message) = refused(&store, &arguments).await;
        assert_eq!(code, 2, "{message}");
        assert!(message.contains(expected), "{message}");
    }
    let (code, message) = refused(&store, &["doc", "get", "nothing", "1"]).await;
    assert_eq!((code, message.as_str()), (3, "no collection nothing"));
}

#[tokio::test]
async fn filters_find_with_and_without_indexes() {
    let store = issues().await;
    let check = async || {
        assert_eq!(found(&store, &[]).await, ["1", "2", "3"]);
        assert_eq!(found(&store, &[r#"state = "open""#]).await, ["1", "2"]);
        assert_eq!(found(&store, &["priority >= 2.5"]).await, ["1", "3"]);
        assert_eq!(found(&store, &[r#"labels[*] = "bug""#]).await, ["1", "3"]);
        let of_both = r#"labels[*] = "bug" and state = "open""#;
        assert_eq!(found(&store, &[of_both]).await, ["1"]);
        let sorted = ["--order-by", "priority:desc", "--limit", "2"];
        assert_eq!(found(&store, &sorted).await, ["1", "3"]);
        let count = ok(&store, &["doc", "find", "issues", "priority < 3", "--count"]).await;
        assert_eq!(count, "2\n");
    };
    check().await;
    let explained = ok(&store, &["explain", "issues", r#"labels[*] = "bug""#]).await;
    assert!(explained.starts_with("scan of"), "{explained}");
    let built = ok(&store, &["index", "create", "issues", "labels", "labels[*]"]).await;
    assert_eq!(built, "built labels: 3 entries of 3 documents\n");
    ok(&store, &["index", "create", "issues", "priority", "priority"]).await;
    let open = [r#"state = "open""#];
    ok(&store, &[&["index", "create", "issues", "open", "title", "--only"], &open[..]].concat())
        .await;
    check().await;
    let plan = lines(&store, &["explain", "issues", r#"labels[*] = "bug""#]).await;
    assert_eq!(plan[0]["access"]["index"]["index"], "labels", "{plan:?}");
    let covering = ["index", "create", "issues", "board", "state", "--covering", "labels"];
    ok(&store, &covering).await;
    let fields = [r#"state = "closed""#, "--fields", "labels,a.b"];
    let selected = lines(&store, &[&["doc", "find", "issues"], &fields[..]].concat()).await;
    let expected = json!({"id": "3", "fields": {"labels": ["bug", "ui"], "a.b": null}});
    assert_eq!(selected, [expected]);
    let plan = ["explain", "issues", r#"state = "closed""#, "--fields", "labels"];
    assert_eq!(lines(&store, &plan).await[0]["access"]["index"]["covering"], true);
    let table = ok(&store, &["doc", "find", "issues", "--fields", "title,priority"]).await;
    assert!(table.contains("title") && table.contains("It hurts"), "{table}");
    let table = ok(&store, &["doc", "find", "issues"]).await;
    assert!(table.contains("document") && table.contains("It hurts"), "{table}");
}

#[tokio::test]
async fn indexes_are_listed_checked_and_dropped() {
    let store = issues().await;
    let create = ["index", "create", "issues", "title", "title", "--unique", "--no-build"];
    assert_eq!(ok(&store, &create).await, "created title\n");
    assert_eq!(refused(&store, &create).await.0, 2);
    assert_eq!(lines(&store, &["index", "list", "issues"]).await[0]["state"], "building");
    ok(&store, &["index", "build", "issues", "title"]).await;
    let shown = lines(&store, &["index", "show", "issues", "title"]).await;
    assert_eq!((&shown[0]["state"], &shown[0]["unique"]), (&json!("readable"), &json!(true)));
    assert_eq!(shown[0]["statistics"][0]["entries"], 3);
    ok(&store, &["doc", "insert", "issues", r#"{"title": "New"}"#, "--id", "4"]).await;
    let analyzed = lines(&store, &["index", "analyze", "issues", "title"]).await;
    assert_eq!(analyzed[0]["statistics"][0]["entries"], 4);
    ok(&store, &["doc", "delete", "issues", "4"]).await;
    assert_eq!(refused(&store, &["index", "show", "issues", "x"]).await.0, 3);
    let twice = ["doc", "insert", "issues", r#"{"title": "Wish"}"#];
    let (code, message) = refused(&store, &twice).await;
    assert_eq!(code, 3);
    assert_eq!(message, "duplicate value (\"Wish\") in unique index `title` (used by document 2)");
    let report = ok(&store, &["index", "check", "issues", "title"]).await;
    assert_eq!(report, "3 documents and 3 entries compared, 0 differences, 0 repaired\n");
    ok(&store, &["index", "build", "issues", "title", "--again"]).await;
    ok(&store, &["index", "drop", "issues", "title"]).await;
    assert_eq!(lines(&store, &["index", "list", "issues"]).await.len(), 0);
    assert_eq!(refused(&store, &["index", "drop", "issues", "title"]).await.0, 2);
    ok(&store, &twice).await;
}

#[tokio::test]
async fn paths_lead_into_documents() {
    let store = issues().await;
    let labels = lines(&store, &["doc", "path", "issues", "$.labels[*]"]).await;
    assert_eq!(labels.len(), 3);
    let of_one = lines(&store, &["doc", "path", "issues", "$.labels[0]", "--id", "3"]).await;
    assert_eq!(of_one, [json!({"id": "3", "path": "$['labels'][0]", "value": "bug"})]);
    let filter = ["doc", "path", "issues", "$.title", "--filter", "priority = 1"];
    assert_eq!(lines(&store, &filter).await[0]["value"], "Wish");
    assert_eq!(refused(&store, &["doc", "path", "issues", "$.title", "--id", "9"]).await.0, 3);
}

#[tokio::test]
async fn collections_are_listed_and_dropped_and_have_schemas() {
    let store = issues().await;
    let schema = r#"{"required": ["name"]}"#;
    let create = ["doc", "create", "app/users", "--schema", schema, "--placement", "global"];
    ok(&store, &create).await;
    assert_eq!(refused(&store, &create).await.0, 3);
    let listed = lines(&store, &["doc", "list"]).await;
    assert_eq!(
        (&listed[0]["collection"], &listed[0]["placement"]),
        (&json!("app/users"), &json!("global"))
    );
    assert_eq!(ok(&store, &["doc", "schema", "app/users"]).await, "{\"required\":[\"name\"]}\n");
    let (code, message) = refused(&store, &["doc", "insert", "app/users", "{}"]).await;
    assert_eq!(code, 2);
    assert!(message.contains("\"name\" is a required property"), "{message}");
    ok(&store, &["doc", "schema", "app/users", "--remove"]).await;
    ok(&store, &["doc", "insert", "app/users", "{}"]).await;
    assert_eq!(aspen(&store, &["doc", "schema", "app/users"]).await.1, 3);
    ok(&store, &["doc", "create", "app/users/old"]).await;
    let (code, message) = refused(&store, &["doc", "drop", "app/users"]).await;
    assert_eq!(code, 3);
    assert!(message.contains("app/users/old"), "{message}");
    ok(&store, &["doc", "drop", "app/users", "--recursive"]).await;
    assert_eq!(lines(&store, &["doc", "list"]).await.len(), 1);
}

#[tokio::test]
async fn lines_become_documents_and_bad_ones_are_named() {
    let store = issues().await;
    ok(&store, &["index", "create", "issues", "title", "title", "--unique"]).await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("issues.jsonl");
    let file = path.to_str().unwrap();
    let import = ["import", file, "--format", "jsonl", "--collection", "issues"];
    let with_ids = [&import[..], &["--id-field", "key"]].concat();
    std::fs::write(&path, "{\"key\": \"1\", \"n\": 1}\n{\"key\": 20}\n{\"key\": 1.5}\n").unwrap();
    let (code, message) = refused(&store, &with_ids).await;
    assert_eq!(code, 2);
    assert!(message.contains("nothing was written: line 3: the id field key"), "{message}");
    assert!(ok(&store, &["doc", "get", "issues", "1"]).await.contains("It hurts"));
    std::fs::write(&path, "{\"key\": \"1\", \"n\": 1}\n{\"key\": 20}\n").unwrap();
    ok(&store, &with_ids).await;
    assert_eq!(ok(&store, &["doc", "get", "issues", "1"]).await, "{\"key\":\"1\",\"n\":1}\n");
    assert_eq!(ok(&store, &["doc", "get", "issues", "20"]).await, "{\"key\":20}\n");
    std::fs::write(&path, "{\"key\": \"20\"}\n{\"key\": 20}\n").unwrap();
    let same_id = "imported 2 records, 1 of them overwritten by a later line\n";
    assert_eq!(ok(&store, &[&with_ids[..], &["--keep-last"]].concat()).await, same_id);
    // Only the transaction can tell which line has a value that is taken.
    std::fs::write(&path, "{\"title\": \"a\"}\n{\"title\": \"b\"}\n{\"title\": \"a\"}\n").unwrap();
    let (code, message) = refused(&store, &import).await;
    assert_eq!(code, 3);
    assert!(message.contains("line 3: duplicate value"), "{message}");
    assert_eq!(found(&store, &[r#"title in ["a", "b"]"#]).await.len(), 2);
    assert_eq!(
        refused(&store, &["import", file, "--format", "tsv-raw", "--collection", "issues"]).await.0,
        2
    );
}

/// The lines written again after a crash are the same documents, not further ones.
#[tokio::test]
async fn an_import_that_goes_on_writes_no_line_twice() {
    let store = issues().await;
    let dir = tempfile::tempdir().unwrap();
    let (path, state) = (dir.path().join("in.jsonl"), dir.path().join("state"));
    let text: String = (0..50).map(|n| format!("{{\"n\": {n}}}\n")).collect();
    std::fs::write(&path, &text).unwrap();
    let (file, state_file) = (path.to_str().unwrap(), state.to_str().unwrap());
    let import =
        ["import", file, "--format", "jsonl", "--collection", "issues", "--resume", state_file];
    ok(&store, &import).await;
    // As if the process had died before it noted the last lines.
    let mut checkpoint: Json = serde_json::from_slice(&std::fs::read(&state).unwrap()).unwrap();
    let first = "{\"n\": 0}\n";
    checkpoint["done"] = json!({"bytes": first.len(), "lines": 1, "records": 1, "skipped": 0});
    checkpoint["tail_hex"] = json!(crate::text::hex(first.as_bytes()));
    checkpoint.as_object_mut().unwrap().remove("last_hex");
    std::fs::write(&state, checkpoint.to_string()).unwrap();
    ok(&store, &import).await;
    assert_eq!(ok(&store, &["doc", "find", "issues", "n >= 0", "--count"]).await, "50\n");
    let sorted = ["doc", "find", "issues", "n >= 0", "--order-by", "@id", "--all"];
    let found = lines(&store, &sorted).await;
    assert!(found.iter().map(|found| found["document"]["n"].as_u64().unwrap()).is_sorted());
    ok(&store, &["doc", "create", "issues", "--namespace", "n/"]).await;
    for flag in ["--id-field", "--namespace"] {
        let (code, error) = refused(&store, &[&import[..], &[flag, "n/"]].concat()).await;
        assert!(code == 2 && error.contains(flag), "{error}");
    }
}

/// An import stored `{"id": …, "document": …}` as a document of its own.
#[tokio::test]
async fn a_collection_is_saved_and_put_back() {
    let store = issues().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("issues.jsonl");
    let file = path.to_str().unwrap();
    let all = ["doc", "find", "issues", "--all", "--json"];
    let before = ok(&store, &all).await;
    let export = ["export", file, "--format", "jsonl", "--collection", "issues"];
    assert!(ok(&store, &export).await.starts_with("exported 3 records"));
    let exported = std::fs::read_to_string(&path).unwrap();
    assert_eq!(exported, before);
    ok(&store, &["doc", "drop", "issues"]).await;
    ok(&store, &["doc", "create", "issues"]).await;
    ok(&store, &["import", file, "--format", "jsonl", "--collection", "issues"]).await;
    assert_eq!(ok(&store, &all).await, before);
    let tsv = ["export", file, "--format", "tsv-raw", "--collection", "issues"];
    assert_eq!(refused(&store, &tsv).await.0, 2);
}

#[tokio::test]
async fn documents_are_updated_and_deleted_by_a_filter() {
    let store = Arc::new(MemoryStore::new());
    ok(&store, &["doc", "create", "c"]).await;
    for id in ["1", "2", "3"] {
        ok(&store, &["doc", "put", "c", id, &format!(r#"{{"n": {id}, "log": []}}"#)]).await;
    }
    let append = r#"[{"op": "add", "path": "/log/-", "value": 0}]"#;
    for count in [2, 0] {
        let update = ["doc", "update", "c", append, "--where", "n >= 2", "--name", "once"];
        assert_eq!(lines(&store, &update).await, [json!({"matched": count, "changed": count})]);
    }
    assert_eq!(ok(&store, &["doc", "get", "c", "3"]).await.trim(), r#"{"n":3,"log":[0]}"#);
    assert_eq!(ok(&store, &["doc", "delete", "c", "--where", "n = 1"]).await, "1 deleted\n");
    assert_eq!(ok(&store, &["doc", "delete", "c", "--all"]).await, "2 deleted\n");
    for unclear in [&["delete", "c"][..], &["delete", "c", "1", "--all"], &["update", "c", "{}"]] {
        assert!(Cli::try_parse_from([&["aspen", "doc"], unclear].concat()).is_err());
    }
}

#[tokio::test]
async fn stored_keys_are_named_by_their_collection() {
    let store = Arc::new(MemoryStore::new());
    ok(&store, &["doc", "create", "shop/c"]).await;
    ok(&store, &["index", "create", "shop/c", "by_n", "n"]).await;
    ok(&store, &["doc", "put", "shop/c", "7", r#"{"n": 1}"#]).await;
    let (database, mut names) = (Database::new(store.clone()), std::collections::BTreeSet::new());
    let all = aspen_core::ScanRequest::new(aspen_core::KeyRange::all());
    for entry in store.scan(all).await.unwrap().entries {
        names.extend(Collections::default().describe_key(&database, &entry.key).await.unwrap());
    }
    let expected = ["document 7", "index by_n", "its definition and progress"];
    assert!(names.iter().cloned().eq(expected.map(|it| format!("shop/c: {it}"))), "{names:?}");
}
