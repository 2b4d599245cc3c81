//! Strict reading of JSON objects, with errors that name the field.

use aspen_core::{Key, KeyRange, LeaseId, Value};
use data_encoding::BASE64;
use serde_json::{Map, Value as Json};

/// Parses a lease's id, also in the quotes that it has in JSON.
pub fn parse_lease(text: &str) -> Result<LeaseId, String> {
    let quoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    match quoted.unwrap_or(text).parse() {
        Ok(0) | Err(_) => Err("expected a lease id (a positive integer)".to_owned()),
        Ok(id) => Ok(LeaseId::new(id)),
    }
}

/// Invalid input: where, and why.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {problem}")]
pub struct InputError {
    pub(crate) place: String,
    pub(crate) problem: String,
}

/// Creates an error. An empty place stands for the whole input.
pub fn error(place: impl Into<String>, problem: impl Into<String>) -> InputError {
    let place = Some(place.into()).filter(|place| !place.is_empty());
    InputError { place: place.unwrap_or_else(|| "the file".to_owned()), problem: problem.into() }
}

/// Reads an integer, or its digits: JavaScript cannot write all 64-bit integers as numbers.
pub(crate) fn integer(json: &Json) -> Option<i128> {
    match json {
        Json::Number(number) => number.as_i128(),
        Json::String(digits) => digits.parse().ok(),
        _ => None,
    }
}

/// A JSON object with the path that errors name.
pub struct Object<'a> {
    pub(crate) path: String,
    pub(crate) fields: &'a Map<String, Json>,
}

impl<'a> Object<'a> {
    /// Fails unless `json` is an object whose fields are all `known`.
    pub fn new(path: &str, json: &'a Json, known: &[&str]) -> Result<Self, InputError> {
        let fields = json.as_object().ok_or_else(|| error(path, "expected an object"))?;
        let object = Self { path: path.to_owned(), fields };
        match fields.keys().find(|name| !known.contains(&name.as_str())) {
            None => Ok(object),
            Some(unknown) => {
                let problem = format!("unknown field; expected {}", known.join(", "));
                Err(error(object.path_of(unknown), problem))
            }
        }
    }

    /// Returns the path of a field, such as `then[0].put.key`.
    pub fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }

    /// Reads each item of a list. A missing list is empty.
    pub fn list<T>(
        &self,
        name: &str,
        parse: fn(&str, &Json) -> Result<T, InputError>,
    ) -> Result<Vec<T>, InputError> {
        let path = self.path_of(name);
        match self.fields.get(name) {
            None => Ok(Vec::new()),
            Some(Json::Array(items)) => {
                let numbered = items.iter().enumerate();
                numbered.map(|(at, item)| parse(&format!("{path}[{at}]"), item)).collect()
            }
            Some(_) => Err(error(&path, "expected a list")),
        }
    }

    /// Returns a field of any type.
    pub fn get(&self, name: &str) -> Option<&'a Json> {
        self.fields.get(name)
    }

    /// Applies the reader of an optional field, and fails if the field is missing.
    pub fn required<T>(
        &self,
        name: &str,
        read: fn(&Self, &str) -> Result<Option<T>, InputError>,
    ) -> Result<T, InputError> {
        read(self, name)?.ok_or_else(|| error(self.path_of(name), "missing"))
    }

    /// Reads an optional integer, which may be a string of digits.
    pub fn integer<T: TryFrom<i128>>(&self, name: &str) -> Result<Option<T>, InputError> {
        let Some(json) = self.get(name) else { return Ok(None) };
        let whole =
            integer(json).ok_or_else(|| error(self.path_of(name), "expected an integer"))?;
        whole.try_into().map(Some).map_err(|_| error(self.path_of(name), "out of range"))
    }

    /// Reads a boolean, which is false if it is missing.
    pub fn flag(&self, name: &str) -> Result<bool, InputError> {
        let flag = self.get(name).map_or(Some(false), Json::as_bool);
        flag.ok_or_else(|| error(self.path_of(name), "expected true or false"))
    }

    /// Reads a list of strings. A missing list is empty.
    pub fn texts(&self, name: &str) -> Result<Vec<String>, InputError> {
        self.list(name, |path, json| {
            json.as_str().map(str::to_owned).ok_or_else(|| error(path, "expected a string"))
        })
    }

    /// Reads an optional string.
    pub fn text(&self, name: &str) -> Result<Option<&'a str>, InputError> {
        match self.fields.get(name) {
            None => Ok(None),
            Some(Json::String(text)) => Ok(Some(text)),
            Some(_) => Err(error(self.path_of(name), "expected a string")),
        }
    }

    /// Reads a required unsigned integer, which may be a string of digits.
    pub fn number(&self, name: &str) -> Result<u64, InputError> {
        let number = self.fields.get(name).and_then(|json| integer(json)?.try_into().ok());
        number.ok_or_else(|| error(self.path_of(name), "expected a non-negative number"))
    }

    /// A lease's id as a number, or as text: not every program writes large numbers exactly.
    pub fn lease(&self, name: &str) -> Result<LeaseId, InputError> {
        match self.fields.get(name) {
            Some(Json::String(text)) => {
                parse_lease(text).map_err(|problem| error(self.path_of(name), problem))
            }
            _ => Ok(LeaseId::new(self.number(name)?)),
        }
    }

    /// The bytes of `name`, or of `name_base64`.
    pub fn bytes(&self, name: &str) -> Result<Option<Vec<u8>>, InputError> {
        let encoded = format!("{name}_base64");
        match (self.text(name)?, self.text(&encoded)?) {
            (Some(_), Some(_)) => {
                Err(error(self.path_of(&encoded), format!("not allowed together with {name:?}")))
            }
            (Some(text), None) => Ok(Some(text.as_bytes().to_vec())),
            (None, Some(text)) => BASE64
                .decode(text.as_bytes())
                .map(Some)
                .map_err(|e| error(self.path_of(&encoded), format!("not base64: {e}"))),
            (None, None) => Ok(None),
        }
    }

    /// Reads `key` or `key_base64`.
    pub fn key(&self) -> Result<Key, InputError> {
        let path = self.path_of("key");
        let bytes = self.bytes("key")?.ok_or_else(|| error(&path, "missing"))?;
        Key::new(bytes).map_err(|e| error(&path, e.to_string()))
    }

    /// Reads `value` or `value_base64`.
    pub fn value(&self) -> Result<Value, InputError> {
        let path = self.path_of("value");
        let bytes = self.bytes("value")?.ok_or_else(|| error(&path, "missing"))?;
        Value::new(bytes).map_err(|e| error(&path, e.to_string()))
    }

    /// Reads `prefix`, or `from` and an optional `to`.
    pub fn range(&self) -> Result<KeyRange, InputError> {
        match (self.bytes("prefix")?, self.bytes("from")?, self.bytes("to")?) {
            (Some(prefix), None, None) => Ok(KeyRange::prefix(prefix)),
            (None, Some(from), Some(to)) => Ok(KeyRange::half_open(from, to)),
            (None, Some(from), None) => Ok(KeyRange::from_key(from)),
            _ => Err(error(&self.path, "expected either prefix, or from with an optional to")),
        }
    }
}
