//! State that layers keep for the duration of one attempt.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Transaction;

/// At most one value of each type.
#[derive(Default)]
pub(crate) struct Attachments(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl Transaction {
    /// Returns this attempt's value of type `T`, which is created on first use and shared by all
    /// clones. A layer uses a private type to coordinate its calls within one transaction.
    pub fn attachment<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut values = self.inner.attachments.0.lock();
        if let Some(found) = values.iter().find_map(|value| value.clone().downcast().ok()) {
            return found;
        }
        let created = Arc::new(T::default());
        values.push(created.clone());
        created
    }
}
