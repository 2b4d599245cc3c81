//! A store for a single client that keeps no history, and so is fast with many keys.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aspen_core::{
    Consistency, Cursor, Key, KeyValue, KeyValueStore, Operation, OperationResult, ReadError,
    ReadReply, ReadRequest, Revision, ScanOrder, ScanPage, ScanRequest, TransactionOutcome, Value,
    WriteCommand, WriteError,
};
use async_trait::async_trait;

/// The newest state. It ignores read conflicts, and panics on a read at an earlier revision: a
/// single sequential client needs neither.
#[derive(Default)]
pub(crate) struct Latest(Mutex<State>);

#[derive(Default)]
struct State {
    revision: u64,
    entries: BTreeMap<Key, KeyValue>,
}

impl State {
    fn checked(&self, consistency: Consistency) -> Revision {
        let revision = Revision::new(self.revision);
        if let Consistency::AtRevision(asked) = consistency {
            assert_eq!(asked, revision, "only the newest revision is kept");
        }
        revision
    }

    fn put(&mut self, key: Key, value: Value) -> OperationResult {
        let mod_revision = Revision::new(self.revision);
        let before = self.entries.get(&key);
        let version = before.map_or(0, |entry| entry.version) + 1;
        let create_revision = before.map_or(mod_revision, |entry| entry.create_revision);
        let named = key.clone();
        let entry = KeyValue { key, value, version, create_revision, mod_revision, lease: None };
        self.entries.insert(named, entry);
        OperationResult::Put { version, create_revision }
    }

    fn execute(&mut self, operation: Operation) -> OperationResult {
        match operation {
            Operation::Put { key, value, .. } => self.put(key, value),
            Operation::Delete { key } => {
                OperationResult::Deleted { count: self.entries.remove(&key).is_some().into() }
            }
            Operation::Atomic { key, operation } => {
                let before = self.entries.get(&key).map(|entry| entry.value.clone());
                self.put(key, operation.apply(before).unwrap())
            }
            other => panic!("{other:?} is not what these tests do"),
        }
    }
}

#[async_trait]
impl KeyValueStore for Latest {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let state = self.0.lock().unwrap();
        let revision = state.checked(request.consistency);
        let values = request.keys.iter().map(|key| state.entries.get(key).cloned()).collect();
        Ok(ReadReply { revision, values })
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let state = self.0.lock().unwrap();
        let revision = state.checked(request.effective_consistency());
        let mut range = state.entries.range::<[u8], _>(request.range.bounds());
        let mut next = || match request.order {
            ScanOrder::Forward => range.next(),
            ScanOrder::Reverse => range.next_back(),
        };
        let (mut entries, mut bytes, mut cursor) = (Vec::new(), 0, None);
        while let Some((_, entry)) = next() {
            if entries.len() == request.limit as usize || bytes >= request.bytes_max {
                let last: &KeyValue = entries.last().unwrap();
                cursor = Some(Cursor::new(revision, last.key.clone()));
                break;
            }
            bytes += entry.len_bytes();
            entries.push(entry.clone());
        }
        Ok(ScanPage { revision, count: entries.len() as u64, entries, cursor })
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let transaction = command.into_transaction()?;
        let mut state = self.0.lock().unwrap();
        state.revision += 1;
        let results = transaction.success.into_iter().map(|it| state.execute(it)).collect();
        Ok(TransactionOutcome { revision: Revision::new(state.revision), succeeded: true, results })
    }

    fn sole_shard(&self, _: &aspen_core::KeyRange) -> Option<aspen_core::ShardId> {
        Some(aspen_core::ShardId::new(0))
    }
}
