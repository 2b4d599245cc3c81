//! Random queries with and without indexes, compared with a map as the model.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use aspen_layers::document::{
    Collection, CollectionOptions, DocumentError, DocumentId, DocumentIndex, filter,
};
use aspen_layers::index::Placement;
use aspen_layers::query::{AccessPath, Query, field};
use aspen_layers::subspace::Subspace;
use aspen_txn::Database;
use futures_util::TryStreamExt;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::generated::cases;
use super::support::{collection, id};
use crate::stores::{databases, store};

type Model = BTreeMap<DocumentId, Value>;

/// A document with fields that the filters often match.
fn document() -> impl Strategy<Value = Value> {
    let number = prop_oneof![
        (0..4_i64).prop_map(Value::from),
        prop_oneof![Just(0.5), Just(2.0), Just(1e300)].prop_map(Value::from),
        (-2..3_i64).prop_map(|offset| Value::from((1_i64 << 53) + offset)),
    ];
    let scalar = prop_oneof![
        4 => number,
        2 => prop_oneof![Just(""), Just("a"), Just("ab"), Just("b")].prop_map(Value::from),
        1 => any::<bool>().prop_map(Value::from),
        1 => Just(Value::Null),
    ];
    let no_array = prop_oneof![8 => scalar.clone(), 1 => Just(json!({"x": 1}))];
    let any = prop_oneof![8 => no_array.clone(), 1 => Just(json!([]))];
    let fields = (
        proptest::option::of(scalar.clone()),
        proptest::option::of(no_array),
        proptest::option::of(vec(any, 0..3)),
        prop_oneof![scalar.clone(), vec(scalar, 0..3).prop_map(Value::from)],
    );
    fields.prop_map(|(a, b, list, either)| {
        let mut document = json!({"o": {}, "either": either});
        for (name, value) in [("a", a), ("l", list.map(Value::from))] {
            if let Some(value) = value {
                document[name] = value;
            }
        }
        if let Some(b) = b {
            document["o"]["b"] = b;
        }
        document
    })
}

/// A filter that can be written as text, or evaluated on a document directly.
#[derive(Clone, Debug)]
enum TestFilter {
    Test(&'static str, &'static str, Value),
    Prefix(&'static str, &'static str),
    Not(Box<TestFilter>),
    Both(Box<TestFilter>, Box<TestFilter>),
    Either(Box<TestFilter>, Box<TestFilter>),
}

fn test_filter() -> impl Strategy<Value = TestFilter> {
    let path = || proptest::sample::select(&["a", "o.b", "l[*]", "o.missing", "either"]);
    let sign = prop_oneof![Just("="), Just("<"), Just("<="), Just(">"), Just(">=")];
    let value = prop_oneof![
        (0..4_i64).prop_map(Value::from),
        Just(json!(0.5)),
        Just(json!(9_007_199_254_740_993_i64)),
        Just(json!("a")),
        Just(json!(true)),
        Just(json!(null)),
    ];
    let test = prop_oneof![
        4 => (path(), sign, value)
            .prop_map(|(path, sign, value)| TestFilter::Test(path, sign, value)),
        1 => (path(), prop_oneof![Just(""), Just("a")])
            .prop_map(|(path, start)| TestFilter::Prefix(path, start)),
    ];
    test.prop_recursive(3, 6, 2, |inner| {
        let pair = (inner.clone(), inner.clone());
        prop_oneof![
            inner.prop_map(|part| TestFilter::Not(part.into())),
            pair.clone().prop_map(|(one, other)| TestFilter::Both(one.into(), other.into())),
            pair.prop_map(|(one, other)| TestFilter::Either(one.into(), other.into())),
        ]
    })
}

impl TestFilter {
    fn text(&self) -> String {
        match self {
            Self::Test(path, sign, value) => format!("{path} {sign} {value}"),
            Self::Prefix(path, start) => format!("{path} starts with {start:?}"),
            Self::Not(part) => format!("not ({})", part.text()),
            Self::Both(one, other) => format!("({}) and ({})", one.text(), other.text()),
            Self::Either(one, other) => format!("({}) or ({})", one.text(), other.text()),
        }
    }

