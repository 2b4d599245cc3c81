//! Traces of requests: the context that travels with one, and the stages that it passes in a node.

mod context;
mod log_limit;
mod timeline;

pub use context::{InvalidTraceContext, TraceContext};
pub use log_limit::LogLimit;
pub use timeline::{Stage, StageTimes, Timeline};
