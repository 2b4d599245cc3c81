//! Filters and orders with ids, by every index and in pages, compared with a naive evaluation.

use std::cmp::Ordering;

use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentError, DocumentIndex, FieldPath, element,
    filter,
};
use aspen_layers::index::Placement;
use aspen_layers::query::{Cursor, Query, QueryError};
use aspen_layers::tuple::Element;
use futures_util::TryStreamExt;
use serde_json::{Value, json};

use super::support::{collection, id};
use crate::stores::{sharded, store};

const FILTERS: [&str; 11] = [
    "n >= 0",
    "state = 'a'",
    "state in ['a', 'c']",
    "state = 'a' or state = 'b'",
    "state in ['a', 'b'] and created > 1",
    "state = 'b' and @id >= '07' and @id < '31'",
    "state in ['a', 'b'] and created in [1, 2] and @id > '03'",
    "@id in ['02', '05', '11', 'none']",
    "@id in ['02', 7] or state = 'c'",
    "tags[*] in ['x', 'y']",
    "tags[*] = 'x' and state = 'a' and @id <= '33'",
];

const ORDERS: [&[&str]; 9] = [
    &[],
    &["@id"],
    &["-@id"],
    &["created", "@id"],
    &["-created", "-@id"],
    &["-created", "@id"],
    &["state", "-created", "-@id"],
    &["number", "@id"],
    &["-number", "-@id"],
];

fn document(n: usize) -> (String, Value) {
    let (state, tags) = (["a", "b", "c"][n % 3], &["x", "y", "z"][n % 2..(n % 4).max(1)]);
    // Unique within a state, except for the nulls.
    let number = (!n.is_multiple_of(7)).then_some(n / 3);
    let fields =
        json!({"n": n, "state": state, "created": n * 7 % 4, "number": number, "tags": tags});
    (format!("{n:02}"), fields)
}

async fn filled(placement: Placement) -> Collection {
    let index = |name, fields: &[&str]| {
        fields.iter().fold(DocumentIndex::new(name), |index, path| index.field(*path))
    };
    let unique = placement != Placement::Local { partitions: 3 };
    let options = CollectionOptions::default()
        .placement(placement)
        .index(index("state", &["state"]))
        .index(index("created", &["state", "created"]))
        .index(DocumentIndex { unique, ..index("number", &["state", "number"]) })
        .index(index("tags", &["tags[*]"]));
    let database = if placement == Placement::default() { store().1 } else { sharded().1 };
    let documents = collection(&database, options).await;
    let all = Vec::from_iter((0..40).map(document).map(|(name, fields)| (id(&name), fields)));
    database.run(async |tx| documents.insert_many(&tx, &all).await).await.unwrap();
    documents
}

fn values((name, fields): &(String, Value), path: &str) -> Vec<Element> {
    match path {
        "@id" => vec![name.as_str().into()],
        path => FieldPath::new(path).unwrap().values(fields).into_iter().map(element).collect(),
    }
}

fn expected(query: &Query) -> Vec<String> {
    let matches =
        |it: &(String, Value)| query.filter.holds(&mut |path| Ok::<_, ()>(values(it, path)));
    let mut found = Vec::from_iter((0..40).map(document).filter(|it| matches(it).unwrap()));
    found.sort_by(|one, other| {
        query.order.iter().fold(Ordering::Equal, |before, order| {
            let ascending = values(one, &order.path).cmp(&values(other, &order.path));
            before.then(if order.is_descending { ascending.reverse() } else { ascending })
        })
    });
    found.into_iter().map(|(name, _)| name).collect()
}

async fn in_pages(documents: &Collection, query: &Query) -> Result<Vec<String>, DocumentError> {
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = documents.find_page(query.clone(), 4, cursor.as_ref()).await?;
        found.extend(page.documents.iter().map(|document| document.id().to_string()));
        let Some(next) = page.cursor else { return Ok(found) };
        cursor = Some(Cursor::from_bytes(&next.to_bytes()?)?);
    }
}

async fn every_index_agrees(placement: Placement) {
    let (documents, mut answered) = (filled(placement).await, 0);
    let named = ["@id", "state", "created", "number", "tags"].map(|it| documents.using_index(it));
    for (text, order) in FILTERS.into_iter().flat_map(|it| ORDERS.map(|order| (it, order))) {
        let query = Query::new(filter(&text.replace('\'', "\"")).unwrap());
        let query = order.iter().fold(query, |query, field| query.order_by(field));
        for (number, handle) in named.iter().chain([&documents]).enumerate() {
            let mut found = match in_pages(handle, &query).await {
                Err(error) if number < 5 && error.to_string().contains("cannot serve") => continue,
                found => found.unwrap(),
            };
            if order.is_empty() {
                found.sort();
            }
            assert_eq!(found, expected(&query), "{query} by index {number}");
            answered += 1;
        }
    }
    assert!(answered > 300, "{answered}");
}

#[tokio::test]
async fn every_index_gives_the_same_pages() {
    every_index_agrees(Placement::default()).await;
}

#[tokio::test]
async fn every_index_gives_the_same_pages_on_several_shards() {
    every_index_agrees(Placement::Local { partitions: 3 }).await;
    every_index_agrees(Placement::Global).await;
}

