//! Transactions and an indexed collection on a store of your own: a redb file.
//!
//! `cargo run -p aspen-layers --example own_store`
//!
//! For brevity, this store keeps all history, and a page of a scan reads the rest of its range.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use aspen_core::{
    AtomicEffect, Conflict, Consistency, Cursor, InvalidRequest, Key, KeyRange, KeyValue,
    KeyValueStore, Operation, OperationResult, Projection, ReadConflict, ReadError, ReadReply,
    ReadRequest, Rejection, Revision, ScanOrder, ScanPage, ScanRequest, ShardId, Transaction,
    TransactionOutcome, Value, Versionstamp, WriteCommand, WriteError, WriteFailure, codec,
    runtime,
};
use aspen_layers::document::{CollectionOptions, Collections, DocumentIndex, filter};
use aspen_layers::query::Query;
use aspen_txn::{Database, conformance};
use futures_util::TryStreamExt;
use redb::{ReadableDatabase, ReadableTable, TableDefinition};
use serde_json::json;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let store = Arc::new(RedbStore::open(&dir.path().join("store.redb"))?);
    conformance::check(store.clone()).await?;

    let database = Database::new(store);
    let options = CollectionOptions::default().index(DocumentIndex::new("by_city").field("city"));
    let users = Collections::default().create_or_open(&database, ["users"], options).await?;
    for user in [json!({"name": "Ann", "city": "Ghent"}), json!({"name": "Bob", "city": "Oslo"})] {
        database.run(async |tx| users.add(&tx, &user).await).await?;
    }
    let (snapshot, in_oslo) = (database.snapshot().await?, Query::new(filter("city = \"Oslo\"")?));
    let found: Vec<_> = users.find(&snapshot, in_oslo).await?.try_collect().await?;
    assert_eq!(found.len(), 1);
    println!("{} lives in Oslo", found[0].value()?["name"]);
    Ok(())
}

/// A key and the revision of a change.
type VersionId = (&'static [u8], u64);

/// Every version of every key, as an encoded `Option<KeyValue>`. A deletion leaves a `None`.
const VERSIONS: TableDefinition<VersionId, &[u8]> = TableDefinition::new("versions");
const NEWEST: TableDefinition<(), u64> = TableDefinition::new("newest revision");

struct RedbStore(Arc<redb::Database>);

impl RedbStore {
    fn open(path: &std::path::Path) -> Outcome<Self> {
        let file = redb::Database::create(path)?;
        let tables = file.begin_write()?;
        drop((tables.open_table(VERSIONS)?, tables.open_table(NEWEST)?));
        tables.commit()?;
        Ok(Self(Arc::new(file)))
    }

    /// Returns the revision that was read, and the entries of each range.
    async fn load(
        &self,
        ranges: Vec<KeyRange>,
        consistency: Consistency,
    ) -> Result<(Revision, Vec<Vec<KeyValue>>), ReadError> {
        let file = self.0.clone();
        let load = move || -> Outcome<_> {
            let tables = file.begin_read()?;
            let current = newest(&tables.open_table(NEWEST)?)?;
            let at = if let Consistency::AtRevision(at) = consistency { at } else { current };
            if at > current {
                return Ok(Err(ReadError::FutureRevision { requested: at, current }));
            }
            let versions = tables.open_table(VERSIONS)?;
            let found = ranges.iter().map(|range| entries(&versions, range, at));
            Ok(Ok((at, found.collect::<Outcome<_>>()?)))
        };
        let loaded = runtime::spawn_blocking(load).await.unwrap_or_else(|error| Err(error.into()));
        loaded.map_err(|error| ReadError::Unavailable(error.to_string()))?
    }
}

#[async_trait::async_trait]
impl KeyValueStore for RedbStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        request.validate()?;
        let ranges = request.keys.iter().map(KeyRange::single).collect();
        let (revision, found) = self.load(ranges, request.consistency).await?;
        Ok(ReadReply { revision, values: found.into_iter().map(|mut one| one.pop()).collect() })
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        request.validate()?;
        let ranges = vec![request.remaining_range()];
        let (revision, mut found) = self.load(ranges, request.effective_consistency()).await?;
        let mut entries = found.remove(0);
        let (total, mut bytes) = (entries.len(), 0);
        if request.projection == Projection::CountOnly {
            return Ok(ScanPage {
                revision,
                entries: Vec::new(),
                count: total as u64,
                cursor: None,
            });
        }
        if request.order == ScanOrder::Reverse {
            entries.reverse();
        }
        entries.truncate(request.limit as usize);
        if request.projection == Projection::KeysOnly {
            entries.iter_mut().for_each(|entry| entry.value = Value::default());
        }
        entries.retain(|entry| {
            let is_first = bytes == 0;
            bytes += entry.len_bytes();
            is_first || bytes <= request.bytes_max
        });
        let last = entries.last().filter(|_| entries.len() < total);
        let cursor = last.map(|last| Cursor::new(revision, last.key.clone()));
        Ok(ScanPage { revision, count: entries.len() as u64, entries, cursor })
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let (file, transaction) = (self.0.clone(), command.into_transaction()?);
        let written = runtime::spawn_blocking(move || commit(&file, transaction)).await;
        written.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            match error.downcast::<Rejection>() {
                Ok(rejection) => WriteError::not_applied(*rejection),
                Err(error) => {
                    WriteError::maybe_applied(WriteFailure::Unavailable(error.to_string()))
                }
            }
        })
    }

    fn sole_shard(&self, _: &KeyRange) -> Option<ShardId> {
        Some(ShardId::new(0))
    }
}

