//! Keeping a sick node from holding up a healthy majority; see `docs/protocol/failover.md`.
//!
//! Raft replaces a leader only when it falls silent. One whose disk hangs, or whose links work in
//! part, keeps sending heartbeats. So every node watches itself, and gives up the lead.

pub(crate) mod disk_space;
pub(crate) mod leaderless;
pub(crate) mod standing;
pub(crate) mod successor;
pub(crate) mod survey;
pub(crate) mod timed_log;
pub(crate) mod vitals;
pub(crate) mod watchdog;
