//! Traces of requests: the context that travels with one, and the stages that it passes in a node.

mod context;
mod log_limit;
mod slow_query;
mod timeline;

pub use context::{InvalidTraceContext, TraceContext};
pub use log_limit::LogLimit;
#[doc(hidden)]
pub use slow_query::SlowQuery;
pub use timeline::{Stage, StageTimes, Timeline};
