//! Places: the stored fields that a path leads to, and how their values are read.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::field::{FieldPath, PathSegment, element};
use super::model::{DoubtfulTexts, Model, Reread, ValueType};
use super::{DOCUMENT_DEPTH_MAX, DocumentError};
use crate::FieldKind;
use crate::models::declared::{Declared, Fallback, Missing, VariantAliases};
use crate::tuple::Element;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Place {
    /// It has stored names, and `[*]` after each known list.
    pub(super) path: FieldPath,
    /// How many `[*]` were added at its end.
    #[serde(default)]
    pub(super) added: usize,
    /// The [family](FieldKind::family) of the values' kind.
    pub(super) kind: Option<FieldKind>,
    /// Each has the position of its segment.
    #[serde(default)]
    pub(super) fallbacks: Vec<(usize, Fallback)>,
    #[serde(default, skip_serializing_if = "VariantAliases::is_empty")]
    pub(super) variant_aliases: VariantAliases,
}

/// A place, with what is known about its values.
#[derive(Clone)]
pub(super) struct KnownPlace<'a> {
    pub(super) place: Place,
    /// The path as it was written, with stored names.
    pub(super) renamed: FieldPath,
    pub(super) holds: ValueType,
    /// The position of its shape, if a model describes it.
    pub(super) shape: Option<usize>,
    pub(super) choices: &'a [Value],
    /// Whether it is in a type that reads more than it shows.
    pub(super) is_vague: bool,
    pub(super) doubtful: Option<&'a DoubtfulTexts>,
    /// Whether it is a field of such a type, and so may have a hidden default or alias.
    pub(super) is_hidden: bool,
    /// Whether the path passes a type that has no sample, with the same effect.
    pub(super) is_unsampled: bool,
    /// Shows what the type makes of one document.
    pub(super) reread: Option<Reread>,
    /// Whether the type does not even show if it has the field.
    pub(super) is_unconfirmed: bool,
    /// Whether the model is a Rust type. Python converts an operand such as `"7"` by its field.
    pub(super) is_strict: bool,
}

impl KnownPlace<'_> {
    /// Returns a place that no model describes.
    pub(super) fn bare(place: Place, renamed: FieldPath) -> Self {
        Self {
            holds: place.kind.map_or(ValueType::Any, ValueType::Kind),
            place,
            renamed,
            shape: None,
            choices: &[],
            is_vague: false,
            doubtful: None,
            is_hidden: false,
            is_unsampled: false,
            reread: None,
            is_unconfirmed: false,
            is_strict: false,
        }
    }
}

/// All that tells what a path means.
#[derive(Clone, Copy)]
pub(super) struct Vocabulary<'a> {
    pub(super) model: Option<&'a Model>,
    pub(super) declared: &'a Declared,
}

