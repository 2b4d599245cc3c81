//! The files of a continuous backup, and what they hold.

pub(crate) mod branch;
pub(crate) mod catalog;
pub(crate) mod destination;
pub(crate) mod directory;
pub(crate) mod segment;
pub(crate) mod separate_etcd;
pub(crate) mod tip;
