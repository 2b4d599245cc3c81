//! Puts values into sample documents, to see how a type writes them and what it fills in.

use serde_json::{Value, json};

use super::super::declared_field::{DeclaredField, reread_document};
use super::super::{Member, Shape, ValueType};
use super::{Describer, Path, name_of};
use crate::FieldKind;
use crate::models::declared::Missing;

impl Describer {
    pub(super) fn default_of(
        &self,
        path: &Path,
        at: usize,
        place: usize,
        is_optional: bool,
    ) -> Option<Missing> {
        let Member { name, shape, .. } = &self.shapes[at].members[place];
        let written = |given: Option<&Value>| {
            let mut object = self.samples[at].as_ref()?.as_object()?.clone();
            object.remove(name);
            object.extend(given.map(|given| (name.clone(), given.clone())));
            Some(self.written(path, &object.into())?.get(name).cloned())
        };
        let Shape { holds, choices, .. } = &self.shapes[*shape];
        let may_vary =
            holds.kind().is_some_and(|kind| !kind.is_numeric() && kind != FieldKind::List);
        if let Some(field) = self.field_at(&path.then(at, name.as_str())).filter(|_| at == 0) {
            let varies = may_vary && field.missing != Missing::Null;
            return Some(if varies { Missing::Unknown } else { field.missing.clone() });
        }
        Some(match written(None)? {
            Some(Value::Null) => Missing::Null,
            Some(value) if may_vary || written(None)?.as_ref() != Some(&value) => Missing::Unknown,
            Some(value) => Missing::Value(value),
            None if is_optional => Missing::Null,
            // The default is the value that `skip_serializing_if` leaves out.
            None => {
                let is_skipped = |value: &&Value| written(Some(value)) == Some(None);
                // The names of a variant that is never written do not show which one is its own.
                (choices.iter().filter(is_skipped).count() < 2).then_some(())?;
                Missing::Value(choices.iter().chain(&self.candidates).find(is_skipped)?.clone())
            }
        })
    }

    /// Replaces the aliases in a path, which serde may list before the names that it writes.
    pub(super) fn stored(&self, mut path: Path) -> Path {
        for (step, parent) in path.steps.iter_mut().zip(&path.parents) {
            if let Some(member) =
                step.as_str().and_then(|it| self.shapes[*parent].member_or_alias(it))
            {
                *step = member.name.as_str().into();
            }
        }
        path
    }

    /// Returns the top-level field that a path begins with, if the derive macro has described it.
    pub(super) fn field_at(&self, path: &Path) -> Option<&DeclaredField> {
        self.fields.iter().find(|field| path.steps.first().is_some_and(|it| it == field.name))
    }

    /// Puts a value into a sample document, and returns it as the type writes it.
    pub(super) fn written(&self, path: &Path, value: &Value) -> Option<Value> {
        self.written_document(path, value)?.pointer(&path.pointer()).cloned()
    }

    pub(super) fn written_document(&self, path: &Path, value: &Value) -> Option<Value> {
        let mut document = value.clone();
        for (step, parent) in path.steps.iter().zip(&path.parents).rev() {
            let is_struct = self.shapes[*parent].holds == ValueType::Object;
            let mut outer =
                self.samples[*parent].clone().filter(|_| is_struct).unwrap_or(json!({}));
            match step {
                Value::Null => outer = json!([document]),
                _ => drop(outer.as_object_mut()?.insert(name_of(step), document)),
            }
            document = outer;
        }
        reread_document(self.reread, self.field_at(path), &document)
    }
}
