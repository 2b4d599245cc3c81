//! Public records as documents: the machine's lists of Debian packages, or of crates.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use aspen_layers::document::{Collection, CollectionOptions, DocumentIndex, JsonPath, filter};
use aspen_layers::query::Query;
use aspen_txn::Database;
use futures_util::TryStreamExt;
use serde_json::{Value, json};

use super::latest::Latest;
use super::support::{collection, id};

/// The fewest records with which the test is meaningful.
const RECORDS_MIN: usize = 50_000;

/// The records by their ids.
type Records = BTreeMap<String, Value>;

fn records() -> Option<Records> {
    [debian_packages(), crates()].into_iter().find(|records| records.len() >= RECORDS_MIN)
}

/// The packages in the package lists of a Debian machine, which `apt-get update` downloads.
fn debian_packages() -> Records {
    let Ok(output) = Command::new("apt-cache").arg("dumpavail").output() else {
        return Records::new();
    };
    let text = String::from_utf8_lossy(&output.stdout);
    text.split("\n\n").filter_map(package).collect()
}

/// Parses a stanza: `Name: value` lines, some with indented continuation lines.
fn package(stanza: &str) -> Option<(String, Value)> {
    let unfolded = stanza.replace("\n ", " ");
    let fields: BTreeMap<&str, &str> =
        unfolded.lines().filter_map(|line| line.split_once(": ")).collect();
    let (name, version) = (*fields.get("Package")?, *fields.get("Version")?);
    let text = |name: &str| fields.get(name).copied().unwrap_or_default();
    let items = |name: &str| {
        let items: Vec<&str> = text(name).split(',').map(str::trim).collect();
        items.into_iter().filter(|item| !item.is_empty()).map(str::to_owned).collect::<Vec<_>>()
    };
    let depends: Vec<Value> = items("Depends").iter().map(|item| dependency(item)).collect();
    let (maintainer, email) = text("Maintainer").split_once(" <").unwrap_or_default();
    let document = json!({
        "name": name, "version": version, "section": text("Section"),
        "size": text("Size").parse::<u64>().ok()?, "digest": text("SHA256"),
        "maintainer": {"name": maintainer, "email": email.trim_end_matches('>')},
        "depends": depends, "tags": items("Tag"),
    });
    Some((format!("{name}@{version}@{}", text("Architecture")), document))
}

/// Parses `name (>= version)`; of alternatives only the first.
fn dependency(item: &str) -> Value {
    let first = item.split('|').next().unwrap_or_default().trim();
    match first.split_once(" (") {
        Some((name, version)) => json!({"name": name, "version": version.trim_end_matches(')')}),
        None => json!({"name": first}),
    }
}

/// The versions of crates in cargo's cached index.
fn crates() -> Records {
    let home = std::env::var("CARGO_HOME")
        .unwrap_or_else(|_| format!("{}/.cargo", std::env::var("HOME").unwrap_or_default()));
    let mut records = Records::new();
    let mut open = vec![Path::new(&home).join("registry/index")];
    while let Some(path) = open.pop() {
        if let Ok(entries) = std::fs::read_dir(&path) {
            open.extend(entries.flatten().map(|entry| entry.path()));
            continue;
        }
        let bytes = std::fs::read(&path).unwrap_or_default();
        let lines = bytes.split(|byte| *byte == 0).filter(|line| line.starts_with(b"{"));
        records.extend(lines.filter_map(|line| crate_version(&serde_json::from_slice(line).ok()?)));
    }
    records
}

fn crate_version(found: &Value) -> Option<(String, Value)> {
    let (name, version) = (found["name"].as_str()?, found["vers"].as_str()?);
    let depends = found["deps"].as_array()?.iter();
    let depends: Vec<Value> =
        depends.map(|it| json!({"name": it["name"], "version": it["req"]})).collect();
    let features: Vec<&String> = found["features"].as_object()?.keys().collect();
    let document = json!({
        "name": name, "version": version, "digest": found["cksum"], "size": features.len(),
        "section": name.get(..1)?, "depends": depends, "tags": features,
    });
    Some((format!("{name}@{version}"), document))
}

async fn load(documents: &Collection, records: &Records) {
    let all: Vec<_> = records.iter().map(|(name, it)| (id(name), it.clone())).collect();
    for batch in all.chunks(500) {
        let database = documents.database();
        database.run(async |tx| documents.insert_many(&tx, batch).await).await.unwrap();
    }
}

