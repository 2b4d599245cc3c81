//! Deletion of ranges too large for one write.

use aspen_core::{
    KeyRange, KeyValueStore, Projection, Rejection, SCAN_RESULTS_MAX, ScanPage, ScanRequest,
    WriteCommand, WriteFailure,
};

use crate::{Aspen, Result};

impl Aspen {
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
