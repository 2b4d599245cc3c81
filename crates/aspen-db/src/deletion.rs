//! Deletion of ranges: its confinement to a namespace, and ranges too large for one write.

use aspen_core::runtime::boxed;
use aspen_core::{
    KeyRange, KeyValueStore, Projection, Rejection, SCAN_RESULTS_MAX, ScanPage, ScanRequest,
    WriteCommand, WriteFailure,
};

use crate::{Aspen, Error, Result};

impl Aspen {
    /// Refuses to delete a prefix's range if it holds another namespace's tables or collections.
    /// Namespaces are not registered, so only the keys can tell.
    #[boxed]
    pub(crate) async fn check_deletion(&self, mut range: KeyRange) -> Result<()> {
        let (namespace, prefix) = (&self.layers.namespace, range.start.clone());
        if namespace.contains(&prefix) {
            return Ok(());
        }
        // The empty prefix covers every namespace, also one that is just being filled.
        let mut is_refused = prefix.is_empty();
        while !is_refused {
            let page = self.first_keys(&range).await?;
            let Some(last) = page.entries.last() else { return Ok(()) };
            is_refused = page.entries.iter().any(|entry| namespace.is_foreign(&entry.key));
            range.start = last.key.successor();
        }
        let own = namespace.join("");
        if prefix.starts_with(&own) {
            return Err(Error::invalid(format!(
                "the prefix \"{}\" covers another namespace, because this one does not end with a \
                 separator; clear its tables and drop its collections one by one",
                prefix.escape_ascii()
            )));
        }
        Err(Error::invalid(format!(
            "the prefix \"{}\" covers other namespaces, because plain keys are never prefixed; \
             to clear this namespace, delete the prefix \"{}\"",
            prefix.escape_ascii(),
            own.escape_ascii()
        )))
    }

    /// Deletes a range atomically, or in batches if it has too many keys for that.
    pub(crate) async fn clear_range(&self, range: KeyRange) -> Result<()> {
        let whole = WriteCommand::DeleteRange { range: range.clone() };
        let Err(error) = self.if_open()?.client().write(whole).await else { return Ok(()) };
        // Any other reason than the size fails the first batch too.
        if !matches!(error.failure, WriteFailure::Rejected(Rejection::Invalid(_))) {
            return Err(error.into());
        }
        let mut rest = self.delete_batch(range).await?;
        while let Some(range) = rest {
            rest = self.delete_batch(range).await.map_err(|error| error.applied_if(true))?;
        }
        Ok(())
    }

    /// Deletes the first keys of a range and returns the rest, or `None` if there were no keys.
    async fn delete_batch(&self, range: KeyRange) -> Result<Option<KeyRange>> {
        let page = self.first_keys(&range).await?;
        let Some(start) = page.entries.last().map(|last| last.key.successor()) else {
            return Ok(None);
        };
        let batch = KeyRange::half_open(range.start, start.clone());
        self.client().write(WriteCommand::DeleteRange { range: batch }).await?;
        Ok(Some(KeyRange { start, end: range.end }))
    }

    async fn first_keys(&self, range: &KeyRange) -> Result<ScanPage> {
        let request = ScanRequest {
            projection: Projection::KeysOnly,
            limit: SCAN_RESULTS_MAX,
            ..ScanRequest::new(range.clone())
        };
        Ok(self.if_open()?.client().scan_first(request).await?)
    }
}
