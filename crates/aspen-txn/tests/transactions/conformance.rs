//! The conformance test passes on Aspen's stores, and names the rule that another store breaks.

use std::sync::Arc;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, MemoryStore, Operation, ReadConflict, ReadError,
    ReadReply, ReadRequest, ScanOrder, ScanPage, ScanRequest, ShardId, Transaction,
    TransactionOutcome, WriteCommand, WriteError,
};
use aspen_txn::{CrossShardStore, conformance};

#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    WrongVersions,
    NoHistory,
    OnlyForward,
    NoRangeChecks,
    OneCheck,
    EarlyChecks,
    EarlyRangeDeletes,
    NoRangeDeletes,
}

struct Flawed(MemoryStore, Flaw);

#[async_trait::async_trait]
impl KeyValueStore for Flawed {
    async fn read(&self, mut request: ReadRequest) -> Result<ReadReply, ReadError> {
        if self.1 == Flaw::NoHistory {
            request.consistency = Consistency::Linearizable;
        }
        let mut reply = self.0.read(request).await?;
        if self.1 == Flaw::WrongVersions {
            reply.values.iter_mut().flatten().for_each(|entry| entry.version = 1);
        }
        Ok(reply)
    }

    async fn scan(&self, mut request: ScanRequest) -> Result<ScanPage, ReadError> {
        if self.1 == Flaw::OnlyForward {
            request.order = ScanOrder::Forward;
        }
        self.0.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let mut write = command.into_transaction()?;
        if self.1 == Flaw::NoRangeChecks {
            write.read_conflicts.retain(|read| matches!(read, ReadConflict::Key { .. }));
        }
        if self.1 == Flaw::OneCheck {
            write.read_conflicts.truncate(1);
        }
        if self.1 == Flaw::NoRangeDeletes {
            write.failure.retain(|operation| !matches!(operation, Operation::DeleteRange { .. }));
        }
        if self.1 == Flaw::EarlyRangeDeletes {
            write.failure.sort_by_key(|it| !matches!(it, Operation::DeleteRange { .. }));
        }
        if self.1 == Flaw::EarlyChecks && !write.read_conflicts.is_empty() {
            let read_conflicts = std::mem::take(&mut write.read_conflicts);
            let checks = Transaction { read_conflicts, ..Transaction::default() };
            self.0.write(WriteCommand::Transaction(checks)).await?;
            tokio::task::yield_now().await;
        }
        self.0.write(WriteCommand::Transaction(write)).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.0.sole_shard(range)
    }
}

#[tokio::test(start_paused = true)]
async fn one_shard_and_several_pass_and_keep_no_keys() {
    let several =
        CrossShardStore::<MemoryStore>::new(vec![Arc::default(), Arc::default()]).unwrap();
    for store in [Arc::new(MemoryStore::new()) as Arc<dyn KeyValueStore>, Arc::new(several)] {
        conformance::check(store.clone()).await.unwrap();
        assert_eq!(store.scan(ScanRequest::new(KeyRange::all())).await.unwrap().entries, []);
    }
}

#[tokio::test(start_paused = true)]
async fn each_flaw_breaks_its_rule() {
    for (flaw, rule) in [
        (Flaw::WrongVersions, "revisions"),
        (Flaw::NoHistory, "history"),
        (Flaw::OnlyForward, "scans"),
        (Flaw::NoRangeChecks, "conflicts"),
        (Flaw::OneCheck, "conflicts"),
        (Flaw::EarlyChecks, "conflicts"),
        (Flaw::EarlyRangeDeletes, "operations"),
        (Flaw::NoRangeDeletes, "operations"),
    ] {
        let broken =
            conformance::check(Arc::new(Flawed(MemoryStore::new(), flaw))).await.unwrap_err();
        assert_eq!(broken.rule, rule, "{broken}");
    }
}
