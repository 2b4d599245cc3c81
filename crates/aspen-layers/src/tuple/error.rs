//! Errors of packing and unpacking.

use std::fmt;

use aspen_core::{ErrorKind, InvalidKey, InvalidRequest};
use aspen_txn::TransactionError;

use super::TUPLE_DEPTH_MAX;

/// Why a tuple cannot be packed. All are mistakes of the caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PackError {
    /// It nests deeper than [`TUPLE_DEPTH_MAX`].
    #[error("the tuple nests deeper than {TUPLE_DEPTH_MAX} (TUPLE_DEPTH_MAX)")]
    TooDeep,
    /// It holds an incomplete versionstamp, which only a commit can complete.
    #[error("the tuple holds an incomplete versionstamp: use `pack_with_versionstamp`")]
    Incomplete,
    /// The tuple must contain exactly one incomplete versionstamp, but does not.
    #[error("expected exactly 1 incomplete versionstamp in the tuple, found {found}")]
    VersionstampCount {
        /// How many it holds.
        found: usize,
    },
    /// It holds a time that no key can.
    #[error("a time in a key must be within the years -9999 to 9999")]
    TimeOutOfRange,
    /// The resulting key is too long or empty.
    #[error(transparent)]
    Key(#[from] InvalidKey),
}

impl PackError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::Invalid
    }
}

impl From<PackError> for InvalidRequest {
    fn from(error: PackError) -> Self {
        Self::new(error.to_string())
    }
}

/// Lets `?` pack keys within the closure of a transaction.
impl From<PackError> for TransactionError {
    fn from(error: PackError) -> Self {
        Self::Invalid(error.into())
    }
}

/// The error for bytes that cannot be unpacked as the requested tuple.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot unpack tuple: at offset {offset}, {reason}")]
pub struct UnpackError {
    /// The offset of the error in the input.
    pub offset: usize,
    /// What is wrong there.
    pub reason: UnpackReason,
}

/// What is wrong with the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnpackReason {
    /// The input ends in the middle of an element.
    Truncated {
        /// The type of the truncated element.
        within: &'static str,
    },
    /// Text is not UTF-8.
    NotUtf8,
    /// The type code is unknown.
    UnknownCode {
        /// The code.
        code: u8,
    },
    /// The specification only reserves this code.
    ReservedCode {
        /// The code.
        code: u8,
        /// The purpose for which it is reserved.
        purpose: &'static str,
    },
    /// An integer is written with more bytes than it needs.
    PaddedInteger,
    /// It nests deeper than [`TUPLE_DEPTH_MAX`].
    TooDeep,
    /// The element does not have the requested type.
    OtherType {
        /// The type asked for.
        expected: &'static str,
        /// The type that is there.
        found: &'static str,
    },
    /// An integer does not fit the type asked for.
    OutOfRange {
        /// The type asked for.
        expected: &'static str,
    },
    /// The tuple ends where another element was asked for.
    Missing {
        /// The type asked for.
        expected: &'static str,
    },
    /// There are more elements than were asked for.
    Trailing,
    /// The key does not begin with the subspace's prefix.
    OutsideSubspace,
}

impl fmt::Display for UnpackReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated { within } => write!(f, "the input ends inside {within}"),
            Self::NotUtf8 => f.write_str("the text is not UTF-8"),
            Self::UnknownCode { code } => write!(f, "unknown type code {code:#04x}"),
            Self::ReservedCode { code, purpose } => {
                write!(f, "the type code {code:#04x} is reserved for {purpose}")
            }
            Self::PaddedInteger => f.write_str("the integer has more bytes than it needs"),
            Self::TooDeep => {
                write!(f, "the tuple nests deeper than {TUPLE_DEPTH_MAX} (TUPLE_DEPTH_MAX)")
            }
            Self::OtherType { expected, found } => write!(f, "{expected} expected, {found} found"),
            Self::OutOfRange { expected } => write!(f, "the integer does not fit {expected}"),
            Self::Missing { expected } => write!(f, "{expected} expected, but the tuple ends"),
            Self::Trailing => f.write_str("the tuple has more elements than expected"),
            Self::OutsideSubspace => f.write_str("the key is outside the subspace"),
        }
    }
}
