//! Optimistic transactions whose read set is kept by the caller.
//!
//! Every read returns a [`Token`]. A commit turns its tokens into the read conflicts that
//! `aspen-txn` would send, and uses the same commit protocol, so all reads are current at one
//! instant during the commit request. It does not matter when, or where, they were made.
//!
//! Tokens are always checked against the current shards. Keys keep their `mod_revision` through a
//! resize or a restore, so checks of keys stay valid. Checks of ranges need history, which then
//! starts above all earlier revisions, so they fail as compacted and cannot miss a change.

mod apply;
mod commit;
mod lease_check;
mod read;
mod token;

pub(crate) use apply::{apply, range_of, require_current};
pub(crate) use commit::commit;
pub(crate) use lease_check::LeaseCheck;
pub(crate) use read::{read_error, read_keys, scan};
pub(crate) use token::{Reads, Token};
