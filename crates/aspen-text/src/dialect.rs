//! The JSON forms of the store's results.

use aspen_core::number;
use aspen_core::{
    KeyValue, OperationResult, Revision, SqlReply, SqlRow, SqlValue, TransactionOutcome,
    WatchChange, WatchEvent,
};
use serde_json::{Map, Value as Json, json};

use crate::text;
use crate::time_series::finite;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const SAFE_INTEGER_MAX: u128 = (1 << 53) - 1;

/// Converts results to JSON. The dialects differ only in how they write 64-bit integers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// As numbers.
    Cli,
    /// As strings, which JavaScript and jq do not round.
    Http,
}

impl Dialect {
    /// Converts an integer that may need 64 bits.
    pub fn integer(self, integer: impl Into<Json> + ToString) -> Json {
        if self == Self::Http { integer.to_string().into() } else { integer.into() }
    }

    /// For data without fixed types: converts only the integers that JavaScript would round.
    pub fn protect_integers(self, json: &mut Json) {
        match json {
            Json::Array(items) => items.iter_mut().for_each(|item| self.protect_integers(item)),
            Json::Object(fields) => {
                fields.values_mut().for_each(|item| self.protect_integers(item))
            }
            Json::Number(number)
                if number.as_i128().map(i128::unsigned_abs) > Some(SAFE_INTEGER_MAX) =>
            {
                *json = self.integer(number.clone());
            }
            _ => {}
        }
    }

    /// Converts a revision. That of a cross-shard result is null.
    pub fn revision(self, revision: Revision) -> Json {
        text::revision(revision).map_or(Json::Null, |revision| self.integer(revision))
    }

    /// Converts a key with its value and metadata. An integer also gets the field `number`.
    pub fn entry(self, entry: &KeyValue) -> Json {
        let mut object = Map::with_capacity(7);
        text::insert_bytes(&mut object, "key", entry.key.as_bytes());
        text::insert_bytes(&mut object, "value", entry.value.as_bytes());
        let mut json = Json::Object(object);
        if let Some(Ok(number)) = number::number(entry.value.as_bytes()).map(i64::try_from) {
            json["number"] = self.integer(number);
        }
        json["version"] = self.integer(entry.version);
        json["create_revision"] = self.revision(entry.create_revision);
        json["mod_revision"] = self.revision(entry.mod_revision);
        match (entry.lease, self) {
            (Some(lease), Self::Cli) => text::insert_lease(&mut json, lease),
            (Some(lease), Self::Http) => json["lease"] = self.integer(lease.get()),
            (None, _) => {}
        }
        json
    }

    /// Converts the outcome of a transaction.
    pub fn outcome(self, outcome: &TransactionOutcome) -> Json {
        let revision = self.revision(outcome.revision);
        let mut json = json!({"succeeded": outcome.succeeded, "revision": revision});
        json["results"] = outcome.results.iter().map(|result| self.result(result)).collect();
        json
    }

    fn result(self, result: &OperationResult) -> Json {
        match result {
            OperationResult::Put { version, create_revision } => {
                let (version, created) = (self.integer(*version), self.revision(*create_revision));
                json!({"put": {"version": version, "create_revision": created}})
            }
            OperationResult::Deleted { count } => json!({"deleted": count}),
            OperationResult::Get(entry) => {
                json!({"get": entry.as_ref().map(|entry| self.entry(entry))})
            }
            OperationResult::Scan { entries, more } => {
                let entries: Json = entries.iter().map(|entry| self.entry(entry)).collect();
                json!({"scan": {"entries": entries, "more": more}})
            }
        }
    }

    /// Converts a change that a watch has delivered.
    pub fn event(self, event: &WatchEvent) -> Json {
        let mut json = match &event.change {
            WatchChange::Put(entry) => self.entry(entry),
            WatchChange::Delete { key, .. } => text::key_json(key),
        };
        json["type"] = json!(if event.is_delete() { "delete" } else { "put" });
        json["revision"] = self.integer(event.revision().get());
        json["created"] = json!(event.is_create());
        if let Some(previous) = &event.previous {
            json["previous"] = self.entry(previous);
        }
        json
    }

    /// Converts the result of a query. Each row is an object.
    pub fn sql(self, reply: &SqlReply) -> Json {
        let columns = text::distinct_names(&reply.columns);
        let mut json = json!({"revision": self.revision(reply.revision), "columns": columns});
        json["rows"] = reply.rows.iter().map(|row| sql_row(&columns, row)).collect();
        json["truncated"] = reply.truncated.into();
        self.protect_integers(&mut json);
        json
    }
}

fn sql_row(columns: &[String], row: &SqlRow) -> Json {
    let mut object = Map::new();
    for (name, value) in columns.iter().zip(&row.0) {
        let json = match value {
            SqlValue::Null => Json::Null,
            SqlValue::Integer(number) => json!(number),
            SqlValue::Real(number) => finite(Some(*number)),
            SqlValue::Text(text) => json!(text),
            SqlValue::Blob(bytes) => {
                text::insert_bytes(&mut object, name, bytes);
                continue;
            }
        };
        object.insert(name.clone(), json);
    }
    Json::Object(object)
}
