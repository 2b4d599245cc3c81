//! Converts documents to the rows of a table.

use std::borrow::Cow;
use std::collections::BTreeMap;

use aspen_core::InvalidRequest;
use serde_json::Value as Json;

use super::survey::Evidence;
use super::{ColumnType, TABLE_COLUMNS_MAX};
use crate::document::DocumentId;

/// Collects the top-level fields of documents, which become the columns of a table.
#[derive(Debug, Default)]
pub struct FieldSurvey {
    fields: Vec<SurveyedField>,
    positions: BTreeMap<String, usize>,
    documents: u64,
}

#[derive(Debug, Default)]
struct SurveyedField {
    name: String,
    /// `None` while all values are null.
    kind: Option<ColumnType>,
    /// The number of documents in which it equals the id.
    ids: u64,
    evidence: Evidence,
}

impl FieldSurvey {
    /// Adds a document.
    ///
    /// # Errors
    /// If there are more than [`TABLE_COLUMNS_MAX`] distinct fields.
    pub fn add(&mut self, id: &DocumentId, document: &Json) -> Result<(), InvalidRequest> {
        self.documents += 1;
        for (name, value) in document.as_object().into_iter().flatten() {
            let position = self.positions.get(name).copied().unwrap_or(self.fields.len());
            if position == self.fields.len() {
                InvalidRequest::check_limit("TABLE_COLUMNS_MAX", TABLE_COLUMNS_MAX, position + 1)?;
                self.positions.insert(name.clone(), position);
                self.fields.push(SurveyedField { name: name.clone(), ..SurveyedField::default() });
            }
            self.fields[position].add(id, value);
        }
        Ok(())
    }

    /// Returns the fields in the order of their first appearance.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| field.name.as_str())
    }

    /// Returns the type of a field, unless it is always missing or null.
    pub fn type_of(&self, name: &str) -> Option<ColumnType> {
        self.fields[*self.positions.get(name)?].kind
    }

    /// Returns a field that equals the id in every document.
    pub fn id_field(&self) -> Option<&str> {
        let is_id = |field: &&SurveyedField| {
            field.ids == self.documents && field.kind != Some(ColumnType::Json)
        };
        self.fields.iter().find(is_id).map(|field| field.name.as_str())
    }

    /// Returns the columns whose type a [`super::TypeSurvey`] of the rows would not detect.
    pub fn undetectable_types(&self) -> impl Iterator<Item = (&str, ColumnType)> {
        self.fields.iter().filter_map(|field| {
            let is_refused = field.evidence.serial_date(&field.name).is_some();
            let kind = field.kind.filter(|kind| is_refused || *kind != field.evidence.kind('.'))?;
            Some((field.name.as_str(), kind))
        })
    }

    /// Returns the cells of a document. Null and missing fields are empty. A column with nested
    /// values or mixed types holds JSON.
    pub fn cells<'a>(&'a self, document: &'a Json) -> impl Iterator<Item = Cow<'a, str>> {
        self.fields.iter().map(|field| field.cell(&document[&field.name]))
    }
}

impl SurveyedField {
    fn add(&mut self, id: &DocumentId, value: &Json) {
        use ColumnType::{Float, Integer};
        let kind = match value {
            Json::Null => return,
            Json::Bool(_) => ColumnType::Boolean,
            Json::Number(number) if number.is_f64() => Float,
            Json::Number(_) => Integer,
            Json::String(_) => ColumnType::Text,
            Json::Array(_) | Json::Object(_) => ColumnType::Json,
        };
        self.kind = Some(match (self.kind.unwrap_or(kind), kind) {
            (known, _) if known == kind => kind,
            (Integer | Float, Integer | Float) => Float,
            _ => ColumnType::Json,
        });
        let cell = self.cell(value);
        self.ids += u64::from(cell == id.as_str());
        self.evidence.add(&cell);
        // Floats would round its long integers.
        if self.kind == Some(Float) && (self.evidence.is_lossy || self.evidence.has_long_integer) {
            self.kind = Some(ColumnType::Json);
        }
    }

    fn cell<'a>(&self, value: &'a Json) -> Cow<'a, str> {
        match value {
            Json::Null => "".into(),
            Json::String(text) if self.kind == Some(ColumnType::Text) => text.into(),
            other => other.to_string().into(),
        }
    }
}
