//! The errors of stores and clusters. Each has an [`ErrorKind`] that tells the caller how to react.

pub use crate::admin::cluster::ControlError;
pub use crate::command::{Conflict, Rejection};
pub use crate::error::classified::ClassifiedError;
pub use crate::error::{
    Applied, ErrorKind, InvalidRequest, Moved, NotLeader, ReadError, WriteError, WriteFailure,
};
pub use crate::kv::key::{InvalidKey, ValueTooLarge};
pub use crate::kv::sql::SqlError;
pub use crate::kv::watch::WatchError;
