//! Layers of settings, merged into one configuration.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

use serde::Deserialize;
use toml::{Table, Value};

use super::machine_memory::default_budget;
use super::settings::Setting;
use super::{Config, ConfigError, Kind, SETTINGS};

/// The prefix of the environment variables of settings.
const ENVIRONMENT_PREFIX: &str = "ASPEN_";

/// Variables with the prefix that are no settings: the client's ticket and log filter, the token
/// that `aspen lock` hands to its command, the name of the configuration file, which is read before
/// the layers, and an input of the build.
const ENVIRONMENT_OTHER: &[&str] = &[
    "ASPEN_TICKET",
    "ASPEN_NAMESPACE",
    "ASPEN_LOG",
    "ASPEN_LOCK_TOKEN",
    "ASPEN_CONFIG",
    "ASPEN_BUILD_COMMIT",
];

/// Settings whose values must not appear in errors.
const SECRETS: [&str; 3] = ["cookie", "secondary_cookie", "join"];

/// Settings whose items are separated by commas, or given as an array in a file.
const LISTS: [&str; 3] = ["advertise", "peer", "lookup_dht"];

/// Settings whose host name is resolved once, when it is read.
const LISTENERS: [&str; 2] = ["listen", "ops_listen"];

/// The default of `head_bytes_max` in a server with a memory budget.
const SERVER_HEAD_BYTES: i64 = 48 * 1024 * 1024;

/// Layers of settings; each overrides the ones before it.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    merged: Table,
    warnings: Vec<String>,
}

impl Layers {
    /// Only the defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a TOML file.
    ///
    /// # Errors
    /// When it cannot be read, is no TOML, or has an unknown name or a bad value.
    pub fn file(self, path: &Path) -> Result<Self, ConfigError> {
        let wrong = |detail: String| ConfigError::File { path: path.to_owned(), detail };
        let text = std::fs::read_to_string(path).map_err(|error| wrong(error.to_string()))?;
        let table = text.parse::<Table>().map_err(|error| wrong(syntax_error(&text, &error)))?;
        let origin = format!("configuration file {}", path.display());
        table.into_iter().try_fold(self, |layers, (name, value)| layers.set(&origin, &name, value))
    }

    /// Adds environment variables: those named `ASPEN_…`. One that names no setting is left out
    /// with a warning: others use the prefix too, as Kubernetes does for a service named `aspen`.
    ///
    /// # Errors
    /// When one of them has a bad value.
    pub fn environment(
        self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        variables.into_iter().try_fold(self, |mut layers, (variable, text)| {
            let Some(name) = variable.strip_prefix(ENVIRONMENT_PREFIX) else { return Ok(layers) };
            if ENVIRONMENT_OTHER.contains(&variable.as_str()) {
                return Ok(layers);
            }
            let name = name.to_ascii_lowercase();
            if known(&name).is_none() {
                layers.warnings.push(unknown_variable(&variable, &name));
                return Ok(layers);
            }
            layers.text("environment", &name, &text)
        })
    }

    /// Adds settings given as text, such as flags.
    ///
    /// # Errors
    /// When one of them has an unknown name or a bad value.
    pub fn texts<'a>(
        self,
        origin: &str,
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        settings.into_iter().try_fold(self, |layers, (name, text)| layers.text(origin, name, text))
    }

    /// Sizes the node for its machine or container, unless the layers so far have sized it.
    #[must_use]
    pub fn sized_for_machine(mut self) -> Self {
        if !self.merged.contains_key("head_bytes_max") {
            let default = || Value::Integer(default_budget(1).unwrap_or(0) as i64);
            let budget = self.merged.entry("memory_bytes_max").or_insert_with(default);
            if budget.as_integer() != Some(0) {
                self.merged.insert("head_bytes_max".to_owned(), SERVER_HEAD_BYTES.into());
            }
        }
        self
    }

    /// Warnings about variables that were ignored.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The configuration that the layers give; not validated as a whole yet.
    ///
    /// # Errors
    /// None that [`Layers::file`] and the others have not reported before.
    pub fn build(mut self) -> Result<Config, ConfigError> {
        if self.merged.get("discover").and_then(Value::as_str) == Some("lan") {
            self.merged.entry("reach").or_insert("lan".into());
            self.merged.entry("listen").or_insert("0.0.0.0:0".into());
        }
        Config::deserialize(self.merged).map_err(|error| ConfigError::Value {
            origin: "configuration".into(),
            name: "?".into(),
            detail: error.message().to_owned(),
        })
    }

    fn text(self, origin: &str, name: &str, text: &str) -> Result<Self, ConfigError> {
        let kind = known(name).map_or(Kind::Text, |setting| setting.kind);
        let value = parse(kind, text).ok_or_else(|| ConfigError::Value {
            origin: origin.to_owned(),
            name: name.to_owned(),
            detail: format!("cannot be `{text}`; it needs {}", expected(kind)),
        })?;
        self.set(origin, name, value)
    }

    /// Sets one value, after checking it alone, so that an error names its layer.
    fn set(mut self, origin: &str, name: &str, value: Value) -> Result<Self, ConfigError> {
        if known(name).is_none() {
            return Err(ConfigError::Unknown { origin: origin.to_owned(), name: name.to_owned() });
        }
        let unusable = |problem: &str| ConfigError::Value {
            origin: origin.to_owned(),
            name: name.to_owned(),
            detail: format!("cannot be used: {problem}"),
        };
        let value = normalized(name, value).map_err(|problem| unusable(&problem))?;
        let alone = Table::from_iter([(name.to_owned(), value.clone())]);
        Config::deserialize(alone).map_err(|error| unusable(error.message()))?;
        self.merged.insert(name.to_owned(), value);
        Ok(self)
    }
}

