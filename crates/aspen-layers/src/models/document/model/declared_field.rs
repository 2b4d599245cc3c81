//! Top-level fields, as the derive macro describes them.
//!
//! It shows the field's default and aliases without a sample of the whole document, which a
//! validated sibling may prevent, and also where the document would skip the field.

use std::marker::PhantomData;
use std::ops::Deref;
use std::panic::catch_unwind;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Model, Reread};
use crate::models::declared::Missing;

#[derive(Clone, Debug)]
pub struct DeclaredField {
    pub(super) name: &'static str,
    reread: Reread,
    pub(super) missing: Missing,
}

/// Returns a document as its type writes it, or only this `field` of it.
pub(super) fn reread_document(
    whole: Reread,
    field: Option<&DeclaredField>,
    document: &Value,
) -> Option<Value> {
    let Some(DeclaredField { name, reread, .. }) = field else { return whole(document) };
    Some(json!({ *name: reread(document.get(name)?)? }))
}

pub(super) fn reread<T: Serialize + DeserializeOwned>(value: &Value) -> Option<Value> {
    catch_unwind(|| serde_json::to_value(T::deserialize(value).ok()?).ok()).ok()?
}

/// A field's type. Method calls fall back to `OpaqueType` if it lacks serde's traits.
pub struct FieldType<T>(PhantomData<T>);

pub struct OpaqueType;

impl Model {
    #[doc(hidden)]
    pub fn field_type<T>() -> FieldType<T> {
        FieldType(PhantomData)
    }
}

impl<T: Serialize + DeserializeOwned> FieldType<T> {
    pub fn named(&self, name: &'static str, default: Option<fn() -> T>) -> Option<DeclaredField> {
        let value =
            |default: fn() -> T| catch_unwind(|| serde_json::to_value(default()).ok()).ok()?;
        let missing = match default.map(|it| (value(it), value(it))) {
            None | Some((Some(Value::Null), _)) => Missing::Null,
            Some((Some(one), Some(other))) if one == other => Missing::Value(one),
            Some(_) => Missing::Unknown,
        };
        Some(DeclaredField { name, reread: reread::<T>, missing })
    }
}

impl<T> Deref for FieldType<T> {
    type Target = OpaqueType;

    fn deref(&self) -> &OpaqueType {
        &OpaqueType
    }
}

impl OpaqueType {
    pub fn named<T>(&self, _: &'static str, _: Option<fn() -> T>) -> Option<DeclaredField> {
        None
    }
}
