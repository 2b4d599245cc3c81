//! Tests of transactions over several shards, in which every step may fail.

mod bank;
mod canaries;
mod clocks;
mod coordinator_crashes;
mod costs;
mod forgetting;
mod group;
mod isolation;
mod late_copies;
mod late_finishes;
mod lease_reads;
mod link;
mod long_commits;
mod lost_answers;
mod metered;
mod random;
mod readers;
mod refusals;
mod ring;
mod snapshots;
mod support;
mod unlogged_reads;
mod untrusted;
mod visibility;
mod watches;
mod writes;
