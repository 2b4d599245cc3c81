//! The stored format of collections, byte for byte.

use aspen_layers::index::Placement;

use super::people::{Person, open, person};
use super::scenarios::write;
use crate::stores::{store, stored};

fn ann() -> Person {
    let tags = vec!["t".to_owned()];
    Person { tags, email: Some("e".to_owned()), ..person("Ann", -2, "G") }
}

/// The keys, after the collection's prefix, and the values of everything but the catalog.
async fn beside_the_catalog(placement: Placement) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (memory, database) = store();
    let people = open(&database, placement).await;
    write(&database, &people, 1, &ann()).await.unwrap();
    let pairs = stored(&memory).await.into_iter().map(|(key, value)| {
        let key = key.as_bytes().strip_prefix(b"people/").unwrap().to_vec();
        (key, value.as_bytes().to_vec())
    });
    pairs
        .filter(|(key, _)| !key.windows(8).any(|it| it == b"indexes\0" || it == b"\0\x14\x02count"))
        .collect()
}

/// The record and its entries, each after the prefix of its area.
fn expected(before: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pairs: [(&[u8], &[u8]); 6] = [
        (b"\x15\x01\x15\x01", b"\0\x02Ann\0\x13\xfd\x02G\0\x02e\0\x05\x02t\0\0"),
        (b"\x15\x03\x15\x01\x13\xfd\x15\x01", b""),
        (b"\x15\x03\x15\x02\x02G\0\x13\xfd\x15\x01", b"\x02Ann\0"),
        (b"\x15\x03\x15\x03\x02t\0\x15\x01", b""),
        (b"\x15\x03\x15\x05\x02a\0\x15\x01", b""),
        (b"\x15\x03\x15\x06\x02e\0", b"\x05\x15\x01\0"),
    ];
    pairs.iter().map(|(key, value)| ([before, *key].concat(), value.to_vec())).collect()
}

#[tokio::test]
async fn records_and_entries_are_as_documented() {
    assert_eq!(beside_the_catalog(Placement::default()).await, expected(b"\0"));
    assert_eq!(beside_the_catalog(Placement::Global).await, expected(b""));
    // The hash of the packed key 1 chooses the second of three partitions; no index is unique.
    let mut local = expected(b"\x02\0");
    local.pop();
    assert_eq!(beside_the_catalog(Placement::Local { partitions: 3 }).await, local);
}

#[tokio::test]
async fn the_catalog_is_as_documented() {
    let (memory, database) = store();
    open(&database, Placement::default()).await;
    let all: Vec<_> = stored(&memory).await.into_iter().collect();
    let [(key, value)] = &all[..] else { panic!("{all:?}") };
    assert_eq!(key.as_bytes(), b"people/\0\x14\x02indexes\0");
    let begin = b"\x15\x01\x15\x01\x14\x15\x06\x05\x05\x15\x01\x02by_age\0\x15\x02\x02(age)\0\0";
    assert!(value.as_bytes().starts_with(begin), "{value:?}");
    let end = b"\x05\x15\x06\x02by_email\0\x15\x02\x02unique (email)\0\0\0";
    assert!(value.as_bytes().ends_with(end), "{value:?}");
}
