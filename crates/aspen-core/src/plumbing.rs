//! Names that only Aspen's other crates need. The documentation leaves them out.

pub use crate::admin::cluster::{NODE_ADDRESSES_MAX, PLACEMENT_LINES_MAX};
pub use crate::admin::peer_text::{InvalidPeer, is_host_and_port};
pub use crate::command::{
    ABORT_RECORDS_MAX, Access, BEGUN_AHEAD_MS_MAX, COMMIT_RECORDS_MAX, ExpiringLease,
    FINISHED_RECORDS_MAX, LoadId, LoadStep, LockMode, PARTICIPANTS_MAX, Span,
};
pub use crate::duration_histogram::{DurationCounts, DurationHistogram};
pub use crate::error::wording;
pub use crate::kv::lease::{EXPIRE_LEASES_MAX, validate_ttl};
pub use crate::kv::read::ReadBytes;
pub use crate::kv::sql::SqlRows;
pub use crate::kv::watch::{
    SharedSliceIter, Told, WATCH_SESSION_ADDS_MAX, WATCH_WAIT_MS_MAX, WatchAdd, WatchId, WatchPoll,
    WatchPollError, WatchPosition, WatchProgress, WatchReply, WatchSet, WatchedEvent,
};
pub use crate::range_index::RangeIndex;
pub use crate::replication::consistent_cut::ConsistentCut;
pub use crate::replication::participant::{CommitHints, ReadAt};
pub use crate::replication::session::{SESSION_IDLE_MS_MIN, SESSION_RESULTS_MAX};
pub use crate::replication::transaction_part::{
    PARTS_LISTED_MAX, PartState, PartsReply, PartsRequest, TransactionPart,
};
