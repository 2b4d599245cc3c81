//! Propagation of trace contexts from clients to nodes.

use aspen_core::runtime::trace::TraceContext;
use tracing::{Span, info_span};

/// The client's span of a request and the context to send, if the caller is in a sampled trace.
pub(crate) fn outgoing() -> Option<(Span, TraceContext)> {
    let Some(caller) = context_of(Span::current) else {
        return TraceContext::current().filter(|it| it.is_sampled).map(|it| (Span::none(), it));
    };
    caller.is_sampled.then(|| {
        let span = info_span!("aspen.call", otel.kind = "client");
        let context = context_of(|| span.clone()).unwrap_or(caller);
        (span, context)
    })
}

/// The node's span of a request that came with a context.
pub(crate) fn incoming(context: TraceContext) -> Span {
    let span =
        info_span!(parent: None, "aspen.request", otel.kind = "server", traceparent = %context);
    #[cfg(feature = "opentelemetry")]
    set_parent(&span, context);
    span
}

#[cfg(not(feature = "opentelemetry"))]
fn context_of(_span: impl FnOnce() -> Span) -> Option<TraceContext> {
    None
}

#[cfg(feature = "opentelemetry")]
fn context_of(span: impl FnOnce() -> Span) -> Option<TraceContext> {
    use opentelemetry::trace::TraceContextExt;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let known = span().context().span().span_context().clone();
    known.is_valid().then(|| TraceContext {
        trace_id: known.trace_id().to_bytes(),
        parent_id: known.span_id().to_bytes(),
        is_sampled: known.is_sampled(),
    })
}

#[cfg(feature = "opentelemetry")]
fn set_parent(span: &Span, context: TraceContext) {
    use opentelemetry::trace::{SpanContext, TraceContextExt, TraceState};
    use opentelemetry::{Context, SpanId, TraceFlags, TraceId};
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let trace = TraceId::from_bytes(context.trace_id);
    let parent = SpanId::from_bytes(context.parent_id);
    let flags = TraceFlags::default().with_sampled(context.is_sampled);
    let remote = SpanContext::new(trace, parent, flags, true, TraceState::default());
    // It fails in a process that exports no spans.
    let _ = span.set_parent(Context::new().with_remote_span_context(remote));
}
