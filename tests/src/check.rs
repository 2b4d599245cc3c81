//! Checkers: each decides from a recorded history whether the system kept one invariant.
//!
//! A checker knows nothing of the system; it judges histories and observations. Each module names
//! the invariant and its source, and has tests that show it failing: a checker that cannot fail
//! proves nothing.

pub mod clock_errors;
pub mod exactly_once;
pub mod linearizability;
pub mod revisions;
pub mod serializability;

mod counts;
mod violation;

pub use counts::{Counts, count, take_counts};
pub use linearizability::check_linearizable;
pub use violation::Violation;