/// Describes a syntax error without quoting the file, because any line may hold a secret.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let (line, start) =
        (before.split('\n').count(), before.rsplit('\n').next().unwrap_or_default());
    // Some messages quote the value, such as a number that is too large.
    let name = start.split('=').next().unwrap_or_default().trim().trim_matches(['"', '\'']);
    let problem =
        if SECRETS.contains(&name) { "it must be a string in quotes" } else { error.message() };
    format!("line {line}, column {}: {problem}", start.chars().count() + 1)
}

/// Converts a value to the form that its setting stores.
fn normalized(name: &str, value: Value) -> Result<Value, String> {
    match value {
        Value::String(text) if LISTENERS.contains(&name) => {
            resolve_listener(text).map(Value::String)
        }
        Value::Array(items) if LISTS.contains(&name) => {
            let texts: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            Ok(texts.ok_or("every item must be a string in quotes")?.join(",").into())
        }
        value if SECRETS.contains(&name) && !value.is_str() => {
            Err("it must be a string in quotes".to_owned())
        }
        value => Ok(value),
    }
}

/// Replaces the host name in an address to listen on, preferring IPv4.
fn resolve_listener(address: String) -> Result<String, String> {
    // Port 0 is allowed here.
    let is_name = |(host, _): (&str, &str)| aspen_core::is_host_and_port(&format!("{host}:1"));
    if !address.rsplit_once(':').is_some_and(is_name) {
        return Ok(address);
    }
    let found = address.to_socket_addrs().map_err(|error| format!("`{address}`: {error}"))?;
    let first = found.min_by_key(SocketAddr::is_ipv6).map(|socket| socket.to_string());
    first.ok_or_else(|| format!("`{address}` has no IP address"))
}

fn unknown_variable(variable: &str, name: &str) -> String {
    let near = SETTINGS.iter().find(|setting| is_typing_error(name, setting.name));
    let hint = near.map_or(String::new(), |setting| {
        let meant = setting.name.to_ascii_uppercase();
        format!("; did you mean {ENVIRONMENT_PREFIX}{meant}?")
    });
    format!("the environment variable {variable} names no setting and is ignored{hint}")
}

/// Whether the names are the same but for one place: a letter more, fewer or another, or two
/// letters that changed places.
fn is_typing_error(typed: &str, name: &str) -> bool {
    let (typed, name) = (typed.as_bytes(), name.as_bytes());
    let start = typed.iter().zip(name).take_while(|(a, b)| a == b).count();
    let (typed, name) = (&typed[start..], &name[start..]);
    let end = typed.iter().rev().zip(name.iter().rev()).take_while(|(a, b)| a == b).count();
    match (&typed[..typed.len() - end], &name[..name.len() - end]) {
        ([] | [_], [] | [_]) => true,
        ([a, b], [c, d]) => (a, b) == (d, c),
        _ => false,
    }
}

fn known(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

fn parse(kind: Kind, text: &str) -> Option<Value> {
    match kind {
        Kind::Text | Kind::List => Some(Value::String(text.to_owned())),
        Kind::Integer => text.replace('_', "").parse().ok().map(Value::Integer),
        Kind::Flag => match text {
            "true" | "1" => Some(Value::Boolean(true)),
            "false" | "0" => Some(Value::Boolean(false)),
            _ => None,
        },
    }
}

fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Text | Kind::List => "text",
        Kind::Integer => "a whole number",
        Kind::Flag => "`true` or `false`",
    }
}
