//! Tells the clients that build an index together why one of them has dropped it.

use aspen_core::{InvalidRequest, Key, Value};
use aspen_txn::Transaction;

use super::{Collection, DocumentError};
use crate::models::document_layout::named_header_key;
use crate::tuple;

/// The others notice the drop with their next step.
const NOTE_TTL_MS: u64 = 60_000;

/// The generation, the duplicate values or else the message, and the id of the other document.
type Note = (u64, String, Option<String>);

impl Collection {
    pub(super) async fn note_build_failure(
        &self,
        index: &str,
        error: &DocumentError,
    ) -> Result<(), DocumentError> {
        let generation = self.opened().metadata.generation;
        let note: Note = match error {
            DocumentError::NotUnique { values, other, .. } => {
                (generation, values.clone(), Some(other.clone()))
            }
            error => (generation, error.to_string(), None),
        };
        let (key, value) = (self.failure_key(index)?, Value::new(tuple::pack(&note)?)?);
        let write =
            async |tx: Transaction| tx.set_with_ttl(key.clone(), value.clone(), NOTE_TTL_MS);
        Ok(self.database().run(write).await?)
    }

    /// Returns the error of another client's build, unless it failed before a generation.
    pub(super) async fn build_failure(
        &self,
        index: &str,
        since: u64,
    ) -> Result<Option<DocumentError>, DocumentError> {
        let key = self.failure_key(index)?;
        let stored = self.database().run(async |tx| tx.get(&key).await).await?;
        let note = stored.and_then(|stored| tuple::unpack::<Note>(stored.as_bytes()).ok());
        Ok(note.filter(|(generation, ..)| *generation >= since).map(|note| match note {
            (_, values, Some(other)) => {
                DocumentError::NotUnique { index: index.to_owned(), values, other }
            }
            (_, message, None) => InvalidRequest::new(message).into(),
        }))
    }

    fn failure_key(&self, index: &str) -> Result<Key, DocumentError> {
        Ok(named_header_key(self.subspace(), "failed", index)?)
    }
}
