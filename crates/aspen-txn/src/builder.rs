//! A builder of transactions from explicit checks and operations.

use aspen_core::{
    AtomicOperation, Compare, InvalidRequest, Key, KeyRange, KeyValueStore, LeaseId, Operation,
    ReadConflict, Revision, StampPosition, Transaction, TransactionOutcome, Value, WriteCommand,
    WriteError,
};

/// Builds a transaction from expected revisions and a list of operations, and runs it on any store.
///
/// The transaction is optimistic: everything passed to `read`, `read_many` and `read_range` must be
/// unchanged, or it fails with a conflict that identifies the change.
///
/// ```
/// use aspen_core::{Key, KeyValueStore, MemoryStore, Revision, Value};
/// use aspen_txn::TransactionBuilder;
///
/// # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
/// let store = MemoryStore::new();
/// let (stock, order) = (Key::try_from("stock")?, Key::try_from("order/1")?);
/// store.set(stock.clone(), Value::try_from("5")?).await?;
///
/// let seen = store.get(stock.clone()).await?.expect("it was set");
/// TransactionBuilder::new()
///     .read(stock.clone(), seen.mod_revision)
///     .read(order.clone(), Revision::ZERO) // must not exist
///     .set(stock, Value::try_from("4")?)
///     .set(order, Value::try_from("one piece")?)
///     .execute(&store)
///     .await?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// As in etcd, `when` adds conditions. If all of them hold, the `then` operations run; if not, the
/// `otherwise` operations run. The outcome reports which branch was taken.
///
/// ```
/// use aspen_core::{Compare, Key, MemoryStore, Operation, Value};
/// use aspen_txn::TransactionBuilder;
///
/// # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
/// # let store = MemoryStore::new();
/// let (lock, me) = (Key::try_from("lock")?, Value::try_from("me")?);
/// let outcome = TransactionBuilder::new()
///     .when([Compare::absent(lock.clone())])
///     .then([Operation::put(lock.clone(), me)])
///     .otherwise([Operation::Get { key: lock }])
///     .execute(&store)
///     .await?;
/// assert!(outcome.succeeded);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionBuilder {
    transaction: Transaction,
}

impl TransactionBuilder {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Requires that the key still has this `mod_revision`, or does not exist if that is
    /// [`Revision::ZERO`].
    pub fn read(mut self, key: Key, expected: Revision) -> Self {
        self.transaction.read_conflicts.push(ReadConflict::Key { key, expected });
        self
    }

    /// Like [`TransactionBuilder::read`], but for multiple keys.
    pub fn read_many(self, reads: impl IntoIterator<Item = (Key, Revision)>) -> Self {
        reads.into_iter().fold(self, |builder, (key, expected)| builder.read(key, expected))
    }

    /// Requires that no key in the range was created, changed or deleted after `read_revision`.
    pub fn read_range(mut self, range: KeyRange, read_revision: Revision) -> Self {
        self.transaction.read_conflicts.push(ReadConflict::Range { range, read_revision });
        self
    }

    /// Adds conditions that choose between [`TransactionBuilder::then`] and
    /// [`TransactionBuilder::otherwise`].
    pub fn when(mut self, compares: impl IntoIterator<Item = Compare>) -> Self {
        self.transaction.compares.extend(compares);
        self
    }

    /// Adds operations that run if all conditions hold, or if there are no conditions.
    pub fn then(mut self, operations: impl IntoIterator<Item = Operation>) -> Self {
        self.transaction.success.extend(operations);
        self
    }

    /// Adds operations that run if any condition fails.
    pub fn otherwise(mut self, operations: impl IntoIterator<Item = Operation>) -> Self {
        self.transaction.failure.extend(operations);
        self
    }

    /// Sets a key if every condition holds. The same applies to the methods below.
    pub fn set(self, key: Key, value: Value) -> Self {
        self.then([Operation::put(key, value)])
    }

    /// Sets a key and attaches it to a lease, so that it is deleted when the lease ends.
    pub fn set_leased(self, key: Key, value: Value, lease: LeaseId) -> Self {
        self.then([Operation::Put { key, value, lease: Some(lease) }])
    }

    /// Sets a key that expires no earlier than `ttl_ms` milliseconds after the transaction, unless
    /// it is overwritten or deleted first.
    pub fn set_with_ttl(self, key: Key, value: Value, ttl_ms: u64) -> Self {
        self.then([Operation::PutTtl { key, value, ttl_ms }])
    }

    /// Removes a key.
    pub fn delete(self, key: Key) -> Self {
        self.then([Operation::Delete { key }])
    }

    /// Removes every key in a range.
    pub fn delete_range(self, range: KeyRange) -> Self {
        self.then([Operation::DeleteRange { range }])
    }

    /// Applies an atomic operation to a key's value.
    pub fn atomic(self, key: Key, operation: AtomicOperation) -> Self {
        self.then([Operation::Atomic { key, operation }])
    }

    /// Sets a key, writing the transaction's versionstamp at `position` in the key or the value.
    pub fn set_versionstamped(self, key: Key, value: Value, position: StampPosition) -> Self {
        self.then([Operation::PutVersionstamped { key, value, position, lease: None }])
    }

    /// Returns the transaction.
    ///
    /// # Errors
    /// Fails if the transaction exceeds a limit. The error names the limit.
    pub fn build(self) -> Result<Transaction, InvalidRequest> {
        self.transaction.validate()?;
        Ok(self.transaction)
    }

    /// Runs the transaction once, without retrying on conflict.
    ///
    /// # Errors
    /// Fails with a conflict if data that was read has changed. Other errors are the same as for
    /// any write, and report whether it may have been applied.
    pub async fn execute<S>(self, store: &S) -> Result<TransactionOutcome, WriteError>
    where
        S: KeyValueStore + ?Sized,
    {
        store.write(WriteCommand::Transaction(self.build()?)).await
    }
}
