//! Time series over the reference store, as their users see them.
#![cfg(feature = "time-series")]

mod concurrency;
mod costs;
mod events;
mod guide;
mod lifecycle;
mod model;
mod one_state;
mod scenarios;
mod stored;
mod support;
mod tags;
mod windows;
mod zones;
