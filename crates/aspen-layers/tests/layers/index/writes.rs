//! Writes of records and the updates of their indexes.

use aspen_core::{ErrorKind, Value};
use aspen_layers::index::{
    COLLECTION_RECORD_BYTES_MAX, Change, Collection, CollectionDefinition, IndexDefinition,
    IndexError, IndexState, Placement,
};
use aspen_layers::subspace::Subspace;
use aspen_txn::Database;

use super::people::{PLACEMENTS, People, Person, by_age, by_email, open, person, subspace};
use super::scenarios::{mailed, race_for_a_unique_value, uncommitted_writes, write};
use crate::stores::{databases, store, stored};

async fn put(database: &Database, people: &Collection<People>, id: u32, it: &Person) {
    write(database, people, id, it).await.unwrap();
}

#[tokio::test]
async fn what_is_written_is_read_back() {
    for (placement, database) in
        PLACEMENTS.into_iter().flat_map(|it| databases().map(|of| (it, of)))
    {
        let people = open(&database, placement).await;
        let (ann, bob) = (person("Ann", 30, "Ghent"), person("Bob", -4, ""));
        let insert = |id, it: &Person| Change::Insert((id,), it.clone());
        let changes = || vec![insert(1, &ann), insert(2, &bob), Change::Put((1,), bob.clone())];
        let before = database.run(async |tx| people.apply(&tx, changes()).await).await.unwrap();
        assert_eq!(before, [None, None, Some(ann.clone())]);
        let tx = database.begin();
        let found = people.get_many(&tx, &[(2,), (1,), (3,)]).await.unwrap();
        assert_eq!(found, [Some(bob.clone()), Some(bob.clone()), None]);
        let twice = people.insert(&tx, (2,), ann.clone()).await.unwrap_err();
        assert!(matches!(twice, IndexError::Exists { .. }), "{twice}");
        assert_eq!(people.delete(&tx, (2,)).await.unwrap(), Some(bob.clone()));
        assert_eq!(people.delete(&tx, (2,)).await.unwrap(), None);
        people.insert(&tx, (2,), ann.clone()).await.unwrap();
        tx.commit().await.unwrap();
        let snapshot = database.snapshot().await.unwrap();
        assert_eq!(people.get(&snapshot, &(2,)).await.unwrap(), Some(ann));
    }
}

#[tokio::test]
async fn nothing_is_left_of_records_that_are_gone() {
    for placement in PLACEMENTS {
        let (memory, database) = store();
        let people = open(&database, placement).await;
        let empty = stored(&memory).await;
        for id in 0..20 {
            let tags = vec!["a".to_owned(), "b".to_owned(), "a".to_owned()];
            let it = Person { tags, ..person("Ann Other", i64::from(id), "Ghent") };
            put(&database, &people, id, &it).await;
            put(&database, &people, id, &person("Bob", 7, "")).await;
        }
        for id in 0..20 {
            database.run(async |tx| people.delete(&tx, (id,)).await).await.unwrap();
        }
        let mut left = stored(&memory).await;
        // The sampled count is an estimate.
        left.retain(|(key, _)| !key.as_bytes().ends_with(b"\x02count\0"));
        assert_eq!(left, empty);
    }
}

#[tokio::test]
async fn large_records_are_split() {
    let (memory, database) = store();
    let people = open(&database, Placement::default()).await;
    let count = |stored: Vec<(aspen_core::Key, Value)>| {
        stored.iter().filter(|(key, _)| !key.as_bytes().ends_with(b"\x02count\0")).count()
    };
    let tagged = |bytes: usize| Person { email: Some("x".repeat(bytes)), ..person("A", 1, "") };
    // A unique index cannot hold values that exceed a key, so this collection has only `by_age`.
    let definition = CollectionDefinition::new(People).index(by_age());
    let wide = Collection::open(&database, &Subspace::new("wide/"), definition).await.unwrap();
    let before = count(stored(&memory).await);
    for bytes in [3_500_000, 10, 1_048_560, 1_048_600, 2_500_000] {
        put(&database, &wide, 1, &tagged(bytes)).await;
        let found = wide.get(&database.begin(), &(1,)).await.unwrap().unwrap();
        assert_eq!(found, tagged(bytes));
        // Ten bytes are the other fields.
        let parts = (bytes + 9) / 1_048_571;
        assert_eq!(count(stored(&memory).await), before + 2 + parts, "{bytes}");
    }
    database.run(async |tx| wide.delete(&tx, (1,)).await).await.unwrap();
    assert_eq!(count(stored(&memory).await), before);
    let too_large = tagged(COLLECTION_RECORD_BYTES_MAX + 1);
    let error = wide.put(&database.begin(), (1,), too_large).await.unwrap_err();
    assert!(error.to_string().contains("COLLECTION_RECORD_BYTES_MAX"), "{error}");
    let error = people.put(&database.begin(), (1,), tagged(10_000)).await.unwrap_err();
    assert!(matches!(&error, IndexError::EntryTooLarge { index, .. } if index == "by_email"));
    assert!(error.to_string().contains("KEY_BYTES_MAX"), "{error}");
}

