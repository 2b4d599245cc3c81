//! The client against a scripted cluster in this process.
#![allow(clippy::unwrap_used, clippy::panic)]

mod clocks;
mod commits;
mod eras;
mod fake;
mod outages;
mod reads;
mod resizing;
mod routing;
mod transfers;
mod watches;
mod writes;
