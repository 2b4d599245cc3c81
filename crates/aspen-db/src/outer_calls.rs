//! Keeps a transaction's closure from using the database except through its transaction.
//!
//! Such a read would not be checked at the commit, and such a write would survive a rollback.

use std::sync::Arc;

use aspen_core::InvalidRequest;
use tokio::task::futures::TaskLocalFuture;

use crate::handle::Shared;
use crate::{Aspen, Result, Transaction};

tokio::task_local! {
    /// The databases whose transactions' closures are running the current code.
    static RUNNING: Vec<DatabaseId>;
}

/// The same for all handles that share a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct DatabaseId(usize);

impl DatabaseId {
    pub(crate) fn of(shared: &Arc<Shared>) -> Self {
        Self(Arc::as_ptr(shared).addr())
    }

    pub(crate) fn refuse_in_transaction(self) -> Result<(), InvalidRequest> {
        let is_inside = RUNNING.try_with(|running| running.contains(&self));
        (!is_inside.unwrap_or(false)).ok_or_else(|| {
            InvalidRequest::new(
                "this call is not part of the running transaction, and was not made; go through \
                 `tx`, as in `tx.table(&table)`, or wrap the call in `tx.outside`",
            )
        })
    }
}

impl Aspen {
    fn id(&self) -> DatabaseId {
        DatabaseId::of(&self.shared)
    }

    /// Calls a transaction's closure. It and its future are refused this database's handles.
    pub(crate) fn enclose<F: Future>(
        &self,
        body: impl FnOnce() -> F,
    ) -> TaskLocalFuture<Vec<DatabaseId>, F> {
        let mut running = RUNNING.try_with(Vec::clone).unwrap_or_default();
        running.push(self.id());
        RUNNING.scope(running.clone(), RUNNING.sync_scope(running, body))
    }

    pub(crate) fn refuse_in_transaction(&self) -> Result<()> {
        Ok(self.id().refuse_in_transaction()?)
    }
}

impl Transaction {
    /// Makes calls through other handles on purpose, which a closure otherwise cannot. They are not
    /// part of the transaction: their reads are not checked at its commit, and their writes happen
    /// in every attempt, even one that fails.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// db.transact(async |tx| {
    ///     tx.outside(db.add("attempts", 1)).await?;
    ///     tx.put("done", "yes")
    /// })
    /// .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn outside<F: Future>(&self, calls: F) -> F::Output {
        let mut running = RUNNING.try_with(Vec::clone).unwrap_or_default();
        running.retain(|id| *id != self.db.id());
        RUNNING.scope(running, calls).await
    }
}
