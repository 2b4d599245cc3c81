//! Output of the effective configuration as TOML.

use super::SecretText;
use super::{Config, ConfigError, NodeOptions};

impl Config {
    /// The configuration as a TOML file that gives it again, except for the cookie and the ticket
    /// in `join`, which are not shown.
    ///
    /// # Errors
    /// When a path is not Unicode.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        let mut shown = self.clone();
        if !shown.cookie.is_empty() {
            shown.cookie = SecretText::new("(redacted)");
        }
        shown.join = shown.join.map(|_| "(redacted)".to_owned());
        Ok(aspen_net::Ticket::redact(&to_toml(&shown)?))
    }
}

impl NodeOptions {
    /// Returns every setting as TOML, as [`Config::to_toml`] does.
    ///
    /// # Errors
    /// When a path is not Unicode.
    pub fn to_toml(&self) -> Result<String, ConfigError> {
        Ok(self.config.to_toml()? + &to_toml(&self.open)?)
    }
}

fn to_toml(settings: &impl serde::Serialize) -> Result<String, ConfigError> {
    toml::to_string(settings).map_err(|error| ConfigError::Value {
        origin: "configuration".into(),
        name: "dir".into(),
        detail: format!("cannot be printed: {error}"),
    })
}
