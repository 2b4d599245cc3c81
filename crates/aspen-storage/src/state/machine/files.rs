//! The space and upkeep of a state's files.

use async_trait::async_trait;

use crate::state::{DiskAccount, StateError, WriteDelays};

/// The space and upkeep of a state's files. The defaults describe a state without files.
#[doc(hidden)]
#[async_trait]
pub trait StateFiles: Send + Sync {
    /// Returns, from memory, at most how much more disk space the applied entries will take.
    fn owed_bytes(&self) -> u64 {
        0
    }

    /// Makes merges and other upkeep take their disk space from an account that states share.
    fn join_account(&self, _account: &std::sync::Arc<DiskAccount>) {}

    /// Returns, from memory, why flushes or checkpoints are failing.
    fn flush_failure(&self) -> Option<StateError> {
        None
    }

    /// Writes what is [owed](StateFiles::owed_bytes) to its final place, as far as it can.
    async fn settle(&self) {}

    /// Returns the record of periodic jobs, if it outlasts the process.
    fn upkeep(&self) -> Option<&aspen_core::upkeep::UpkeepRecord> {
        None
    }

    /// Stores [`StateFiles::upkeep`] for the next process, as closing does.
    fn save_upkeep(&self) {}

    /// Bytes of recent changes that only memory and the log hold.
    fn head_bytes(&self) -> usize {
        0
    }

    /// Returns how long applies have been delayed since the state was opened.
    fn write_delays(&self) -> WriteDelays {
        WriteDelays::default()
    }
}
