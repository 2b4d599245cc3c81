//! The declarations of a collection's fields. SQL reads them without the `documents` feature.

use std::collections::BTreeMap;

use aspen_core::Key;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::document_layout::header_key;
use crate::FieldKind;
use crate::subspace::Subspace;
use crate::tuple::PackError;

/// It is stored apart from the metadata, so that clients of 0.1 can still open the collection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Declared {
    /// The kind at each path, which has `[*]` after every list that it passes.
    pub(crate) kinds: BTreeMap<String, FieldKind>,
    /// How SQL fills in top-level fields, by their names.
    pub(crate) fallbacks: BTreeMap<String, Fallback>,
    /// How SQL shows the enums in top-level fields, by the names of those fields.
    pub(crate) variant_aliases: BTreeMap<String, VariantAliases>,
    /// The indexes of 0.1 that hold a document with an array on a path without `[*]`.
    pub(crate) spoiled: Vec<String>,
}

impl Declared {
    pub(crate) fn key(subspace: &Subspace) -> Result<Key, PackError> {
        header_key(subspace, "kinds")
    }
}

/// The name that an enum writes for each of the other names that it reads.
pub(crate) type VariantAliases = BTreeMap<String, Value>;

/// How a model reads an object that lacks one of its fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Fallback {
    /// Other names that it tries first.
    pub(crate) aliases: Vec<String>,
    pub(crate) missing: Missing,
}

/// The value of a field that an object has under none of its names.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Missing {
    #[default]
    Null,
    Value(Value),
    /// The document's id, which also replaces a null.
    Id,
    /// A default that cannot be known, such as the current time.
    Unknown,
    /// It depends on which class of a union, or which variant of an enum, reads the object.
    Classes(Vec<UnionClass>),
}

/// What an object needs to be of one class of a union, and that class's value for a missing field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnionClass {
    pub(crate) required: Vec<String>,
    /// The possible values of its tags, and of its other enums.
    pub(crate) choices: BTreeMap<String, Vec<Value>>,
    pub(crate) missing: Missing,
}

impl Missing {
    /// Picks the value of the classes that may read an object. It is unknown if they disagree.
    pub(crate) fn in_object(&self, fields: &Map<String, Value>) -> &Self {
        let Self::Classes(classes) = self else { return self };
        let is_choice = |(name, choices): (&String, &Vec<Value>)| {
            fields.get(name).is_none_or(|value| value.is_null() || choices.contains(value))
        };
        let may_read = |class: &&UnionClass| {
            class.required.iter().all(|name| fields.contains_key(name))
                && class.choices.iter().all(is_choice)
        };
        let mut values = classes.iter().filter(may_read).map(|class| &class.missing);
        let first = values.next().unwrap_or(&Self::Null);
        if values.all(|other| other == first) { first } else { &Self::Unknown }
    }
}