impl<'a> Vocabulary<'a> {
    /// # Errors
    /// If the model lacks the field.
    pub(super) fn locate(self, written: &FieldPath) -> Result<KnownPlace<'a>, DocumentError> {
        let empty = FieldPath { segments: Vec::new() };
        let mut found = KnownPlace::bare(Place::plain(empty.clone()), empty);
        (found.shape, found.reread) = (self.model.map(|_| 0), self.model.and_then(Model::reread));
        found.is_strict = found.reread.is_some();
        for segment in &written.segments {
            if *segment != PathSegment::Each {
                self.enter_lists(&mut found);
            }
            let lacked = self.model.filter(|_| !self.step(&mut found, segment));
            lacked.map_or(Ok(()), |model| Err(model.lacks(&written.to_string())))?;
            if self.model.is_none() {
                found.place.path.segments.push(segment.clone());
            }
            found.renamed.segments.extend(found.place.path.segments.last().cloned());
        }
        found.place.added = self.enter_lists(&mut found);
        found.holds = self.type_at(&found);
        // The id is a text, by which a lookup finds the document.
        let is_id = found.holds == ValueType::Kind(FieldKind::Uuid) && found.place.name() == "id";
        found.place.kind = found.holds.kind().filter(|_| !is_id).map(FieldKind::family);
        if let Some(shape) = self.model.map(|model| model.shape(found.shape)) {
            found.is_vague |= shape.is_vague;
            (found.choices, found.place.variant_aliases) =
                (&shape.choices, shape.variant_aliases.clone());
            found.doubtful = found.doubtful.or(shape.is_vague.then_some(&shape.doubtful));
        }
        Ok(found)
    }

    /// Returns the model's type, unless the collection's kind says more.
    fn type_at(self, found: &KnownPlace<'_>) -> ValueType {
        let own = self.model.map_or(ValueType::Any, |model| model.shape(found.shape).holds);
        let kinds = &self.declared.kinds;
        let kind = (!kinds.is_empty()).then(|| kinds.get(&found.place.path.to_string())).flatten();
        match (own, kind.copied()) {
            (ValueType::Number, Some(FieldKind::Float32)) => own,
            (ValueType::Any | ValueType::Text | ValueType::Number, Some(kind))
                if own.allows(kind) =>
            {
                ValueType::Kind(kind)
            }
            _ => own,
        }
    }

    fn enter_lists(self, found: &mut KnownPlace<'_>) -> usize {
        let mut added = 0;
        while added < DOCUMENT_DEPTH_MAX && self.type_at(found) == ValueType::LIST {
            found.shape = self.model.and_then(|model| model.shape(found.shape).rest);
            found.place.path.segments.push(PathSegment::Each);
            added += 1;
        }
        added
    }

    /// Follows one segment in the model. Returns whether it has such a field.
    fn step(self, found: &mut KnownPlace<'a>, segment: &PathSegment) -> bool {
        let Some(shape) = self.model.map(|model| model.shape(found.shape)) else { return true };
        let (member, is_known) = match segment {
            PathSegment::Each => (None, shape.holds == ValueType::LIST || shape.holds.is_unknown()),
            PathSegment::Name(name) => match shape.member_or_alias(name) {
                Some(member) => (Some(member), true),
                None => (None, shape.may_have(name)),
            },
        };
        if shape.is_vague && member.is_none() {
            (found.is_vague, found.is_hidden, found.doubtful) = (true, true, Some(&shape.doubtful));
        }
        found.is_unsampled |= shape.is_unsampled;
        found.is_unconfirmed |=
            found.is_vague && *segment != PathSegment::Each && !shape.knows_names();
        let Place { path, fallbacks, .. } = &mut found.place;
        let is_named = |name: &str| matches!(segment, PathSegment::Name(it) if it == name);
        let of_variants = || shape.variant_defaults().find(|(name, _)| is_named(name));
        let fallback = member.map(|it| &it.fallback).or_else(|| Some(of_variants()?.1));
        if let Some(fallback) = fallback.filter(|it| **it != Fallback::default()) {
            fallbacks.push((path.segments.len(), fallback.clone()));
        }
        path.segments.push(member.map_or(segment.clone(), |it| PathSegment::Name(it.name.clone())));
        found.shape = member.map(|member| member.shape).or(shape.rest);
        is_known
    }
}

impl ValueType {
    fn is_unknown(self) -> bool {
        matches!(self, Self::Any | Self::Opaque)
    }

    /// Returns whether values of this type can have a kind.
    pub(super) fn allows(self, kind: FieldKind) -> bool {
        use FieldKind::{Datetime, Float32, List};
        match self {
            Self::Any | Self::Opaque => true,
            Self::Text => kind != List && kind != Float32,
            Self::Number => kind.is_numeric(),
            Self::Bool | Self::Object => false,
            Self::Kind(own) => {
                own == kind || own.family() == kind.family() && [own, kind].contains(&Datetime)
            }
        }
    }
}

/// The values at a place in one document.
#[derive(Default)]
pub(super) struct Reached<'a> {
    pub(super) values: Vec<&'a Value>,
    /// Whether the path has passed an array without `[*]`.
    pub(super) passes_array: bool,
    /// Whether it ends at one.
    pub(super) ends_at_array: bool,
    /// Whether a fallback may have stood in for a name.
    pub(super) is_filled: bool,
    /// The default of a missing field, if it is not a fixed value.
    pub(super) lacks: Option<&'a Missing>,
}

/// What a path without `[*]` does at an array.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Arrays {
    /// It looks at the elements. At its end, it has the array itself too, which is not null.
    Entered,
    /// It stops, as the entries of an index do.
    Skipped,
}

impl Place {
    pub(super) fn plain(path: FieldPath) -> Self {
        Self { path, added: 0, kind: None, fallbacks: Vec::new(), variant_aliases: [].into() }
    }

