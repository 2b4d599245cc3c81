//! Random operations, compared with a map as the model.

use std::collections::BTreeMap;

use aspen_core::KeyRange;
use aspen_layers::document::{Collection, CollectionOptions, DocumentError, DocumentId, Patch};
use aspen_layers::index::Placement;
use aspen_txn::{Database, Transaction};
use futures_util::TryStreamExt;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::generated::{cases, document, patch, patched};
use super::support::{collection, id};
use crate::stores::databases;

#[derive(Clone, Debug)]
enum Step {
    Insert(Value),
    Replace(Value),
    Upsert(Value),
    Patch(Value),
    Delete,
}

/// The outcome of an operation, as a word.
type Outcome = &'static str;

type Model = BTreeMap<DocumentId, Value>;

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        document().prop_map(Step::Insert),
        document().prop_map(Step::Replace),
        document().prop_map(Step::Upsert),
        large().prop_map(Step::Upsert),
        patch().prop_map(Step::Patch),
        patch().prop_map(Step::Patch),
        Just(Step::Delete),
    ]
}

/// A document of one or two parts.
fn large() -> impl Strategy<Value = Value> {
    (0..2_usize).prop_map(|parts| json!({"a": "x".repeat(parts * 1_049_000), "b": [1]}))
}

/// Steps that are run in one transaction, each on one of a few documents.
fn transactions() -> impl Strategy<Value = Vec<Vec<(DocumentId, Step)>>> {
    let name = prop_oneof![Just("a"), Just("a/b"), Just("aa"), Just("ü")].prop_map(id);
    vec(vec((name, step()), 1..4), 1..10)
}

fn expected(model: &mut Model, id: &DocumentId, step: &Step) -> Outcome {
    match (step, model.get(id).cloned()) {
        (Step::Insert(_), Some(_)) => "exists",
        (Step::Replace(_) | Step::Patch(_), None) => "missing",
        (Step::Insert(new) | Step::Replace(new) | Step::Upsert(new), old) => {
            model.insert(id.clone(), new.clone());
            if old.is_none() && matches!(step, Step::Upsert(_)) { "new" } else { "done" }
        }
        (Step::Patch(patch), Some(old)) => match patched(&old, patch) {
            Some(new) => {
                model.insert(id.clone(), new);
                "done"
            }
            None => "patch",
        },
        (Step::Delete, old) => {
            model.remove(id);
            if old.is_some() { "done" } else { "missing" }
        }
    }
}

async fn found(
    tx: &Transaction,
    collection: &Collection,
    id: &DocumentId,
    step: &Step,
) -> Result<Outcome, DocumentError> {
    let told = |result: Result<bool, DocumentError>, yes: Outcome| match result {
        Ok(true) => Ok(yes),
        Ok(false) => Ok("done"),
        Err(DocumentError::Exists { .. }) => Ok("exists"),
        Err(DocumentError::Missing { .. }) => Ok("missing"),
        Err(DocumentError::Patch(_)) => Ok("patch"),
        Err(error) => Err(error),
    };
    match step {
        Step::Insert(new) => told(collection.insert(tx, id, new).await.map(|()| false), ""),
        Step::Replace(new) => told(collection.replace(tx, id, new).await.map(|()| false), ""),
        Step::Upsert(new) => told(collection.upsert(tx, id, new).await, "new"),
        Step::Patch(patch) => {
            let patch = Patch::of(patch.clone()).unwrap();
            told(collection.patch(tx, id, &patch).await.map(|_| false), "")
        }
        Step::Delete => told(collection.delete(tx, id).await.map(|was| !was), "missing"),
    }
}

async fn check_all(database: &Database, collection: &Collection, model: &Model) {
    let snapshot = database.snapshot().await.unwrap();
    for (id, value) in model {
        let found = collection.get(&snapshot, id).await.unwrap().unwrap();
        assert_eq!(&found.value().unwrap(), value);
        let same: Value = serde_json::from_str(found.text()).unwrap();
        assert_eq!(same.to_string(), found.text(), "the text is canonical");
    }
}

/// The number of keys without the record count, which is an estimate and may be missing.
async fn key_count(database: &Database) -> usize {
    let snapshot = database.snapshot().await.unwrap();
    let all: Vec<_> = snapshot.stream(KeyRange::all()).try_collect().await.unwrap();
    all.iter().filter(|entry| !entry.key.as_bytes().ends_with(b"\x02count\0")).count()
}

async fn run_transactions(
    database: &Database,
    placement: Placement,
    transactions: &[Vec<(DocumentId, Step)>],
) {
    let options = CollectionOptions::default().placement(placement);
    let collection = collection(database, options).await;
    let empty = key_count(database).await;
    let mut model = Model::new();
    for steps in transactions {
        let expected: Vec<Outcome> =
            steps.iter().map(|(id, step)| expected(&mut model, id, step)).collect();
        let told = database.run(async |tx| {
            let mut told = Vec::new();
            for (id, step) in steps {
                told.push(found(&tx, &collection, id, step).await?);
            }
            Ok::<_, DocumentError>(told)
        });
        assert_eq!(told.await.unwrap(), expected, "{steps:?}");
    }
    check_all(database, &collection, &model).await;
    for id in ["a", "a/b", "aa", "ü"].map(id) {
        database.run(async |tx| collection.delete(&tx, &id).await).await.unwrap();
    }
    assert_eq!(key_count(database).await, empty, "nothing of them is left");
}

proptest! {
    #![proptest_config(cases(40))]

    #[test]
    fn documents_match_the_model(
        transactions in transactions(),
        placement in prop_oneof![
            Just(Placement::default()),
            Just(Placement::Local { partitions: 3 }),
            Just(Placement::Global),
        ],
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for database in databases() {
            runtime.block_on(run_transactions(&database, placement, &transactions));
        }
    }
}
