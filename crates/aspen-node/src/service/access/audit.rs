//! The log of denials and administrative actions. It never gets values, passwords or grants.

use std::fmt::Display;

use aspen_core::runtime::trace::LogLimit;

/// Operators filter by it, so it does not follow the module's path.
const TARGET: &str = "aspen_node::audit";

/// How much of a line's text is logged. Clients choose parts of it.
const AUDIT_CHARS_MAX: usize = 500;

/// The limits are separate, so that a flood of denials cannot hide an action.
#[derive(Default)]
pub(crate) struct AuditLog {
    denials: LogLimit,
    actions: LogLimit,
}

impl AuditLog {
    pub(crate) fn denied(&self, who: &str, reason: impl Display) {
        if let Some(suppressed) = self.denials.admit() {
            tracing::warn!(
                target: TARGET,
                who,
                reason = shortened(reason),
                suppressed,
                "access denied"
            );
        }
    }

    pub(crate) fn action(&self, who: &str, request: impl Display) {
        if let Some(suppressed) = self.actions.admit() {
            tracing::info!(
                target: TARGET,
                who,
                request = shortened(request),
                suppressed,
                "administrative request"
            );
        }
    }
}

fn shortened(text: impl Display) -> String {
    text.to_string().chars().take(AUDIT_CHARS_MAX).collect()
}
