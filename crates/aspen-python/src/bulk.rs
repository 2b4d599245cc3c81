//! The steps of a change of many documents, whose transactions Python runs.

use aspen_db::raw::layers::document::{self as layer, Edit};
use pyo3::prelude::*;
use tokio::sync::RwLock;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::DocumentJson;
use crate::documents::Document;
use crate::failure::Result;
use crate::transaction::Transaction;

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct BulkRun(pub(crate) Handle<RwLock<layer::BulkRun>>);

#[pymethods]
impl BulkRun {
    fn next_step(&self) -> Result<Call> {
        self.0.call(|run| async move { Ok(run.write().await.next_step().await?) })?.spawned()
    }

    fn read(&self, tx: &Transaction) -> Result<Call> {
        let tx = tx.0.get()?.raw().clone();
        self.0.call_anywhere(|run| async move {
            Ok(run.read().await.read(&tx).await?.into_iter().map(Document).collect::<Vec<_>>())
        })
    }

    /// `None` keeps a document.
    fn write(&self, tx: &Transaction, documents: Vec<Option<DocumentJson>>) -> Result<Call> {
        let tx = tx.0.get()?.raw().clone();
        let edit = |new: Option<DocumentJson>| new.map_or(Edit::Keep, |new| Edit::Replace(new.0));
        let edits = documents.into_iter().map(edit).collect();
        self.0.call_anywhere(|run| async move { Ok(run.read().await.write(&tx, edits).await?) })
    }

    fn delete(&self, tx: &Transaction) -> Result<Call> {
        let tx = tx.0.get()?.raw().clone();
        self.0.call_anywhere(|run| async move {
            let run = run.read().await;
            let edits = vec![Edit::Delete; run.read(&tx).await?.len()];
            Ok(run.write(&tx, edits).await?)
        })
    }

    /// The result is the numbers of matched and changed documents.
    fn committed(&self) -> Result<Call> {
        self.0.call(|run| async move {
            let progress = run.write().await.committed();
            Ok((progress.matched, progress.changed))
        })
    }

    fn retries_smaller(&self, may_have_committed: bool) -> Result<Call> {
        self.0.call(
            move |run| async move { Ok(run.write().await.retries_smaller(may_have_committed)) },
        )
    }

    /// The result says where the change has stopped.
    fn place(&self) -> Result<Call> {
        self.0.call(|run| async move { Ok(run.read().await.stopped_by(()).place()) })
    }
}
