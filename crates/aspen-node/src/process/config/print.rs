//! Output of the effective configuration as TOML.

use super::SecretText;
use super::{Config, ConfigError};

impl Config {
    /// The configuration as a TOML file that gives it again, except for the cookies, the ticket in
    /// `join` and credentials in URLs, which are not shown.
    ///
    /// # Errors
    /// When a path is not Unicode.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let mut shown = self.clone();
        if !shown.cookie.is_empty() {
            shown.cookie = SecretText::new("(redacted)");
        }
        shown.join = shown.join.map(|_| "(redacted)".to_owned());
        shown.secondary_cookie = shown.secondary_cookie.map(|_| SecretText::new("(redacted)"));
        let Self { relay_url, lookup_pkarr, otlp_url, backup_to, .. } = &mut shown;
        for url in [relay_url, lookup_pkarr, otlp_url, backup_to] {
            *url = url.as_deref().map(without_credentials);
        }
        let text = toml::to_string(&shown).map_err(|error| ConfigError::Value {
            origin: "configuration".into(),
            name: "dir".into(),
            detail: format!("cannot be printed: {error}"),
        })?;
        Ok(aspen_net::Ticket::redact(&text))
    }
}

/// Hides the user information and the query of a URL: both can hold a password or token.
fn without_credentials(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    let rest = rest.rsplit_once('@').map_or(rest.into(), |(_, host)| format!("(redacted)@{host}"));
    match rest.split_once('?') {
        Some((path, _)) => format!("{scheme}{path}?(redacted)"),
        None => format!("{scheme}{rest}"),
    }
}