    fn holds(&self, document: &Value) -> bool {
        let any = |path: &str, test: &dyn Fn(&Value) -> bool| match path {
            "l[*]" => match document["l"].as_array() {
                Some(list) if !list.is_empty() => list.iter().any(test),
                _ => test(&Value::Null),
            },
            "o.b" => test(&document["o"]["b"]),
            path => {
                document[path].as_array().map_or(test(&document[path]), |it| it.iter().any(test))
            }
        };
        match self {
            Self::Test(path, sign, value) => any(path, &|found| {
                let order = compared(found, value);
                order.is_some_and(|order| match *sign {
                    "=" => order.is_eq(),
                    "<" => order.is_lt(),
                    "<=" => order.is_le(),
                    ">" => order.is_gt(),
                    _ => order.is_ge(),
                })
            }),
            Self::Prefix(path, start) => {
                any(path, &|found| found.as_str().is_some_and(|text| text.starts_with(start)))
            }
            Self::Not(part) => !part.holds(document),
            Self::Both(one, other) => one.holds(document) && other.holds(document),
            Self::Either(one, other) => one.holds(document) || other.holds(document),
        }
    }
}

/// Values of one type, in their order.
fn compared(one: &Value, other: &Value) -> Option<Ordering> {
    match (one, other) {
        (Value::Null, Value::Null) => Some(Ordering::Equal),
        (Value::Bool(one), Value::Bool(other)) => Some(one.cmp(other)),
        (Value::String(one), Value::String(other)) => Some(one.cmp(other)),
        (Value::Number(one), Value::Number(other)) => match (one.as_i64(), other.as_i64()) {
            (Some(one), Some(other)) => Some(one.cmp(&other)),
            // The floats of these tests are exact, and no integer is near the large one.
            _ => one.as_f64().partial_cmp(&other.as_f64()),
        },
        _ => None,
    }
}