#[tokio::test]
async fn a_live_cursor_continues_in_the_current_state() {
    let documents = filled(Placement::Global).await;
    let query = Query::new(filter(r#"state in ["a", "b"]"#).unwrap()).order_by("-number");
    let (query, named) = (query.order_by("-@id"), documents.using_index("number"));
    let first = named.find_page(query.clone(), 4, None).await.unwrap();
    let cursor = Cursor::from_bytes(&first.cursor.unwrap().live().to_bytes().unwrap()).unwrap();
    let mut wanted = expected(&query).split_off(3);
    let change = async |tx| {
        // The cursor's own document and the next one.
        documents.delete(&tx, &id(&wanted[0])).await?;
        documents.delete(&tx, &id(&wanted[1])).await?;
        documents.insert(&tx, &id("earlier"), &json!({"state": "a", "number": 99})).await?;
        documents.insert(&tx, &id("!last"), &json!({"state": "a"})).await
    };
    documents.database().run(change).await.unwrap();
    wanted.drain(..2);
    wanted.push("!last".to_owned());
    let rest = named.find_page(query.clone(), 100, Some(&cursor)).await.unwrap().documents;
    assert_eq!(Vec::from_iter(rest.iter().map(|it| it.id().to_string())), wanted);
    let next = named.find_page(query.clone(), 1, Some(&cursor)).await.unwrap().cursor;
    assert!(next.unwrap().is_live());

    documents.drop_index("number").await.unwrap();
    let other = DocumentIndex::new("number").field("state").field("number");
    documents.create_index(other, drop).await.unwrap();
    let error = named.find_page(query, 1, Some(&cursor)).await.unwrap_err();
    assert!(matches!(error, DocumentError::Query(QueryError::Cursor { .. })), "{error}");
}

#[tokio::test]
async fn a_short_range_of_ids_is_read_in_place_of_an_ordered_index() {
    for placement in [Placement::default(), Placement::Local { partitions: 3 }] {
        let index = DocumentIndex::new("n").field("n");
        let options = CollectionOptions::default().placement(placement).index(index);
        let documents = collection(&sharded().1, options).await;
        let all = Vec::from_iter((0..2_000).map(|n| (id(&format!("{n:04}")), json!({"n": n}))));
        documents.database().run(async |tx| documents.insert_many(&tx, &all).await).await.unwrap();
        documents.analyze_index("n").await.unwrap();
        let snapshot = documents.snapshot().await.unwrap();
        for (end, index, first) in [("0020", "@id", "0019"), ("1990", "n", "1989")] {
            let query = Query::new(filter(&format!(r#"@id < "{end}""#)).unwrap());
            let query = query.descending("n").limit(5);
            let explained = documents.explain(&snapshot, query.clone()).await.unwrap();
            assert_eq!(explained.indexes(), [index], "{explained}");
            let found = in_pages(&documents, &query).await.unwrap();
            assert_eq!((found.len(), &found[0][..]), (5, first));
        }
    }
}

#[tokio::test]
async fn a_handle_that_only_reads_uses_a_new_index() {
    let documents = filled(Placement::default()).await;
    let reader = Collection::open(documents.database(), documents.subspace()).await.unwrap();
    documents.create_index(DocumentIndex::new("n").field("n"), drop).await.unwrap();
    let (snapshot, query) = (reader.snapshot().await.unwrap(), filter("n = 7").unwrap());
    assert_eq!(reader.explain(&snapshot, query.clone()).await.unwrap().indexes(), ["n"]);
    let found: Vec<_> = reader.find(&snapshot, query).await.unwrap().try_collect().await.unwrap();
    assert_eq!(found.len(), 1);
}

/// A regression test: a snapshot of several partitions does not include the list of fields.
#[tokio::test]
async fn the_field_named_id_is_searched_with_any_placement() {
    for placement in [Placement::default(), Placement::Local { partitions: 3 }, Placement::Global] {
        let (database, options) = (sharded().1, CollectionOptions::default().placement(placement));
        let documents = Collections::default().create(&database, ["c"], options).await.unwrap();
        let insert = async |tx| documents.insert(&tx, &id("k"), &json!({"id": "k"})).await;
        database.run(insert).await.unwrap();
        let (snapshot, query) =
            (documents.snapshot().await.unwrap(), filter(r#"id = "k""#).unwrap());
        assert_eq!(documents.explain(&snapshot, query.clone()).await.unwrap().indexes(), ["@id"]);
        assert_eq!(in_pages(&documents, &query.into()).await.unwrap(), ["k"]);
    }
}

#[tokio::test]
async fn a_zero_byte_sorts_after_a_shorter_string_whatever_follows() {
    let documents = collection(&store().1, CollectionOptions::default()).await;
    let all = [("1", "a"), ("2", "a\0"), ("3", "a\0\0"), ("4", "a\0b"), ("5", "ab")];
    let all = all.map(|(name, text)| (id(name), json!({"a": text})));
    documents.database().run(async |tx| documents.insert_many(&tx, &all).await).await.unwrap();
    let query = Query::all().ascending("a").descending("m").descending("n");
    assert_eq!(in_pages(&documents, &query).await.unwrap(), ["1", "2", "3", "4", "5"]);
}