/// redb has one writer at a time, which makes the checks and the changes one atomic step.
fn commit(file: &redb::Database, transaction: Transaction) -> Outcome<TransactionOutcome> {
    let tables = file.begin_write()?;
    let before = newest(&tables.open_table(NEWEST)?)?;
    let versions = tables.open_table(VERSIONS)?;
    let mut writer = Writer { versions, revision: before.next(), has_changed: false };
    transaction.read_conflicts.into_iter().try_for_each(|read| writer.check(read))?;
    let mut succeeded = true;
    for compare in &transaction.compares {
        succeeded &= compare.holds(writer.get(&compare.key)?.as_ref());
    }
    let branch = if succeeded { transaction.success } else { transaction.failure };
    let results = branch.into_iter().map(|step| writer.apply(step)).collect::<Outcome<_>>()?;
    let revision = if writer.has_changed { writer.revision } else { before };
    drop(writer);
    tables.open_table(NEWEST)?.insert((), revision.get())?;
    tables.commit()?;
    Ok(TransactionOutcome { revision, succeeded, results })
}

struct Writer<'t> {
    versions: redb::Table<'t, VersionId, &'static [u8]>,
    revision: Revision,
    has_changed: bool,
}

impl Writer<'_> {
    fn check(&self, read: ReadConflict) -> Outcome<()> {
        let conflict = match read {
            ReadConflict::Key { key, expected } => {
                let actual = self.get(&key)?.map_or(Revision::ZERO, |entry| entry.mod_revision);
                (actual != expected).then_some(Conflict {
                    key,
                    shard: None,
                    range: None,
                    expected,
                    actual,
                })
            }
            ReadConflict::Range { range, read_revision: expected } => {
                let mut changes = history(&self.versions, &range)?.into_iter();
                changes.find(|change| change.revision > expected).map(
                    |Change { key, revision, .. }| Conflict {
                        key,
                        shard: None,
                        range: Some(range),
                        expected,
                        actual: revision,
                    },
                )
            }
        };
        conflict.map_or(Ok(()), |conflict| Err(Rejection::Conflict(conflict).into()))
    }

    fn apply(&mut self, operation: Operation) -> Outcome<OperationResult> {
        match operation {
            Operation::Put { key, value, lease: None } => self.put(key, value),
            Operation::PutVersionstamped { key, value, position, lease: None } => {
                let (key, value) = position.fill(key, value, Versionstamp::of(self.revision));
                self.put(key, value)
            }
            Operation::Delete { key } => self.delete(&KeyRange::single(&key)),
            Operation::DeleteRange { range } => self.delete(&range),
            Operation::Atomic { key, operation } => {
                match operation.effect(self.get(&key)?.map(|entry| entry.value).as_ref()) {
                    AtomicEffect::Put(value) => self.put(key, value),
                    AtomicEffect::Delete => self.delete(&KeyRange::single(&key)),
                    AtomicEffect::Unchanged => Ok(OperationResult::Deleted { count: 0 }),
                }
            }
            Operation::Get { key } => Ok(OperationResult::Get(self.get(&key)?)),
            Operation::Scan { range, limit } => {
                let mut entries = entries(&self.versions, &range, self.revision)?;
                let more = entries.len() > limit as usize;
                entries.truncate(limit as usize);
                Ok(OperationResult::Scan { entries, more })
            }
            _ => {
                Err(Rejection::from(InvalidRequest::new("this store has no leases or TTLs")).into())
            }
        }
    }

    fn get(&self, key: &Key) -> Outcome<Option<KeyValue>> {
        Ok(entries(&self.versions, &KeyRange::single(key), self.revision)?.pop())
    }

    fn put(&mut self, key: Key, value: Value) -> Outcome<OperationResult> {
        let (old, mod_revision) = (self.get(&key)?, self.revision);
        let version = old.as_ref().map_or(1, |old| old.version + 1);
        let create_revision = old.map_or(mod_revision, |old| old.create_revision);
        let entry = KeyValue { key, value, version, create_revision, mod_revision, lease: None };
        self.store(&entry.key, Some(&entry))?;
        Ok(OperationResult::Put { version, create_revision })
    }

    fn delete(&mut self, range: &KeyRange) -> Outcome<OperationResult> {
        let found = entries(&self.versions, range, self.revision)?;
        found.iter().try_for_each(|entry| self.store(&entry.key, None))?;
        Ok(OperationResult::Deleted { count: found.len() as u64 })
    }

    fn store(&mut self, key: &Key, entry: Option<&KeyValue>) -> Outcome<()> {
        self.has_changed = true;
        self.versions.insert((key.as_bytes(), self.revision.get()), &*codec::encode(&entry)?)?;
        Ok(())
    }
}

