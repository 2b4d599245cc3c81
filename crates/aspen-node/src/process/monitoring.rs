//! The operations listener: `/health`, `/ready` and `/metrics` over HTTP, for monitoring systems.

mod backup_metrics;
mod contention_metrics;
mod disk_checks;
#[cfg(feature = "etcd")]
mod etcd_metrics;
mod flow_metrics;
mod group_metrics;
mod http;
mod integrity_metrics;
mod new_node;
#[cfg(feature = "etcd")]
mod process_metrics;
mod prometheus;
mod report;
mod resize_metrics;
mod sample;

pub(crate) use http::serve;
pub(crate) use sample::Monitor;

use prometheus::Family;
use report::{GroupSample, Report};
