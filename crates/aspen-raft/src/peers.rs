//! Messages between the replicas of a group: appends, votes, heartbeats and snapshots.

pub(crate) mod append_stream;
pub(crate) mod chunk_window;
pub(crate) mod commit_notices;
pub(crate) mod election_clock;
pub(crate) mod follower_acks;
pub(crate) mod heartbeats;
pub(crate) mod log_conflicts;
pub(crate) mod message;
pub(crate) mod message_checks;
pub(crate) mod requests;
pub(crate) mod shared_timer;
pub(crate) mod snapshot_pacing;
pub(crate) mod snapshot_receiver;
pub(crate) mod snapshot_sender;
pub(crate) mod watch_interest;
