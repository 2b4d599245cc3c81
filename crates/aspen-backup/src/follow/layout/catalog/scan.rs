//! The summary of one segment's records.

use std::sync::Arc;

use aspen_core::request::credentials::Credentials;

use crate::follow::layout::directory::SegmentFile;
use crate::follow::layout::segment::{
    CLUSTER_FORMAT, ChangeRecord, Revisions, SegmentReader, Tail,
};
use crate::{BackupError, PastMoment};

/// What a segment holds before its first bad frame.
#[derive(Clone)]
pub(super) struct Scan {
    /// The last cut that the moment admits, the one after it, and the last of all.
    pub(super) cut: Option<Cut>,
    pub(super) next_cut: Option<Cut>,
    pub(super) last_cut: Option<Cut>,
    /// The times of its cuts, each with whether keys have changed since the cut before.
    pub(super) times_ms: Vec<(u64, bool)>,
    /// Whether its last record is a cut, as in every segment that another continues.
    pub(super) ends_with_cut: bool,
    pub(super) position: Revisions,
    pub(super) whole_bytes: u64,
    pub(super) tail: Tail,
}

#[derive(Clone)]
pub(super) struct Cut {
    pub(super) time_ms: u64,
    pub(super) revisions: Revisions,
    pub(super) credentials: Option<Arc<Credentials>>,
    /// The offset at which its frame ends.
    pub(super) end: u64,
}

impl Scan {
    pub(super) fn new(segment: &SegmentFile) -> Self {
        Self {
            cut: None,
            next_cut: None,
            last_cut: None,
            times_ms: Vec::new(),
            ends_with_cut: false,
            position: segment.header.revisions.clone(),
            whole_bytes: 0,
            tail: Tail::Clean,
        }
    }

    pub(super) fn of(segment: &SegmentFile, moment: &PastMoment) -> Self {
        let mut scan = Self::new(segment);
        let reader = SegmentReader::reopen(&segment.path);
        if let Err(error) = reader.and_then(|reader| scan.read(reader, moment, &mut |_| ())) {
            scan.tail = Tail::Damaged(error.detail());
        }
        scan
    }

    pub(super) fn read(
        &mut self,
        mut reader: SegmentReader,
        moment: &PastMoment,
        visit: &mut dyn FnMut(&ChangeRecord),
    ) -> Result<(), BackupError> {
        // In object storage, a chain begins with an empty segment.
        self.ends_with_cut = reader.format == CLUSTER_FORMAT;
        let mut credentials = None;
        while let Some(records) = reader.next_records()? {
            for record in records {
                visit(&record);
                self.ends_with_cut = matches!(record, ChangeRecord::Cut { .. });
                if let ChangeRecord::Credentials(changed) = &record {
                    credentials.clone_from(changed);
                }
                let ChangeRecord::Cut { time_ms, revisions } = record else { continue };
                let previous = self.last_cut.as_ref().map_or(&self.position, |cut| &cut.revisions);
                self.times_ms.push((time_ms, revisions != *previous));
                let (credentials, end) = (credentials.clone(), reader.whole_bytes);
                let cut = Cut { time_ms, revisions, credentials, end };
                if moment.admits(time_ms, &cut.revisions) {
                    (self.cut, self.next_cut) = (Some(cut.clone()), None);
                } else {
                    self.next_cut.get_or_insert_with(|| cut.clone());
                }
                self.last_cut = Some(cut);
            }
        }
        (self.position, self.whole_bytes, self.tail) =
            (reader.position, reader.whole_bytes, reader.tail);
        Ok(())
    }
}
