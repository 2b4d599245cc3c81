//! Orders a transaction's concurrent updates of one document, which would overwrite each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::DocumentId;
use crate::Transaction;

#[derive(Default)]
struct DocumentLocks(Mutex<BTreeMap<String, Arc<Mutex<()>>>>);

pub(super) async fn lock(tx: &Transaction, id: &DocumentId) -> OwnedMutexGuard<()> {
    let locks = tx.raw().attachment::<DocumentLocks>();
    let lock = locks.0.lock().await.entry(id.to_string()).or_default().clone();
    lock.lock_owned().await
}
