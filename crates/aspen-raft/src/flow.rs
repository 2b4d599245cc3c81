//! Flow control: a leader admits writes at the rate at which healthy replicas apply them.

pub(crate) mod apply_meter;
pub(crate) mod follower;
pub(crate) mod lag;
pub(crate) mod slowdowns;
pub(crate) mod throttle;
