//! The checks of conflicts and operations.

use aspen_core::{
    Applied, AtomicOperation, Compare, Key, KeyRange, Operation, OperationResult, ReadConflict,
    Rejection, Revision, ScanRequest, StampPosition, Transaction, Value, Versionstamp,
    WriteCommand, WriteError, WriteFailure, runtime,
};

use super::{Checked, Subject, expect};
use crate::Database;

const TASKS: usize = 4;
const COMMITS_PER_TASK: usize = 8;
const RACES: usize = 100;

impl Subject {
    pub(super) async fn conflicts(&self) -> Checked {
        let (key, range) = (self.key("in/a")?, KeyRange::prefix(self.key("in/")?.into_bytes()));
        for (what, writes, of_key, of_range) in [
            ("an unrelated write", vec![self.put("out", "1")?], false, false),
            ("a write of the range's exclusive end", vec![self.put("in0", "1")?], false, false),
            ("a write of another value", vec![self.put("in/a", "2")?], true, true),
            ("a write of the same value", vec![self.put("in/a", "1")?], true, true),
            ("a delete", vec![self.delete("in/a")?], true, true),
            ("a delete and a put", vec![self.delete("in/a")?, self.put("in/a", "1")?], true, true),
            ("a put and a delete", vec![self.put("in/b", "1")?, self.delete("in/b")?], false, true),
            ("a new key", vec![self.put("in/b", "1")?], false, true),
        ] {
            let read_revision = self.write(vec![self.put("in/a", "1")?]).await?;
            for write in writes {
                self.write(vec![write]).await?;
            }
            let read = ReadConflict::Key { key: key.clone(), expected: read_revision };
            expect(
                &format!("whether a key conflicts after {what}"),
                self.is_conflict(read).await?,
                of_key,
            )?;
            let read = ReadConflict::Range { range: range.clone(), read_revision };
            let found = self.is_conflict(read).await?;
            expect(&format!("whether a range conflicts after {what}"), found, of_range)?;
        }
        for (name, exists) in [("in/b", true), ("in/c", false)] {
            let read = ReadConflict::Key { key: self.key(name)?, expected: Revision::ZERO };
            expect("the conflict of a key that was absent", self.is_conflict(read).await?, exists)?;
        }
        Ok(())
    }

    /// Makes each of a write's reads the only outdated one in turn. The write has no operations.
    pub(super) async fn many_conflicts(&self) -> Checked {
        let names = ["a", "b", "c", "d", "e", "f"];
        for changed in names {
            let puts = names.iter().map(|name| self.put(name, "1"));
            let at = self.write(puts.collect::<Checked<_>>()?).await?;
            self.write(vec![self.put(changed, "2")?]).await?;
            let mut transaction = Transaction::default();
            for (place, name) in names.iter().enumerate() {
                let key = self.key(name)?;
                transaction.read_conflicts.push(match place % 2 {
                    0 => ReadConflict::Key { key, expected: at },
                    _ => ReadConflict::Range {
                        range: KeyRange::prefix(key.into_bytes()),
                        read_revision: at,
                    },
                });
            }
            let written = self.store.write(WriteCommand::Transaction(transaction)).await;
            let found = match written.map_err(|error| error.failure) {
                Err(WriteFailure::Rejected(Rejection::Conflict(conflict))) => Some(conflict.key),
                Err(failure) => return Err(failure.into()),
                Ok(_) => None,
            };
            expect("the conflict among several reads", found, Some(self.key(changed)?))?;
        }
        Ok(())
    }

    pub(super) async fn bounds_and_results(&self) -> Checked {
        let puts = ["a", "b", "c", "d"].map(|name| self.put(name, "1"));
        self.write(puts.into_iter().collect::<Checked<_>>()?).await?;
        let clear = AtomicOperation::CompareAndClear(Value::try_from("1")?);
        let range = KeyRange::half_open(self.key("a")?.into_bytes(), self.key("b")?.into_bytes());
        let failure = vec![
            self.put("ab", "1")?,
            Operation::DeleteRange { range },
            Operation::Atomic { key: self.key("d")?, operation: clear },
            Operation::Scan { range: self.range(), limit: 1 },
        ];
        let compares = vec![Compare::absent(self.key("x")?), Compare::absent(self.key("a")?)];
        let transaction = Transaction { compares, failure, ..Transaction::default() };
        let outcome = self.store.write(WriteCommand::Transaction(transaction)).await?;
        expect("the result of a true and a false compare", outcome.succeeded, false)?;
        let Some(OperationResult::Scan { entries, more }) = outcome.results.last() else {
            return Err(format!("expected the result of a scan: {:?}", outcome.results).into());
        };
        expect(
            "a write's scan, and whether it has more",
            (&*self.text(entries), *more),
            ("b=1", true),
        )?;
        let page = self.store.scan(ScanRequest::new(self.range())).await?;
        expect("the keys after a range delete and a clear", self.text(&page.entries), "b=1 c=1")
    }