/// Compares the ids that a query finds with those found by testing every record.
async fn compare(
    documents: &Collection,
    records: &Records,
    query: &str,
    by_hand: impl Fn(&Value) -> bool,
) -> usize {
    let snapshot = documents.database().snapshot().await.unwrap();
    let query = Query::new(filter(query).unwrap());
    let found = documents.find(&snapshot, query).await.unwrap();
    let mut found: Vec<String> =
        found.map_ok(|it| it.id().to_string()).try_collect().await.unwrap();
    found.sort();
    let wanted: Vec<&String> =
        records.iter().filter(|(_, it)| by_hand(it)).map(|(name, _)| name).collect();
    assert!(found.iter().eq(wanted.iter().copied()), "{} {}", found.len(), wanted.len());
    found.len()
}

fn depends_on(record: &Value, name: &str) -> bool {
    record["depends"].as_array().unwrap().iter().any(|it| it["name"] == name)
}

/// The most frequent dependency, and the section with the most records.
fn common(records: &Records) -> (String, String) {
    let (mut names, mut sections) = (BTreeMap::new(), BTreeMap::new());
    for record in records.values() {
        *sections.entry(record["section"].as_str().unwrap()).or_insert(0) += 1;
        for it in record["depends"].as_array().unwrap() {
            *names.entry(it["name"].as_str().unwrap()).or_insert(0) += 1;
        }
    }
    let most = |counts: BTreeMap<&str, i32>| {
        counts.into_iter().max_by_key(|(_, count)| *count).unwrap().0.to_owned()
    };
    (most(names), most(sections))
}

/// Loads the records with two indexes and builds a third one afterwards. Every result is compared
/// with one that is computed from the records directly.
#[tokio::test]
#[ignore = "a soak test"]
async fn soak_public_records_are_found_as_by_hand() {
    let records = records().expect("too few records here; `apt-get update` on Debian brings them");
    let database = Database::new(Arc::new(Latest::default()));
    let options = CollectionOptions::default()
        .index(DocumentIndex::new("by_section").field("section").field("size"))
        .index(DocumentIndex::new("by_digest").field("digest").unique());
    let documents = collection(&database, options).await;
    load(&documents, &records).await;
    documents
        .add_index(DocumentIndex::new("by_dependency").field("depends[*].name"))
        .await
        .unwrap();
    let built = documents.build_index("by_dependency", |_| ()).await.unwrap();
    assert_eq!(built.records, records.len() as u64);
    for name in ["by_section", "by_digest"] {
        documents.analyze_index(name).await.unwrap();
    }

    let (dependency, section) = common(&records);
    let of_section = format!("section = {section:?} and size >= 100000");
    let found = compare(&documents, &records, &of_section, |it| {
        it["section"] == section.as_str() && it["size"].as_u64().unwrap() >= 100_000
    });
    let found = found.await;
    let dependent = format!("depends[*].name = {dependency:?} and section != {section:?}");
    compare(&documents, &records, &dependent, |it| {
        depends_on(it, &dependency) && it["section"] != section.as_str()
    })
    .await;
    let (name, record) = records.iter().nth(records.len() / 2).unwrap();
    let of_digest = format!("digest = {}", record["digest"]);
    let one =
        compare(&documents, &records, &of_digest, |it| it["digest"] == record["digest"]).await;
    assert_eq!(one, 1, "{name}");
    let either = format!("({of_digest}) or name starts with \"lib\" and size < 1000");
    compare(&documents, &records, &either, |it| {
        let small = it["size"].as_u64().unwrap() < 1_000;
        it["digest"] == record["digest"] || it["name"].as_str().unwrap().starts_with("lib") && small
    })
    .await;

    let snapshot = database.snapshot().await.unwrap();
    for (text, index) in [(&of_section, "by_section"), (&of_digest, "by_digest")] {
        let explained = documents.explain(&snapshot, filter(text).unwrap()).await.unwrap();
        assert_eq!(explained.indexes(), [index], "{explained}");
    }
    let path = JsonPath::new(format!("$.depends[?@.name == {dependency:?}].version")).unwrap();
    let of_section = filter(&format!("section = {section:?}")).unwrap();
    let versions = documents.find_paths(&snapshot, of_section, &path).await.unwrap();
    let versions: usize = versions
        .map_ok(|(_, at)| at.len())
        .try_fold(0, |sum, it| async move { Ok(sum + it) })
        .await
        .unwrap();
    let by_hand = records.values().filter(|it| it["section"] == section.as_str());
    let by_hand: usize = by_hand
        .flat_map(|it| it["depends"].as_array().unwrap())
        .filter(|it| it["name"] == dependency.as_str() && it["version"].is_string())
        .count();
    assert_eq!(versions, by_hand);
    eprintln!("{} records, {found} of {section} are large", records.len());
}