    /// Returns its name in plans and in the columns of indexes.
    pub(super) fn name(&self) -> String {
        self.kind.map_or_else(|| self.path.to_string(), |kind| format!("{} as {kind}", self.path))
    }

    /// Returns the place of the list itself, if this is that of its elements.
    pub(super) fn whole(mut self) -> Self {
        self.path.segments.truncate(self.path.segments.len().saturating_sub(self.added));
        Self { added: 0, kind: self.kind.filter(|_| self.added == 0), ..self }
    }

    /// Returns the form by which a value is compared. One of another kind equals only itself.
    pub(super) fn form(&self, value: &Value) -> Element {
        let value = value.as_str().and_then(|it| self.variant_aliases.get(it)).unwrap_or(value);
        match self.kind.filter(|_| !value.is_null()) {
            Some(kind) => kind.form(value).unwrap_or_else(|| value.to_string().into_bytes().into()),
            None => element(value),
        }
    }

    /// Follows the path from one of its segments on.
    pub(super) fn reach<'a>(
        &'a self,
        from: usize,
        value: &'a Value,
        arrays: Arrays,
    ) -> Reached<'a> {
        let mut reached = Reached::default();
        self.visit(from, value, arrays, &mut reached);
        reached
    }

    fn visit<'a>(&'a self, at: usize, value: &'a Value, arrays: Arrays, reached: &mut Reached<'a>) {
        let segments = &self.path.segments;
        let (next, items) = match (segments.get(at), value) {
            (Some(PathSegment::Name(name)), Value::Object(fields)) => {
                reached.is_filled |= !self.fallbacks.is_empty() && !fields.contains_key(name);
                let found = self.member(at, name, fields).unwrap_or_else(|missing| {
                    reached.lacks = Some(missing);
                    None
                });
                (at + 1, found.map_or(&[][..], std::slice::from_ref))
            }
            (Some(PathSegment::Each), Value::Array(items)) => (at + 1, &items[..]),
            (Some(PathSegment::Name(_)), Value::Array(items)) => {
                reached.passes_array = true;
                (at, if arrays == Arrays::Entered { &items[..] } else { &[] })
            }
            (Some(_), _) => return,
            (None, value) => {
                reached.values.push(value);
                let is_open = self.kind.is_none() && segments.last() != Some(&PathSegment::Each);
                let Some(items) = value.as_array().filter(|_| is_open) else { return };
                reached.ends_at_array = true;
                (at, if arrays == Arrays::Entered { &items[..] } else { &[] })
            }
        };
        items.iter().for_each(|item| self.visit(next, item, arrays, reached));
    }

    /// Reads the field of one segment, or returns the default that is not a fixed value.
    pub(super) fn member<'a>(
        &'a self,
        at: usize,
        name: &str,
        fields: &'a Map<String, Value>,
    ) -> Result<Option<&'a Value>, &'a Missing> {
        let Some((_, fallback)) = self.fallbacks.iter().find(|(segment, _)| *segment == at) else {
            return Ok(fields.get(name));
        };
        let by_alias = || fallback.aliases.iter().find_map(|alias| fields.get(alias));
        let missing = fallback.missing.in_object(fields);
        match (fields.get(name).or_else(by_alias), missing) {
            (None | Some(Value::Null), Missing::Id) | (None, Missing::Unknown) => Err(missing),
            (None, Missing::Value(default)) => Ok(Some(default)),
            (found, _) => Ok(found),
        }
    }

    /// Returns the aliases and fixed defaults that can give a value other than null.
    pub(super) fn fixed_fallbacks(
        &self,
        may_occur: &dyn Fn(&str) -> bool,
    ) -> Vec<(usize, Fallback)> {
        let fixed = self.fallbacks.iter().map(|(at, Fallback { aliases, missing })| {
            let aliases =
                aliases.iter().filter(|alias| *at > 0 || may_occur(alias)).cloned().collect();
            let has_value = |default| {
                self.reach(at + 1, default, Arrays::Entered).values.iter().any(|it| !it.is_null())
            };
            let is_fixed = matches!(missing, Missing::Value(default) if has_value(default))
                || matches!(missing, Missing::Classes(_));
            (
                *at,
                Fallback {
                    aliases,
                    missing: if is_fixed { missing.clone() } else { Missing::Null },
                },
            )
        });
        fixed.filter(|(_, fallback)| *fallback != Fallback::default()).collect()
    }
}
