//! The warnings of a backup or a restore, which are both announced and reported.

/// What a backup lacks if it was read without a majority.
pub(crate) const STALE_RISKS: &str =
    "the last writes may be missing, and cross-shard transactions may be incomplete";

pub(crate) const OMITTED_CREDENTIALS: &str =
    "the backup omits named tickets and etcd's users and roles; they need an admin ticket";

pub(crate) const STALE_CREDENTIALS: &str =
    "the meta group has no quorum; recent changes of credentials may be missing";

/// The default way to announce a warning.
pub(crate) fn log(warning: &str) {
    tracing::warn!("{warning}");
}
