//! Output of the effective configuration as TOML.

use super::SecretText;
use super::{Config, ConfigError, NodeOptions};

impl Config {
    /// The configuration as a TOML file that gives it again, except for the cookie, the ticket in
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
        for url in [&mut shown.relay_url, &mut shown.lookup_pkarr, &mut shown.otlp_url] {
            *url = url.as_deref().map(without_credentials);
        }
        Ok(aspen_net::Ticket::redact(&to_toml(&shown)?))
    }
}

impl NodeOptions {
    /// Returns every setting as TOML, as [`Config::to_toml`] does.
    ///
    /// # Errors
    /// When a path is not Unicode.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let mut open = self.open.clone();
        open.secondary_cookie = open.secondary_cookie.map(|_| SecretText::new("(redacted)"));
        open.backup_to = open.backup_to.as_deref().map(without_credentials);
        Ok(self.config.to_toml()? + &to_toml(&open)?)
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

fn to_toml(settings: &impl serde::Serialize) -> Result<String, ConfigError> {
    toml::to_string(settings).map_err(|error| ConfigError::Value {
        origin: "configuration".into(),
        name: "dir".into(),
        detail: format!("cannot be printed: {error}"),
    })
}