fn indexes() -> Vec<DocumentIndex> {
    vec![
        DocumentIndex::new("a").field("a").field("o.b"),
        DocumentIndex::new("list").field("l[*]"),
        DocumentIndex::new("some").field("o.b").only("a > 1"),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Put(u8, Value),
    Delete(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        5 => (0..12_u8, document()).prop_map(|(id, document)| Step::Put(id, document)),
        1 => (0..12_u8).prop_map(Step::Delete),
    ];
    vec(step, 1..25)
}

async fn apply_steps(collection: &Collection, model: &mut Model, steps: &[Step]) {
    for step in steps {
        let database = collection.database();
        match step {
            Step::Put(number, document) => {
                let id = id(&number.to_string());
                let put = database.run(async |tx| collection.upsert(&tx, &id, document).await);
                put.await.unwrap();
                model.insert(id, document.clone());
            }
            Step::Delete(number) => {
                let id = id(&number.to_string());
                let was_there = database.run(async |tx| collection.delete(&tx, &id).await).await;
                assert_eq!(was_there.unwrap(), model.remove(&id).is_some());
            }
        }
    }
}

async fn check(collection: &Collection, model: &Model, filters: &[TestFilter]) {
    let snapshot = collection.database().snapshot().await.unwrap();
    for test_filter in filters {
        let text = test_filter.text();
        let predicate = filter(&text).unwrap();
        let wanted: BTreeSet<_> = model
            .iter()
            .filter(|(_, it)| test_filter.holds(it))
            .map(|(id, _)| id.clone())
            .collect();
        let found = collection.find(&snapshot, predicate.clone()).await.unwrap();
        let found: Vec<_> = found.try_collect().await.unwrap();
        let ids: BTreeSet<_> = found.iter().map(|it| it.id().clone()).collect();
        assert_eq!(ids, wanted, "{text}");
        assert_eq!(found.len(), wanted.len(), "{text}: one comes twice");
        for document in found {
            assert_eq!(document.value().unwrap(), model[document.id()]);
        }
        let count = collection.count(&snapshot, predicate.clone()).await.unwrap();
        assert_eq!(count, wanted.len() as u64, "{text}");
        let (mut paged, mut cursor) = (BTreeSet::new(), None);
        let query = Query::new(predicate).ascending("a");
        loop {
            let page = collection.find_page(query.clone(), 2, cursor.as_ref()).await.unwrap();
            for document in page.documents {
                assert!(paged.insert(document.id().clone()), "{text}: one comes twice");
            }
            cursor = page.cursor;
            if cursor.is_none() {
                break;
            }
        }
        assert_eq!(paged, wanted, "{text}, in pages");
    }
}

proptest! {
    #![proptest_config(cases(30))]

    /// With indexes from the beginning and with indexes that are built later, in all placements.
    #[test]
    fn queries_match_the_model(
        before in steps(),
        after in steps(),
        filters in vec(test_filter(), 4),
        placement in prop_oneof![
            Just(Placement::default()),
            Just(Placement::Local { partitions: 3 }),
            Just(Placement::Global),
        ],
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for database in databases() {
            runtime.block_on(run_queries(&database, placement, &before, &after, &filters));
        }
    }
}

async fn run_queries(
    database: &Database,
    placement: Placement,
    before: &[Step],
    after: &[Step],
    filters: &[TestFilter],
) {
    let [first, rest @ ..] = &indexes()[..] else { panic!("there are indexes") };
    let options = CollectionOptions::default().placement(placement).index(first.clone());
    let collection = collection(database, options).await;
    let mut model = Model::new();
    apply_steps(&collection, &mut model, before).await;
    check(&collection, &model, filters).await;
    for index in rest {
        collection.add_index(index.clone()).await.unwrap();
    }
    apply_steps(&collection, &mut model, &after[..after.len() / 2]).await;
    for index in rest {
        collection.build_index(&index.name, |_| ()).await.unwrap();
    }
    apply_steps(&collection, &mut model, &after[after.len() / 2..]).await;
    check(&collection, &model, filters).await;
    for index in indexes() {
        let report = collection.check_index(&index.name).await.unwrap();
        assert_eq!(report.differences, 0, "{report:?}");
    }
}

#[tokio::test]
async fn a_unique_value_is_taken_once() {
    let (_, database) = store();
    let options =
        CollectionOptions::default().index(DocumentIndex::new("by_login").field("login").unique());
    let users = collection(&database, options).await;
    let insert = async |name: &str, document: Value| {
        let (name, users) = (id(name), &users);
        database.run(async |tx| users.insert(&tx, &name, &document).await).await
    };
    insert("one", json!({"login": "alice"})).await.unwrap();
    let error = insert("two", json!({"login": "alice"})).await.unwrap_err();
    let message = "duplicate value (\"alice\") in unique index `by_login` (used by document one)";
    assert_eq!(error.to_string(), message);
    assert!(matches!(error, DocumentError::NotUnique { .. }));
    // Any number of documents may lack the value.
    insert("two", json!({})).await.unwrap();
    insert("three", json!({"login": null})).await.unwrap();
}

/// Integers beyond 2^53 that have the same nearest float must still be distinguished.
#[tokio::test]
async fn large_integers_are_different_values() {
    let (_, database) = store();
    let options = CollectionOptions::default().index(DocumentIndex::new("n").field("n").unique());
    let numbers = collection(&database, options).await;
    let tx = database.begin();
    for offset in 0..3_u64 {
        let document = json!({"n": (1 << 60) + offset});
        numbers.insert(&tx, &id(&offset.to_string()), &document).await.unwrap();
    }
    tx.commit().await.unwrap();
    let snapshot = database.snapshot().await.unwrap();
    let one = field("n").eq((1_i64 << 60) + 1);
    assert_eq!(numbers.count(&snapshot, one.clone()).await.unwrap(), 1);
    assert!(!numbers.explain(&snapshot, one).await.unwrap().is_scan());
    let above = field("n").gt((1_u64 << 60) as f64);
    assert_eq!(numbers.count(&snapshot, above).await.unwrap(), 2);
}

/// A handle must not write without the indexes that others have added.
#[tokio::test]
async fn handles_take_on_indexes_that_others_add_and_drop() {
    let (_, database) = store();
    let documents = collection(&database, CollectionOptions::default()).await;
    let other = Collection::open(&database, documents.subspace()).await.unwrap();
    let late = database.begin();
    documents.insert(&late, &id("late"), &json!({"a": 1})).await.unwrap();
    other.add_index(DocumentIndex::new("a").field("a")).await.unwrap();
    assert!(late.commit().await.is_err(), "it has not written the entry");
    let put = async |name: &str| {
        let name = id(name);
        database.run(async |tx| documents.upsert(&tx, &name, &json!({"a": 1})).await).await
    };
    put("one").await.unwrap();
    assert_eq!(other.check_index("a").await.unwrap().differences, 0);
    other.drop_index("a").await.unwrap();
    put("two").await.unwrap();
    assert!(documents.indexes().await.unwrap().is_empty());
    let error = documents.drop_index("a").await.unwrap_err();
    assert!(error.to_string().contains("no index `a`"), "{error}");
}

#[tokio::test]
async fn a_redefined_index_has_to_be_rebuilt() {
    let (_, database) = store();
    let options = CollectionOptions::default().index(DocumentIndex::new("i").field("a"));
    let documents = collection(&database, options).await;
    let document = json!({"a": 1, "b": [2, 3]});
    database.run(async |tx| documents.insert(&tx, &id("x"), &document).await).await.unwrap();
    documents.add_index(DocumentIndex::new("i").field("b[*]")).await.unwrap();
    let built = documents.build_index("i", |_| ()).await.unwrap();
    assert_eq!((built.records, built.entries), (1, 2));
    let snapshot = database.snapshot().await.unwrap();
    let explained = documents.explain(&snapshot, field("b[*]").eq(3)).await.unwrap();
    assert_eq!(explained.indexes(), ["i"]);
    let rebuilt = documents.rebuild_index("i", |_| ()).await.unwrap();
    assert_eq!(rebuilt, built);
}

/// Selected fields are exactly the same from documents and from a covering index, although the
/// index sorts 1 and 1.0 as equal, and all arrays too.
#[tokio::test]
async fn fields_are_selected_with_documents_or_without() {
    let board = DocumentIndex::new("board").field("state").field("priority");
    let board = board.covering("title").covering("labels[*]").covering("by.name");
    let (_, database) = store();
    let plain = collection(&database, CollectionOptions::default()).await;
    let subspace = Subspace::new("covered/");
    let options = CollectionOptions::default().index(board);
    let covered = Collection::create(&database, &subspace, options).await.unwrap();
    let documents = [
        json!({"state": "open", "priority": 1.0, "title": "a\u{0}b", "labels": ["x", 2]}),
        json!({
            "state": "open", "priority": 1, "title": [1, {"b": 0, "a": -0.0}], "by": {"name": 7},
        }),
        json!({"state": "closed", "priority": null}),
        json!({"priority": u64::MAX}),
    ];
    for (number, document) in documents.iter().enumerate() {
        let id = id(&number.to_string());
        for collection in [&plain, &covered] {
            database.run(async |tx| collection.insert(&tx, &id, document).await).await.unwrap();
        }
    }
    let fields = ["title", "$.priority", "state", "labels[*]", "by.name"];
    let snapshot = database.snapshot().await.unwrap();
    let select = async |from: &Collection, text: &str| {
        let query = Query::new(filter(text).unwrap());
        let found = from.select(&snapshot, query, fields).await.unwrap();
        let mut found: Vec<_> = found.try_collect().await.unwrap();
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        found.into_iter().map(|(id, fields)| format!("{id} {}", json!(fields))).collect::<Vec<_>>()
    };
    for text in [r#"state = "open""#, r#"state = "open" and priority = 1"#, "state is null"] {
        let explained = covered.explain_select(&snapshot, filter(text).unwrap(), fields).await;
        let AccessPath::Index(path) = explained.unwrap().access else { panic!("{text}") };
        assert!(path.is_covering, "{text}");
        assert_eq!(select(&covered, text).await, select(&plain, text).await, "{text}");
    }
    let open = select(&covered, r#"state = "open""#).await;
    assert_eq!(open[0], r#"0 ["a\u0000b",1.0,"open",["x",2],null]"#);
    assert_eq!(open[1], r#"1 [[1,{"b":0,"a":-0.0}],1,"open",[],7]"#);
    // A field that is not covered needs the documents.
    let everything = covered.explain_select(&snapshot, Query::all(), ["@id", "title"]).await;
    assert!(everything.unwrap().is_scan());
}

#[test]
fn a_list_compares_arrays_and_objects_by_their_contents() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let database = Database::new(std::sync::Arc::new(aspen_core::MemoryStore::new()));
        let options = CollectionOptions::default().index(DocumentIndex::new("by_b").field("b[*]"));
        let documents = collection(&database, options).await;
        let values =
            [json!({"x": 1, "y": 2}), json!({"x": 2}), json!([1, 1]), json!([1]), json!(7)];
        for (number, value) in values.iter().enumerate() {
            let (id, document) = (id(&number.to_string()), json!({"a": value, "b": [value, 0]}));
            database.run(async |tx| documents.insert(&tx, &id, &document).await).await.unwrap();
        }
        for (text, expected) in [
            (r#"a in [{"y": 2.0, "x": 1}]"#, "0"),
            (r#"b[*] in [{"x": 2}, 7]"#, "14"),
            ("a in [[1, 1]]", "2"),
            ("not a in [[1], {}]", "0124"),
            (r#"a in [[], "[1]"] or @id in [[1]]"#, ""),
        ] {
            let snapshot = documents.snapshot().await.unwrap();
            let found = documents.find(&snapshot, filter(text).unwrap()).await.unwrap();
            let found: Vec<_> = found.try_collect().await.unwrap();
            let ids: BTreeSet<_> = found.iter().map(|document| document.id().as_str()).collect();
            assert_eq!(String::from_iter(ids), expected, "{text}");
        }
        let partial = DocumentIndex::new("partial").field("a").only("a in [[1]]");
        let error = documents.create_index(partial, |_| {}).await.unwrap_err();
        assert!(error.to_string().contains("lists an array or an object"), "{error}");
    });
}
