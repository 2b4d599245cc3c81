//! Trace context of a request, as W3C Trace Context defines it.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

tokio::task_local! {
    static CURRENT: TraceContext;
}

/// A position in a distributed trace. Its string form is the value of the `traceparent` header.
///
/// ```
/// use aspen_runtime::trace::TraceContext;
///
/// let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let context: TraceContext = header.parse()?;
/// assert!(context.is_sampled);
/// assert_eq!(context.to_string(), header);
/// # Ok::<(), aspen_runtime::trace::InvalidTraceContext>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: [u8; 16],
    /// The span of the caller.
    pub parent_id: [u8; 8],
    /// Whether the caller records the trace. Other contexts are not sent to nodes.
    pub is_sampled: bool,
}

/// The error for a string that is not a valid `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a traceparent, such as 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")]
pub struct InvalidTraceContext;

impl TraceContext {
    /// Runs `work`, whose requests carry this context. Tasks that it spawns do not inherit it.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// The context of the innermost [`TraceContext::scope`].
    pub fn current() -> Option<Self> {
        CURRENT.try_with(|context| *context).ok()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.trim().split('-');
        let [version] = parse_hex(fields.next()?)?;
        let (trace_id, parent_id) = (parse_hex(fields.next()?)?, parse_hex(fields.next()?)?);
        let [flags] = parse_hex(fields.next()?)?;
        // Later versions may add fields.
        let is_known = version != 0xff && (version > 0 || fields.next().is_none());
        let has_ids = trace_id != [0; 16] && parent_id != [0; 8];
        (is_known && has_ids).then_some(Self { trace_id, parent_id, is_sampled: flags & 1 == 1 })
    }
}

impl FromStr for TraceContext {
    type Err = InvalidTraceContext;

    fn from_str(text: &str) -> Result<Self, InvalidTraceContext> {
        Self::parse(text).ok_or(InvalidTraceContext)
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (trace, parent) = (HEXLOWER.encode(&self.trace_id), HEXLOWER.encode(&self.parent_id));
        write!(f, "00-{trace}-{parent}-{:02x}", u8::from(self.is_sampled))
    }
}

fn parse_hex<const LEN: usize>(text: &str) -> Option<[u8; LEN]> {
    data_encoding::HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_standard_allows_is_a_context() {
        let (trace, parent) = ("ab".repeat(16), "cd".repeat(8));
        let sampled = |text: String| TraceContext::parse(&text).map(|it| it.is_sampled);
        assert_eq!(sampled(format!("00-{trace}-{parent}-02")), Some(false));
        assert_eq!(sampled(format!("01-{trace}-{parent}-03-more")), Some(true));
        assert_eq!(sampled(format!("00-{trace}-{parent}-01-more")), None);
        assert_eq!(sampled(format!("ff-{trace}-{parent}-01")), None);
        assert_eq!(sampled(format!("00-{trace}-{}-01", "00".repeat(8))), None);
        assert_eq!(sampled(format!("00-{parent}-{trace}-01")), None);
        assert_eq!(sampled(String::new()), None);
    }
}
