//! Progress indicators on standard error, shown only on a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// Returns a spinner, followed by `template`.
pub(crate) fn spinner(template: &str) -> ProgressBar {
    ProgressBar::new_spinner().with_style(style(&format!("{{spinner}} {template}")))
}

pub(crate) fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}
