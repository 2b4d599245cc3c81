//! The check of the runs' invariants.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::Result;

use super::cursor::MergingCursor;
use super::index::KeyHash;
use super::kept;
use super::manifest::Run;
use super::reader::RunReader;

impl RunReader<'_> {
    /// Reads every run, and returns the first fault.
    pub(crate) fn verify(&self) -> Result<Option<String>> {
        let manifest = &self.snapshot.manifest;
        let mut blocks = kept::merged_total(self.connection, "end_block - first_block")?;
        for run in manifest.runs() {
            if let Some(fault) = self.verify_run(run)? {
                return Ok(Some(format!("sorted run {}: {fault}", run.id().0)));
            }
            blocks += run.blocks().end.0.abs_diff(run.id().0);
        }
        let stored: i64 =
            self.connection.query_row("SELECT count(*) FROM block", [], |row| row.get(0))?;
        let fault = || format!("the sorted runs should have {blocks} blocks, but have {stored}");
        Ok((stored.cast_unsigned() != blocks).then(fault))
    }

    fn verify_run(&self, run: &Arc<Run>) -> Result<Option<&'static str>> {
        let (manifest, runs) = (&self.snapshot.manifest, std::slice::from_ref(run));
        let segment = manifest.segment_of(&run.segment);
        let mut cursor = MergingCursor::from_key(self, runs, Bytes::new())?;
        let (mut records, mut previous) = (0, Vec::new());
        while let Some(at) = cursor.current() {
            let key = at.record().key;
            if (records > 0 && key <= &previous[..]) || manifest.segment_of(key) != segment {
                return Ok(Some("a key is out of order"));
            }
            if self.candidate(run, key, KeyHash::of(key))? != Some(at.place().block()) {
                return Ok(Some("its index does not lead to a key"));
            }
            at.value(self)?;
            key.clone_into(&mut previous);
            records += 1;
            cursor.advance(self)?;
        }
        Ok((records != run.size.records).then_some("it has the wrong number of records"))
    }
}