struct Change {
    key: Key,
    revision: Revision,
    entry: Option<KeyValue>,
}

/// Returns the changes in a range, ordered by key and then by revision.
fn history(
    versions: &impl ReadableTable<VersionId, &'static [u8]>,
    range: &KeyRange,
) -> Outcome<Vec<Change>> {
    let mut changes = Vec::new();
    for row in versions.range((Bound::Included((&range.start[..], 0)), Bound::Unbounded))? {
        let (id, entry) = row?;
        let (key, revision) = id.value();
        if !range.contains(key) {
            break;
        }
        let entry = codec::decode(entry.value())?;
        changes.push(Change {
            key: Key::new(key.to_vec())?,
            revision: Revision::new(revision),
            entry,
        });
    }
    Ok(changes)
}

/// Returns the entries of a range as they were at a revision.
fn entries(
    versions: &impl ReadableTable<VersionId, &'static [u8]>,
    range: &KeyRange,
    at: Revision,
) -> Outcome<Vec<KeyValue>> {
    let changes = history(versions, range)?.into_iter().filter(|change| change.revision <= at);
    let last: BTreeMap<_, _> = changes.map(|change| (change.key, change.entry)).collect();
    Ok(last.into_values().flatten().collect())
}

fn newest(table: &impl ReadableTable<(), u64>) -> Outcome<Revision> {
    Ok(Revision::new(table.get(())?.map_or(0, |revision| revision.value())))
}
