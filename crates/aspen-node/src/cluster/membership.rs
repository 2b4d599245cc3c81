//! Membership: admitting nodes, registering this one, and bringing each group's members in line.

pub(crate) mod announce;
pub(crate) mod hosting;
mod idle_period;
pub(crate) mod join;
mod leadership;
pub(crate) mod peers;
pub(crate) mod reconcile;
pub(crate) mod replacement;
mod zone;
