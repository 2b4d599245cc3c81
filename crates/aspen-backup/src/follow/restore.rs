//! Finding, checking and restoring a past state.

pub(crate) mod choice;
pub(crate) mod inspection;
pub(crate) mod past_keys;
pub(crate) mod past_restore;
pub(crate) mod past_state;
pub(crate) mod prefetch;
