//! Fixed limits and defaults. A request that exceeds a limit gets an error that names it.

pub use crate::admin::resize::SHARD_ERAS_MAX;
pub use crate::command::{
    ATOMIC_BYTES_MAX, BATCH_PROPOSALS_MAX, DELETE_RANGE_KEYS_MAX, LOAD_ENTRIES_MAX,
    LOAD_LEASES_MAX, LOAD_REVISION_MAX, LOCK_MS_MAX, PREPARED_BYTES_MAX, PREPARED_COUNT_MAX,
    RANGE_LOCKS_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX,
};
pub use crate::kv::key::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
pub use crate::kv::lease::{
    KEEP_ALIVE_LEASES_MAX, LEASE_COUNT_MAX, LEASE_KEYS_MAX, LEASE_LIST_MAX, LEASE_TTL_MS_MAX,
    LEASE_TTL_MS_MIN,
};
pub use crate::kv::pin::PIN_COUNT_MAX;
pub use crate::kv::read::{
    READ_BYTES_MAX, READ_KEYS_MAX, SCAN_BYTES_MAX, SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX,
};
pub use crate::kv::shard_revisions::SHARD_COUNT_MAX;
pub use crate::kv::sql::{
    SQL_COLUMNS_MAX, SQL_QUERY_BYTES_MAX, SQL_REPLY_BYTES_MAX, SQL_ROWS_DEFAULT, SQL_ROWS_MAX,
    SQL_TIMEOUT_MS_DEFAULT, SQL_TIMEOUT_MS_MAX,
};
pub use crate::kv::versionstamp::VERSIONSTAMP_BYTES;
pub use crate::kv::watch::WATCH_SESSION_WATCHES_MAX;
pub use crate::replication::session::{SESSION_COUNT_MAX, SESSION_TTL_MS, SESSION_WINDOW_MAX};
pub use crate::replication::transaction_part::PARTS_KEPT_MAX;
pub use crate::replication::transport::MESSAGE_BYTES_MAX;