    /// Writes under a read conflict, and checks that the write takes effect unless it is rejected.
    async fn is_conflict(&self, read: ReadConflict) -> Checked<bool> {
        self.write(vec![self.delete("written")?]).await?;
        let (read_conflicts, success) = (vec![read], vec![self.put("written", "1")?]);
        let transaction = Transaction { read_conflicts, success, ..Transaction::default() };
        let is_conflict = match self.store.write(WriteCommand::Transaction(transaction)).await {
            Ok(_) => false,
            Err(WriteError {
                failure: WriteFailure::Rejected(Rejection::Conflict(_)),
                applied: Applied::No,
            }) => true,
            Err(error) => return Err(error.into()),
        };
        let is_written = self.store.get(self.key("written")?).await?.is_some();
        expect("a write takes effect unless it conflicts", is_written, !is_conflict)?;
        Ok(is_conflict)
    }

    pub(super) async fn concurrent_commits(&self) -> Checked {
        let (database, key) = (Database::new(self.store.clone()), self.key("tally")?);
        let shard = self.store.sole_shard(&KeyRange::single(&key));
        expect("whether `sole_shard` finds the shard of one key", shard.is_some(), true)?;
        let task = |_| runtime::spawn(lengthen(database.clone(), key.clone()));
        for task in (0..TASKS).map(task).collect::<Vec<_>>() {
            task.await??;
        }
        let length = self.store.get(key).await?.map_or(0, |entry| entry.value.len());
        expect("the number of concurrent updates that last", length, TASKS * COMMITS_PER_TASK)
    }

    /// Finds a store that lets another write in between its checks and its changes.
    pub(super) async fn racing_writes(&self) -> Checked {
        for _ in 0..RACES {
            let (key, expected) = (self.key("a")?, self.write(vec![self.put("a", "1")?]).await?);
            let (read_conflicts, success) =
                (vec![ReadConflict::Key { key, expected }], vec![self.put("a", "2")?]);
            let transaction = Transaction { read_conflicts, success, ..Transaction::default() };
            let tasks = [(); TASKS].map(|()| {
                let (store, write) = (self.store.clone(), transaction.clone());
                runtime::spawn(async move { store.write(WriteCommand::Transaction(write)).await })
            });
            let mut winners = 0;
            for task in tasks {
                match task.await?.map_err(|error| error.failure) {
                    Ok(_) => winners += 1,
                    Err(WriteFailure::Rejected(Rejection::Conflict(_))) => {}
                    Err(failure) => return Err(failure.into()),
                }
            }
            expect("the winners among concurrent writes that have read one version", winners, 1)?;
        }
        Ok(())
    }

    pub(super) async fn operations(&self) -> Checked {
        let old = KeyRange::prefix(self.key("old/")?.into_bytes());
        self.write(vec![self.put("old/a", "1")?, self.put("old/b", "1")?]).await?;
        let append = AtomicOperation::AppendIfFits(Value::try_from("2")?);
        let failure = vec![
            Operation::DeleteRange { range: old },
            self.put("old/b", "1")?,
            Operation::Atomic { key: self.key("old/b")?, operation: append },
            Operation::Get { key: self.key("old/b")? },
        ];
        let (compares, success) =
            (vec![Compare::absent(self.key("old/a")?)], vec![self.put("x", "1")?]);
        let transaction = Transaction { compares, success, failure, ..Transaction::default() };
        let outcome = self.store.write(WriteCommand::Transaction(transaction)).await?;
        expect("the result of a false compare", outcome.succeeded, false)?;
        let [deleted, _, _, OperationResult::Get(found)] = &outcome.results[..] else {
            return Err(
                format!("expected a result for each operation: {:?}", outcome.results).into()
            );
        };
        expect("the result of a range delete", deleted, &OperationResult::Deleted { count: 2 })?;
        expect("a get after other operations", self.text(found), "old/b=12")?;
        let page = self.store.scan(ScanRequest::new(self.range())).await?;
        expect("the keys afterwards", self.text(&page.entries), "old/b=12")?;

        let (key, value) = (self.key("stamp")?, Value::new(Versionstamp::PLACEHOLDER.to_vec())?);
        let position = StampPosition::Value(0);
        let put = Operation::PutVersionstamped { key: key.clone(), value, position, lease: None };
        let stamp = Versionstamp::of(self.write(vec![put]).await?);
        let found = self.store.get(key).await?.map(|entry| entry.value);
        expect("a versionstamp", found, Some(Value::new(stamp.as_bytes().to_vec())?))
    }
}

/// Adds a byte to a value, several times.
async fn lengthen(database: Database, key: Key) -> Checked {
    for _ in 0..COMMITS_PER_TASK {
        let add = |tx: crate::Transaction| {
            let key = key.clone();
            async move {
                let length = tx.get(&key).await?.map_or(0, |value| value.len());
                runtime::sleep(std::time::Duration::from_millis(1)).await;
                Checked::Ok(tx.set(key, Value::new(vec![0; length + 1])?)?)
            }
        };
        database.run(add).await?;
    }
    Ok(())
}
