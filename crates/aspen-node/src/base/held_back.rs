//! The refusal of a write that a protected transaction holds back.

use aspen_core::WriteFailure;

/// The reason given for a write that a protection keeps out.
pub(crate) const HELD_BACK: &str = "a transaction that kept conflicting goes first";

pub(crate) fn held_back() -> WriteFailure {
    WriteFailure::Overloaded(HELD_BACK.to_owned())
}

pub(crate) fn is_held_back(failure: &WriteFailure) -> bool {
    matches!(failure, WriteFailure::Overloaded(reason) if reason == HELD_BACK)
}
