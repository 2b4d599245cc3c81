//! Failed writes in transactions that are committed nevertheless: the indexes must stay consistent.

use aspen_layers::index::{
    COLLECTION_RECORD_BYTES_MAX, Change, Collection, CollectionDefinition, IndexError, Placement,
};

use super::people::{PLACEMENTS, People, Person, UNWRITABLE, by_age, open, person, subspace};
use super::scenarios::{check_indexes, mailed, write};
use crate::stores::databases;

/// Applies changes that fail in a transaction that commits.
async fn fail_and_commit(
    people: &Collection<People>,
    changes: impl Fn() -> Vec<Change<People>>,
) -> IndexError {
    let failed = people.database().run(async |tx| {
        let error = people.apply(&tx, changes()).await.unwrap_err();
        people.put(&tx, (99,), person("Late", 1, "")).await?;
        Ok::<_, IndexError>(error)
    });
    let failed = failed.await.unwrap();
    assert!(people.get(&people.database().begin(), &(99,)).await.unwrap().is_some());
    check_indexes(people).await;
    failed
}

/// A regression test: the entries of `by_age` were changed before the check of `by_email` failed.
#[tokio::test]
async fn a_value_that_is_taken() {
    for database in databases() {
        for placement in [Placement::default(), Placement::Global] {
            let people = open(&database, placement).await;
            write(&database, &people, 1, &mailed("a@x")).await.unwrap();
            write(&database, &people, 2, &mailed("b@x")).await.unwrap();
            let taken = || Person { age: 77, ..mailed("a@x") };
            let error = fail_and_commit(&people, || vec![Change::Put((2,), taken())]).await;
            assert!(matches!(error, IndexError::NotUnique { .. }), "{error}");
            // The record still has its old value, which no other record may take.
            let found = people.get(&database.begin(), &(2,)).await.unwrap();
            assert_eq!(found, Some(mailed("b@x")));
            let error = write(&database, &people, 3, &mailed("b@x")).await.unwrap_err();
            assert!(matches!(error, IndexError::NotUnique { .. }), "{error}");
            clear(&people).await;
        }
    }
}

#[tokio::test]
async fn a_record_that_is_too_large() {
    for database in databases() {
        let definition = CollectionDefinition::new(People).index(by_age());
        let people = Collection::open(&database, &subspace(), definition).await.unwrap();
        write(&database, &people, 1, &person("Ann", 1, "")).await.unwrap();
        let large = || {
            let email = Some("x".repeat(COLLECTION_RECORD_BYTES_MAX));
            Person { email, ..person("Ann", 2, "") }
        };
        let error = fail_and_commit(&people, || vec![Change::Put((1,), large())]).await;
        assert!(error.to_string().contains("COLLECTION_RECORD_BYTES_MAX"), "{error}");
    }
}

/// The record that cannot be written is in each of the partitions in turn, and the others have
/// valid changes.
#[tokio::test]
async fn a_record_that_its_codec_refuses() {
    for database in databases() {
        for placement in PLACEMENTS {
            let people = open(&database, placement).await;
            for refused in 0..6 {
                let changes = || {
                    let others = (10..20).map(|id| Change::Put((id,), person("Ann", 1, "Ghent")));
                    let refused = Change::Put((refused,), person(UNWRITABLE, 2, ""));
                    others.chain([refused]).collect()
                };
                let error = fail_and_commit(&people, changes).await;
                assert!(matches!(error, IndexError::Codec { .. }), "{error}");
                assert_eq!(people.get(&database.begin(), &(10,)).await.unwrap(), None);
            }
            clear(&people).await;
        }
    }
}

/// Removes the collection, so that the next one can have another placement.
async fn clear(people: &Collection<People>) {
    let database = people.database();
    database.run(async |tx| tx.delete_range(subspace().all())).await.unwrap();
}
