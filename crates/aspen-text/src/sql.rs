//! The JSON forms of a SQL query's parameters and pages.

use aspen_core::request::sql::SqlPage;
use aspen_core::{SqlParameters, SqlValue};
use data_encoding::BASE64;
use serde_json::Value as Json;

use crate::Dialect;
use crate::fields::{InputError, Object, error};

/// Reads an optional field with a list of positional parameters, or an object of named ones.
pub fn parameters(body: &Object<'_>, name: &str) -> Result<SqlParameters, InputError> {
    match body.get(name) {
        None | Some(Json::Array(_)) => body.list(name, parameter).map(SqlParameters::Positional),
        Some(Json::Object(fields)) => {
            let pair = |(field, json): (&String, &Json)| {
                parameter(&format!("{name}.{field}"), json).map(|value| (field.clone(), value))
            };
            fields.iter().map(pair).collect::<Result<_, _>>().map(SqlParameters::Named)
        }
        Some(_) => Err(error(body.path_of(name), "expected a list or an object")),
    }
}

/// Reads a scalar, `{"base64": …}` for a blob, or `{"integer": DIGITS}`. A list becomes its JSON.
pub fn parameter(path: &str, json: &Json) -> Result<SqlValue, InputError> {
    Ok(match json {
        Json::Null => SqlValue::Null,
        Json::Bool(truth) => SqlValue::Integer((*truth).into()),
        Json::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().into(),
        Json::Number(number) => number.as_i64().ok_or_else(|| error(path, "out of range"))?.into(),
        Json::String(text) => text.as_str().into(),
        Json::Array(_) => json.to_string().into(),
        Json::Object(_) => {
            let tagged = Object::new(path, json, &["base64", "integer"])?;
            match (tagged.text("base64")?, tagged.integer("integer")?) {
                (Some(text), None) => {
                    let bytes = BASE64.decode(text.as_bytes());
                    SqlValue::Blob(bytes.map_err(|_| error(path, "not base64"))?.into())
                }
                (None, Some(integer)) => SqlValue::Integer(integer),
                _ => return Err(error(path, "expected either base64 or integer")),
            }
        }
    })
}

impl Dialect {
    /// Converts a page. It has the field `warnings` only if there are any.
    pub fn sql_page(self, page: &SqlPage) -> Json {
        let mut json = self.sql(&page.reply);
        if !page.warnings.is_empty() {
            json["warnings"] = page.warnings.clone().into();
        }
        json
    }
}
