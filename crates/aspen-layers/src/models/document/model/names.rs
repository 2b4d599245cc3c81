//! Gives the fields of documents and patches the names under which a model stores them.

use aspen_core::InvalidRequest;
use serde_json::{Map, Value};

use super::tagged::escaped;
use super::{Model, ValueType};
use crate::document::field::{FieldPath, PathSegment};
use crate::document::{DocumentError, Patch};

impl Model {
    /// Renames the fields of a document. Those that the model lacks stay as they are.
    #[doc(hidden)]
    pub fn with_stored_names(&self, document: Value) -> Value {
        self.renamed(Some(0), document, &mut None)
    }

    /// Renames the fields of a patch, which must not write one that the model lacks.
    pub(crate) fn stored_patch(&self, patch: &Patch) -> Result<Patch, DocumentError> {
        let mut unknown = None;
        let renamed = match patch.to_value() {
            Value::Array(all) => {
                all.into_iter().map(|it| self.operation(it, &mut unknown)).collect()
            }
            merged => self.renamed(Some(0), merged, &mut unknown),
        };
        match (unknown, patch) {
            (Some(name), _) => Err(self.lacks(&name).into()),
            (None, Patch::Merge(_)) => Ok(Patch::merge(renamed)),
            (None, Patch::Operations(_)) => Ok(Patch::operations(renamed)?),
        }
    }

    pub(crate) fn lacks(&self, path: &str) -> InvalidRequest {
        InvalidRequest::new(format!(
            "{} has no field `{path}`; correct the name, or use the collection without its type",
            self.name
        ))
    }

    fn renamed(&self, at: Option<usize>, value: Value, unknown: &mut Option<String>) -> Value {
        let shape = self.shape(at);
        match value {
            Value::Array(items) if shape.holds == ValueType::LIST => {
                items.into_iter().map(|item| self.renamed(shape.rest, item, unknown)).collect()
            }
            Value::Object(fields)
                if shape.holds == ValueType::Object
                    || shape.knows_names()
                    || !shape.members.is_empty() =>
            {
                let is_taken = |stored: &str| fields.contains_key(stored);
                let mut renamed = Map::new();
                for (name, value) in &fields {
                    let member = shape.member_or_alias(name);
                    // Removing a field that the model no longer has is no mistake.
                    if member.is_none() && !value.is_null() && !shape.may_have(name) {
                        unknown.get_or_insert_with(|| name.clone());
                    }
                    let stored = shape.member(name).map(|it| &it.name).filter(|it| !is_taken(it));
                    let inner = member.map(|member| member.shape).or(shape.rest);
                    renamed.insert(
                        stored.unwrap_or(name).clone(),
                        self.renamed(inner, value.clone(), unknown),
                    );
                }
                renamed.into()
            }
            other => other,
        }
    }

    fn operation(&self, mut operation: Value, unknown: &mut Option<String>) -> Value {
        let unknown = if operation["op"] == "remove" { &mut None } else { unknown };
        if let Some(Value::String(from)) = operation.get_mut("from") {
            *from = self.pointer(from, &mut None).0;
        }
        let (path, shape) = self.pointer(operation["path"].as_str().unwrap_or_default(), unknown);
        operation["path"] = path.into();
        if let Some(value) = operation.get_mut("value") {
            *value = self.renamed(shape, value.take(), unknown);
        }
        operation
    }

    /// Returns a JSON Pointer with stored names, and the shape there.
    fn pointer(&self, pointer: &str, unknown: &mut Option<String>) -> (String, Option<usize>) {
        let (mut stored, mut at) = (String::new(), Some(0));
        for name in pointer.split('/').skip(1).map(unescaped) {
            let shape = self.shape(at);
            let member = shape.member_or_alias(&name);
            let has_names = shape.holds == ValueType::Object || shape.knows_names();
            if member.is_none() && has_names && !shape.may_have(&name) {
                unknown.get_or_insert_with(|| pointer.to_owned());
            }
            at = member.map(|member| member.shape).or(shape.rest);
            let name = shape.member(&name).map_or(&name, |member| &member.name);
            stored = format!("{stored}/{}", escaped(name));
        }
        (stored, at)
    }
}

fn unescaped(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

impl FieldPath {
    /// Returns the path of a JSON Pointer, taking digits for the place of an element.
    pub(crate) fn of_pointer(pointer: &str) -> Self {
        let segment = |token: &str| match token.parse::<usize>() {
            Ok(_) => PathSegment::Each,
            Err(_) => PathSegment::Name(unescaped(token)),
        };
        Self { segments: pointer.split('/').skip(1).map(segment).collect() }
    }
}
