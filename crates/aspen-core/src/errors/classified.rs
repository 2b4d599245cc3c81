//! The classification that the errors of all crates share.

use crate::request::RequestError;
use crate::{Applied, ControlError, ErrorKind, ReadError, SqlError, WatchError, WriteError};

/// An error that says how to react to it, and whether a write may have happened.
///
/// The errors of stores, transactions, layers, imports and backups implement it. Their own methods,
/// such as `may_have_committed`, return the same result.
///
/// ```
/// use aspen_core::{ClassifiedError, ErrorKind, WriteError, WriteFailure};
///
/// fn can_repeat(error: &dyn ClassifiedError) -> bool {
///     error.kind() == ErrorKind::Retry && !error.may_have_applied()
/// }
///
/// let timeout = WriteFailure::Timeout("no reply".to_owned());
/// assert!(can_repeat(&WriteError::not_applied(timeout.clone())));
/// assert!(!can_repeat(&WriteError::maybe_applied(timeout)));
/// ```
pub trait ClassifiedError: std::error::Error {
    /// Returns the error's kind, which tells the caller how to react.
    fn kind(&self) -> ErrorKind;

    /// Returns whether the failed write may have been applied, or may still be. If so, read the
    /// current state before repeating a write that is not idempotent.
    ///
    /// An operation with several writes, such as an import, keeps the earlier ones in any case.
    #[doc(alias = "may_have_committed", alias = "may_have_happened", alias = "is_outcome_unknown")]
    fn may_have_applied(&self) -> bool;
}

/// Implements [`ClassifiedError`] for a type with an inherent `kind`, given `may_have_applied`.
#[doc(hidden)]
#[macro_export]
macro_rules! classify_error {
    ($type:ty, $may_have_applied:expr) => {
        impl $crate::ClassifiedError for $type {
            fn kind(&self) -> $crate::ErrorKind {
                <$type>::kind(self)
            }

            fn may_have_applied(&self) -> bool {
                let may_have_applied: fn(&Self) -> bool = $may_have_applied;
                may_have_applied(self)
            }
        }
    };
}

classify_error!(ReadError, |_| false);
classify_error!(SqlError, |_| false);
classify_error!(WatchError, |_| false);
classify_error!(WriteError, |error| error.applied == Applied::Maybe);
classify_error!(ControlError, |error| matches!(error, ControlError::Timeout(_)));
classify_error!(RequestError, RequestError::may_have_happened);
