//! Collections, their indexes and queries over the reference store, as their users see them.
#![cfg(feature = "indexes")]
#![cfg(not(madsim))]

mod builds;
mod conditions;
mod failed_writes;
mod guide;
mod hooked_store;
mod late_finishes;
mod pages;
mod people;
mod plans;
mod queries;
mod scenarios;
mod stored;
mod transactions;
mod writes;
