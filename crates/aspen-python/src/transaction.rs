//! Transactions, whose body runs in Python between two steps of `Aspen::transact`.

use std::sync::Arc;

use aspen_db::Error;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use pyo3::prelude::*;
use tokio::sync::{mpsc, oneshot};

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::Data;
use crate::cursor::{Cursor, ScanOptions, half_open};
use crate::database::Database;
use crate::expiry::{ExpiryArguments, to_expiry};
use crate::failure::{Failure, Result};

/// Stands for the body's exception, which Python keeps.
#[derive(Debug, thiserror::Error)]
#[error("the transaction's body raised an exception")]
struct BodyFailed;

/// The retry loop of one transaction.
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Attempts(Handle<Mutex<Option<Run>>>);

struct Run {
    transact: BoxFuture<'static, Result<(), Error>>,
    begun: mpsc::Receiver<(aspen_db::Transaction, oneshot::Sender<()>)>,
    /// Sending commits the current attempt, and dropping fails it.
    commit: Option<oneshot::Sender<()>>,
    _counted: Arc<()>,
}

#[pymethods]
impl Attempts {
    /// `is_one_write` lets the first attempt guess what it would otherwise read.
    #[new]
    fn new(db: &Database, is_one_write: bool) -> Result<Self> {
        let db = db.0.get()?;
        db.connection.refuse_in_transaction()?;
        let (begin, begun) = mpsc::channel(1);
        let body = move |tx| {
            let (commit, committed) = oneshot::channel();
            // There is room, because the previous attempt was received before it could end.
            let _ = begin.try_send((tx, commit));
            committed.map(|committed| committed.map_err(|_| Error::custom(BodyFailed)))
        };
        let owned = db.clone();
        let transact = match is_one_write {
            true => async move { owned.write_alone(body).await }.boxed(),
            false => async move { owned.transact(body).await }.boxed(),
        };
        let _counted = db.connection.transactions.clone();
        Ok(Self(db.attach_view(Mutex::new(Some(Run { transact, begun, commit: None, _counted })))))
    }

    /// Identifies the database, whichever handle names it.
    fn database(&self) -> Result<usize> {
        Ok(self.0.get()?.connection.id())
    }

    /// Ends the current attempt, if any. The result is the next one, or `None` if it was the last.
    fn next(&self, commit: bool) -> Result<Call> {
        self.0.call(|slot| async move {
            let mut run = slot.lock().take().ok_or(Failure::Closed("transaction"))?;
            if let Some(sender) = run.commit.take().filter(|_| commit) {
                let _ = sender.send(());
            }
            tokio::select! {
                biased;
                result = &mut run.transact => match result {
                    Err(error) if error.downcast_ref::<BodyFailed>().is_none() => Err(error.into()),
                    _ => Ok(None),
                },
                Some((tx, commit)) = run.begun.recv() => {
                    run.commit = Some(commit);
                    *slot.lock() = Some(run);
                    Ok(Some(Transaction(slot.attach(tx))))
                }
            }
        })
    }

    /// Abandons the transaction, and gives up its turn.
    fn close(&self) {
        let _ = self.0.with(|slot| {
            slot.lock().take();
            Ok(())
        });
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Transaction(pub(crate) Handle<aspen_db::Transaction>);

#[pymethods]
impl Transaction {
    fn get(&self, key: Data) -> Result<Call> {
        self.0.call(|tx| async move { Ok(tx.get(key).await?.map(Data)) })
    }

    fn get_many(&self, keys: Vec<Data>) -> Result<Call> {
        self.0.call(|tx| async move { Ok(Data::each(tx.get_many(keys).await?)) })
    }

    fn get_number(&self, key: Data) -> Result<Call> {
        self.0.call(|tx| async move { Ok(tx.get_number(key).await?) })
    }

    fn add(&self, key: Data, delta: i64) -> Result<Call> {
        self.0.call(|tx| async move { Ok(tx.add(key, delta).await?) })
    }

    fn put(&self, key: Data, value: Data, expiry: ExpiryArguments) -> Result<()> {
        self.0.with(|tx| Ok(tx.put_with(key, value, to_expiry(expiry)?)?))
    }

    fn delete(&self, key: Data) -> Result<()> {
        self.0.with(|tx| Ok(tx.delete(key)?))
    }

    fn delete_prefix(&self, prefix: Data) -> Result<()> {
        self.0.with(|tx| Ok(tx.delete_prefix(prefix)?))
    }

    fn range(
        &self,
        start: Option<Data>,
        end: Option<Data>,
        options: ScanOptions,
    ) -> Result<Cursor> {
        self.0.with(|tx| Cursor::scan::<Data, Data>(tx, tx.range(half_open(start, end)), options))
    }

    fn prefix(&self, prefix: Data, options: ScanOptions) -> Result<Cursor> {
        self.0.with(|tx| Cursor::scan::<Data, Data>(tx, tx.prefix(prefix), options))
    }
}
