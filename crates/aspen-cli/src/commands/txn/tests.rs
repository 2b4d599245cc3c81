#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::{
    Key, KeyRange, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest, ShardId,
    TransactionOutcome, Value, WriteCommand, WriteError,
};
use async_trait::async_trait;

use super::*;
use crate::output::tests::Captured;

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

/// Runs a script; answers what was printed, the message and the exit code.
async fn txn(store: &dyn KeyValueStore, script: &str) -> (String, String, u8) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("script");
    std::fs::write(&file, script).unwrap();
    let sink = Captured::default();
    let mut output = Output::new(false, Box::new(sink.clone()));
    let result = run(store, Some(&Namespace::default()), &file, &mut output).await;
    let error = result.err();
    let message = error.as_ref().and_then(CliError::message).unwrap_or_default();
    (sink.text(), message, error.map_or(0, |error| error.status().code()))
}

async fn stored(store: &dyn KeyValueStore, name: &str) -> Vec<u8> {
    store.get(key(name)).await.unwrap().unwrap().value.as_bytes().to_vec()
}

#[tokio::test]
async fn numbers_add_up_however_they_began() {
    let store = MemoryStore::new();
    let script = "\nput balance/bob 40\nadd transfers 1\nget transfers";
    let (printed, _, code) = txn(&store, script).await;
    assert_eq!(code, 0);
    assert!(printed.ends_with("get: transfers = 1 (version 1)\n"), "{printed}");
    assert_eq!(txn(&store, "\nadd balance/bob 60\nadd transfers 1").await.2, 0);
    assert_eq!(stored(&store, "balance/bob").await, b"100");
    assert_eq!(stored(&store, "transfers").await, b"2");
}

#[tokio::test]
async fn numbers_compare_by_value_and_other_values_by_bytes() {
    let store = MemoryStore::new();
    for (stored, compare, holds) in [
        ("90", "> 100", false),
        ("90", "< 100", true),
        ("100", "< 100", false),
        ("9.5", "< 10", true),
        ("-2", "< -1", true),
        ("9007199254740993", "> 9007199254740992", true),
        (r#""\x2c\x01\0\0\0\0\0\0""#, "> 299", true),
        ("2030-01-31", "> 2030", true),
        ("b", "> ab", true),
    ] {
        assert_eq!(txn(&store, &format!("\nput n {stored}")).await.2, 0, "{stored}");
        let code = txn(&store, &format!("value(n) {compare}\n\nput done 1")).await.2;
        assert_eq!(code, if holds { 0 } else { 3 }, "{stored} {compare}");
    }
}

#[tokio::test]
async fn what_is_no_number_stays_as_it_is() {
    let store = MemoryStore::new();
    txn(&store, "\nput n many\nput m 1").await;
    let (_, message, code) = txn(&store, "\nput m 2\nadd n 1").await;
    assert_eq!(code, 2);
    assert!(message.contains("of n is not") && message.contains("many"), "{message}");
    assert_eq!(
        (stored(&store, "n").await, stored(&store, "m").await),
        (b"many".into(), b"1".into())
    );
    // The compares choose the branch, in the same transaction.
    let guarded = "value(n) = many\n\nput n 1\n\nadd n 1";
    assert_eq!(txn(&store, guarded).await.2, 0);
    assert_eq!(txn(&store, guarded).await.2, 3);
    assert_eq!(stored(&store, "n").await, b"2");
    let refused = txn(&store, "value(n) = 2\n\nput n x\nadd n 1").await;
    assert_eq!((refused.2, stored(&store, "n").await), (2, b"2".to_vec()));
}

#[tokio::test]
async fn a_time_to_live_outlasts_an_addition() {
    let store = MemoryStore::new();
    txn(&store, "\nput n 9 --ttl 60s").await;
    txn(&store, "\nadd n 1").await;
    let entry = store.get(key("n")).await.unwrap().unwrap();
    assert_eq!((entry.value.as_bytes(), entry.lease.is_some()), (&b"10"[..], true));
}

/// Somebody replaces the number by text between the first read and the write.
struct Overtaken {
    store: MemoryStore,
    is_first: AtomicBool,
}

#[async_trait]
impl KeyValueStore for Overtaken {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.store.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        if self.is_first.swap(false, Ordering::Relaxed) {
            self.store.set(key("n"), Value::try_from("100").unwrap()).await?;
        }
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_changes_meanwhile_is_looked_at_again() {
    let store = Overtaken { store: MemoryStore::new(), is_first: AtomicBool::new(true) };
    assert_eq!(txn(&store, "\nadd n 1").await.2, 0);
    assert_eq!(stored(&store, "n").await, b"101");
}

#[tokio::test]
async fn a_range_with_a_table_is_not_deleted() {
    let store = MemoryStore::new();
    assert_eq!(txn(&store, "\nput table/orders/& 1").await.2, 0);
    let (_, message, code) = txn(&store, "\ndel --prefix t").await;
    assert!(code == 2 && message.contains("belongs to a table"), "{message}");
}
