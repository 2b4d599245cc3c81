//! Tables with keys of any type and JSON values.

use aspen_db::tuple::{Element, Tuple};
use futures_util::{TryStreamExt, future};
use pyo3::prelude::*;
use serde_json::value::RawValue;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::JsonText;
use crate::cursor::{Cursor, ScanOptions, half_open};
use crate::database::Database;
use crate::expiry::{ExpiryArguments, to_expiry};
use crate::failure::Result;
use crate::feed;
use crate::snapshot::Snapshot;
use crate::table_key::Key;
use crate::transaction::Transaction;

/// Wraps a value in a tuple, to tell JSON's null from a missing key.
fn found(value: Box<RawValue>) -> (JsonText,) {
    (JsonText(value),)
}

fn each_found(values: Vec<Option<Box<RawValue>>>) -> Vec<Option<(JsonText,)>> {
    values.into_iter().map(|value| value.map(found)).collect()
}

fn elements<C: FromIterator<Element>>(keys: Vec<Key>) -> C {
    keys.into_iter().map(|key| key.0).collect()
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Table(pub(crate) Handle<aspen_db::Table<Element, Box<RawValue>>>);

#[pymethods]
impl Table {
    #[new]
    fn new(db: &Database, name: &str) -> Result<Self> {
        db.0.with(|db| Ok(Self(db.attach(db.table(name)))))
    }

    fn get(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.get(key.0).await?.map(found)) })
    }

    fn put(&self, key: Key, value: JsonText, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(|table| async move { Ok(table.put_with(key.0, &value.0, expiry).await?) })
    }

    fn put_if_absent(&self, key: Key, value: JsonText, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(
            |table| async move { Ok(table.put_if_absent_with(key.0, &value.0, expiry).await?) },
        )
    }

    fn ttl(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.ttl(key.0).await?.map(|ttl| ttl.as_secs_f64())) })
    }

    fn expire(&self, key: Key, expiry: ExpiryArguments) -> Result<Call> {
        let expiry = to_expiry(expiry)?;
        self.0.call(|table| async move { Ok(table.expire(key.0, expiry).await?) })
    }

    fn add(&self, key: Key, delta: i64) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.add(key.0, delta).await?) })
    }

    fn delete(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.delete(key.0).await?) })
    }

    fn clear(&self) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.clear().await?) })
    }

    fn count(&self) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.count().await?) })?.spawned()
    }

    fn range(&self, start: Option<Key>, end: Option<Key>, options: ScanOptions) -> Result<Cursor> {
        let range = half_open(start.map(|key| key.0), end.map(|key| key.0));
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.range(range), options))
    }

    fn prefix(&self, leading: Vec<Key>, options: ScanOptions) -> Result<Cursor> {
        let leading: Tuple = elements(leading);
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.leading(leading), options))
    }

    fn starts_with(&self, prefix: Key, options: ScanOptions) -> Result<Cursor> {
        self.0.with(|table| {
            Cursor::scan::<Key, JsonText>(table, table.starts_with(prefix.0), options)
        })
    }

    fn get_many(&self, keys: Vec<Key>) -> Result<Call> {
        let keys: Vec<_> = elements(keys);
        self.0.call(|table| async move { Ok(each_found(table.get_many(keys).await?)) })
    }

    fn watch(&self, arguments: feed::FeedArguments) -> Result<Call> {
        let options = feed::options(arguments)?;
        self.0.call(|table| async move {
            let watch = table.watch_with(&options).await?;
            Ok(feed::of_keys::<Key, JsonText>(&table, watch))
        })
    }

    fn snapshot_and_watch(&self) -> Result<Call> {
        self.0.call(|table| async move {
            let (scan, watch) = table.snapshot_and_watch().await?;
            let scan = Cursor::scan::<Key, JsonText>(&table, scan, ScanOptions::default())?;
            Ok((scan, feed::of_keys::<Key, JsonText>(&table, watch)))
        })
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct TransactionTable(Handle<aspen_db::TransactionTable<Element, Box<RawValue>>>);

#[pymethods]
impl TransactionTable {
    #[new]
    fn new(tx: &Transaction, table: &Table) -> Result<Self> {
        let (tx, table) = (tx.0.get()?, table.0.get()?);
        tx.require_same_database(table)?;
        Ok(Self(tx.attach(tx.table(table))))
    }

    fn get(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.get(key.0).await?.map(found)) })
    }

    fn put(&self, key: Key, value: JsonText, expiry: ExpiryArguments) -> Result<()> {
        self.0.with(|table| Ok(table.put_with(key.0, &value.0, to_expiry(expiry)?)?))
    }

    fn add(&self, key: Key, delta: i64) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.add(key.0, delta).await?) })
    }

    fn take(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.take(key.0).await?.map(found)) })
    }

    fn put_if_absent(&self, key: Key, value: JsonText) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.put_if_absent(key.0, &value.0).await?) })
    }

    fn delete(&self, key: Key) -> Result<()> {
        self.0.with(|table| Ok(table.delete(key.0)?))
    }

    fn clear(&self) -> Result<()> {
        self.0.with(|table| Ok(table.clear()?))
    }

    fn count(&self) -> Result<Call> {
        let call = self.0.call(|table| async move {
            Ok(table.scan().try_fold(0_u64, |count, _| future::ok(count + 1)).await?)
        });
        call?.spawned()
    }

    fn range(&self, start: Option<Key>, end: Option<Key>, options: ScanOptions) -> Result<Cursor> {
        let range = half_open(start.map(|key| key.0), end.map(|key| key.0));
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.range(range), options))
    }

    fn prefix(&self, leading: Vec<Key>, options: ScanOptions) -> Result<Cursor> {
        let leading: Tuple = elements(leading);
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.leading(leading), options))
    }

    fn starts_with(&self, prefix: Key, options: ScanOptions) -> Result<Cursor> {
        self.0.with(|table| {
            Cursor::scan::<Key, JsonText>(table, table.starts_with(prefix.0), options)
        })
    }

    fn get_many(&self, keys: Vec<Key>) -> Result<Call> {
        let keys: Vec<_> = elements(keys);
        self.0.call(|table| async move { Ok(each_found(table.get_many(keys).await?)) })
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct SnapshotTable(Handle<aspen_db::SnapshotTable<Element, Box<RawValue>>>);

#[pymethods]
impl SnapshotTable {
    #[new]
    fn new(snapshot: &Snapshot, table: &Table) -> Result<Self> {
        let (snapshot, table) = (snapshot.0.get()?, table.0.get()?);
        snapshot.require_same_database(table)?;
        Ok(Self(snapshot.attach(snapshot.table(table))))
    }

    fn get(&self, key: Key) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.get(key.0).await?.map(found)) })
    }

    fn count(&self) -> Result<Call> {
        self.0.call(|table| async move { Ok(table.count().await?) })?.spawned()
    }

    fn range(&self, start: Option<Key>, end: Option<Key>, options: ScanOptions) -> Result<Cursor> {
        let range = half_open(start.map(|key| key.0), end.map(|key| key.0));
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.range(range), options))
    }

    fn prefix(&self, leading: Vec<Key>, options: ScanOptions) -> Result<Cursor> {
        let leading: Tuple = elements(leading);
        self.0.with(|table| Cursor::scan::<Key, JsonText>(table, table.leading(leading), options))
    }

    fn starts_with(&self, prefix: Key, options: ScanOptions) -> Result<Cursor> {
        self.0.with(|table| {
            Cursor::scan::<Key, JsonText>(table, table.starts_with(prefix.0), options)
        })
    }

    fn get_many(&self, keys: Vec<Key>) -> Result<Call> {
        let keys: Vec<_> = elements(keys);
        self.0.call(|table| async move { Ok(each_found(table.get_many(keys).await?)) })
    }
}
