//! The progress and the warnings of an import.

use std::sync::Arc;

/// Receives the events of an import. The default discards them.
#[derive(Clone)]
pub struct ImportObserver(Arc<dyn Fn(ImportEvent<'_>) + Send + Sync>);

/// A report from a running import.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum ImportEvent<'a> {
    /// A stage has started.
    Started {
        /// The stage.
        stage: ImportStage,
        /// The size of its input, if that is known.
        total_bytes: Option<u64>,
    },
    /// The current stage has made progress.
    Advanced {
        /// Bytes of input so far.
        bytes: u64,
        /// Records or points so far.
        records: u64,
    },
    /// The input may not be read as the user expects.
    Warning(&'a str),
    /// A bad line is skipped. The text has its number and its problem.
    Skipped(&'a str),
}

/// A pass over the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImportStage {
    /// Deciding the column types.
    Survey,
    /// Validating the records.
    Check,
    /// Writing them.
    Write,
    /// Building an index.
    Index,
}

impl ImportObserver {
    /// Calls `observe` for each event, on any thread. It should return quickly.
    pub fn new(observe: impl Fn(ImportEvent<'_>) + Send + Sync + 'static) -> Self {
        Self(Arc::new(observe))
    }

    pub(crate) fn emit(&self, event: ImportEvent<'_>) {
        (self.0)(event);
    }

    pub(crate) fn start(&self, stage: ImportStage, file_bytes: Option<u64>) {
        // The size of a compressed file is given as 0.
        let total_bytes = file_bytes.filter(|bytes| *bytes > 0);
        self.emit(ImportEvent::Started { stage, total_bytes });
    }

    pub(crate) fn advance(&self, bytes: u64, records: u64) {
        self.emit(ImportEvent::Advanced { bytes, records });
    }

    pub(crate) fn warn(&self, warnings: &[String]) {
        warnings.iter().for_each(|warning| self.emit(ImportEvent::Warning(warning)));
    }
}

impl Default for ImportObserver {
    fn default() -> Self {
        Self::new(|_| {})
    }
}