#[tokio::test]
async fn unique_values_are_unique() {
    let placements = [Placement::default(), Placement::Global];
    for (placement, database) in
        placements.into_iter().flat_map(|it| databases().map(|of| (it, of)))
    {
        let people = open(&database, placement).await;
        put(&database, &people, 1, &mailed("a@x")).await;
        put(&database, &people, 2, &mailed("b@x")).await;
        // Nulls are not equal.
        put(&database, &people, 3, &person("N", 1, "")).await;
        put(&database, &people, 4, &person("N", 1, "")).await;
        let tx = database.begin();
        let error = people.put(&tx, (2,), mailed("a@x")).await.unwrap_err();
        let IndexError::NotUnique { index, key, other, .. } = &error else { panic!("{error}") };
        assert_eq!((&index[..], &key[..], &other[..]), ("by_email", "(2)", "(1)"));
        assert_eq!(error.kind(), ErrorKind::Conflict);
        // In one call two records may exchange their values.
        let swap = vec![Change::Put((1,), mailed("b@x")), Change::Put((2,), mailed("a@x"))];
        let tx = database.begin();
        people.apply(&tx, swap).await.unwrap();
        tx.commit().await.unwrap();
        let twice = vec![Change::Put((5,), mailed("c@x")), Change::Put((6,), mailed("c@x"))];
        let error = people.apply(&database.begin(), twice).await.unwrap_err();
        assert!(matches!(error, IndexError::NotUnique { .. }), "{error}");
    }
}

#[tokio::test]
async fn of_two_racing_records_one_gets_the_unique_value() {
    race_for_a_unique_value().await;
}

#[tokio::test]
async fn uncommitted_writes_leave_nothing() {
    uncommitted_writes().await;
}

#[tokio::test]
async fn definitions_that_break_a_rule_are_refused() {
    let (_, database) = store();
    let several = Placement::Local { partitions: 2 };
    let plain = || CollectionDefinition::new(People);
    for (definition, part) in [
        (plain().index(by_email()).placement(several), "single partition"),
        (plain().index(by_age()).index(by_age()), "duplicate index name `by_age`"),
        (plain().index(IndexDefinition::new("none")), "no columns"),
        (plain().placement(Placement::Local { partitions: 0 }), "COLLECTION_PARTITIONS_MAX"),
    ] {
        let error = Collection::open(&database, &subspace(), definition).await.err().unwrap();
        assert!(error.to_string().contains(part), "{error}");
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
}

#[tokio::test]
async fn a_writer_that_lacks_an_index_is_refused() {
    let (_, database) = store();
    let open = async |definition| Collection::open(&database, &subspace(), definition).await;
    let old = open(CollectionDefinition::new(People)).await.unwrap();
    put(&database, &old, 1, &person("Ann", 1, "")).await;
    let new = open(CollectionDefinition::new(People).index(by_age())).await.unwrap();
    let states = new.states(&database.begin()).await.unwrap();
    assert_eq!(states, [("by_age".to_owned(), IndexState::Building)]);
    let error = old.put(&database.begin(), (2,), person("Bob", 1, "")).await.unwrap_err();
    assert!(matches!(&error, IndexError::UnknownIndex { name, .. } if name == "by_age"), "{error}");
    let error = open(CollectionDefinition::new(People)).await.err().unwrap();
    assert!(matches!(error, IndexError::UnknownIndex { .. }), "{error}");
    for placement in &PLACEMENTS[1..] {
        let moved = CollectionDefinition::new(People).index(by_age()).placement(*placement);
        let error = open(moved).await.err().unwrap();
        assert!(matches!(error, IndexError::OtherPlacement { .. }), "{error}");
    }
}
