//! A query's fields as its handle sees them, and where the indexes may disagree.
//!
//! An index has null for a missing field unless its reading says otherwise, while a model has a
//! default there. So the planner is told which entries to doubt, and no index depends on a model
//! that it need not.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use aspen_core::InvalidRequest;
use serde_json::Value;

use super::codec::{Body, DocumentCodec};
use super::field::element;
use super::model::{DoubtfulTexts, ValueType};
use super::opened::OpenedCollection;
use super::place::{Arrays, Place};
use super::resolved::{ResolvedField, ResolvedFields};
use crate::FieldKind;
use crate::index::{Column, IndexDefinition};
use crate::kind::LOCAL;
use crate::models::declared::{Fallback, Missing};
use crate::models::field_list::FieldList;
use crate::query::{Doubt, FieldView, Interval, QueryError, Test};
use crate::tuple::Element;

pub(super) struct DocumentView {
    pub(super) fields: ResolvedFields,
    pub(super) opened: Arc<OpenedCollection>,
    /// Whether the model also reads values of other types.
    pub(super) coerces: bool,
    /// Whether the model has looked for samples, and found no document.
    pub(super) is_empty: bool,
    /// The top-level fields of all documents that the query reads, if they are known.
    pub(super) listed: Option<FieldList>,
}

impl FieldView<DocumentCodec> for DocumentView {
    fn values(
        &self,
        (id,): &(String,),
        body: &Body,
        path: &str,
    ) -> Option<Result<Vec<Element>, QueryError>> {
        let field = self.fields.0.get(path)?;
        let checked = |values: Vec<Element>| field.check_spelt(id, &values).map(|()| values);
        Some(field.values(path, id, body).and_then(checked).map_err(QueryError::from))
    }

    fn doubts(&self, index: &IndexDefinition<DocumentCodec>) -> Option<Vec<Doubt>> {
        let Some(tuples) = self.opened.tuples.get(index.name()) else { return Some(Vec::new()) };
        if self.opened.declared.spoiled.iter().any(|name| name == index.name()) {
            return None;
        }
        for (name, filtered) in &tuples.filtered.0 {
            let Some(field) = self.fields.0.get(name) else { continue };
            // A document that the filter has left out has no entry to doubt.
            self.doubt_of_missing(field, &filtered.place).filter(|doubt| doubt.tests.is_empty())?;
            (field.place.variant_aliases == filtered.place.variant_aliases).then_some(())?;
        }
        let doubt = |(column, place): (&Column, &Option<Place>)| {
            let Some((field, place)) = self.fields.0.get(&column.path).zip(place.as_ref()) else {
                return Some(Doubt::default());
            };
            let aliases = &place.variant_aliases;
            (aliases.is_empty() || *aliases == field.place.variant_aliases).then_some(())?;
            let mut doubt = self.doubt_of_missing(field, place)?;
            // Nor has an element that lacks the field.
            if column.each && !doubt.tests.is_empty() {
                return None;
            }
            if field.is_unsampled && !column.each && doubt.tests.is_empty() {
                doubt.tests.push(Test::In(vec![Element::Null]));
            }
            doubt.tests.extend(self.other_types(field));
            if field.has_number_range() && field.vague.is_none() {
                doubt.is_optional = !doubt.exists();
                // A minus sorts just before the digits, and a colon follows them.
                let (lower, upper) = (Included("-".into()), Excluded(":".into()));
                doubt.tests.push(Test::Within(Interval { lower, upper }));
            }
            Some(doubt)
        };
        index.columns().iter().zip(&tuples.columns).map(doubt).collect()
    }

    fn unordered_sorts(&self, path: &str) -> Option<[Test; 2]> {
        let field = self.fields.0.get(path).filter(|field| field.is_zoned.is_none())?;
        let has_local = self.opened.has_local_times.load(Relaxed);
        matches!(field.place.kind?, FieldKind::Datetime | FieldKind::Time)
            .then(|| [times(has_local), times(!has_local)])
    }

    fn swap_unordered_sorts(&self) {
        self.opened.has_local_times.fetch_not(Relaxed);
    }

    fn check_filtered(
        &self,
        (id,): &(String,),
        path: &str,
        value: &Element,
    ) -> Result<(), QueryError> {
        let Some(field) = self.fields.0.get(path) else { return Ok(()) };
        Ok(field.check_spelt(id, std::slice::from_ref(value))?)
    }

    fn check_ordered(
        &self,
        (id,): &(String,),
        path: &str,
        value: &Element,
    ) -> Result<(), QueryError> {
        let Some(field) = self.fields.0.get(path) else { return Ok(()) };
        let found = match (value, field.holds) {
            (Element::Bytes(_), ValueType::Kind(kind)) => {
                format!("a value that is not of kind {kind}")
            }
            (Element::Bytes(_), _) => "an array or an object".to_owned(),
            (Element::String(_), ValueType::Opaque) => {
                "a text in a form of the model's own".to_owned()
            }
            (Element::String(text), ValueType::Any) => return Ok(field.refuse_if_vague(id, text)?),
            _ => return Ok(field.check_ordered_zone(id, value)?),
        };
        let path = &field.place.path;
        Err(InvalidRequest::new(format!(
            "cannot order by `{path}`: document {id} has {found} there, which has no order"
        ))
        .into())
    }
}

impl DocumentView {
    /// Compares how a query and an index read a document that lacks a field. Returns `None` if no
    /// range of entries covers the difference.
    fn doubt_of_missing(&self, field: &ResolvedField, indexed: &Place) -> Option<Doubt> {
        let may_occur = |name: &str| self.listed.as_ref().is_none_or(|list| !list.accepts(name));
        let (own, of_index) =
            (field.place.fixed_fallbacks(&may_occur), indexed.fixed_fallbacks(&may_occur));
        let missing = || field.place.fallbacks.iter().map(|(_, it)| &it.missing);
        let has_computed = missing().any(|it| !matches!(it, Missing::Null | Missing::Value(_)));
        let nulls = |is_doubted: bool| {
            let tests = Vec::from_iter(is_doubted.then(|| Test::In(vec![Element::Null])));
            Some(Doubt { tests, ..Doubt::default() })
        };
        let takes_null = field.is_negated || field.tests.iter().any(|it| it.passes(&Element::Null));
        match () {
            () if field.is_hidden && (of_index.is_empty() || own == of_index) => {
                let tests = vec![Test::In(filled_in(indexed))];
                Some(Doubt { tests, ..Doubt::default() })
            }
            () if own == of_index => {
                let may_be_fixed = field.is_unsampled && !self.is_empty;
                nulls(has_computed && (may_be_fixed || !indexed.path.is_each()))
            }
            () if of_index.is_empty() => {
                nulls(has_computed || own.iter().any(|it| differs_from_null(field, it)))
            }
            // The index has more values than the query sees.
            () if own.is_empty() && !has_computed && !takes_null => {
                Some(Doubt { is_total: true, ..Doubt::default() })
            }
            () => None,
        }
    }

    /// Returns the values that a comparison must convert or refuse, and so must not skip.
    fn other_types(&self, field: &ResolvedField) -> Vec<Test> {
        let within = |lower, upper| Test::Within(Interval { lower, upper });
        let is_strict = field.is_modelled && !self.coerces;
        let has_fixed_zone =
            matches!(field.holds.kind(), Some(FieldKind::Timestamp | FieldKind::LocalDatetime));
        let other_zone = field.is_zoned.filter(|_| !(is_strict && has_fixed_zone));
        let other_zone = other_zone.map(|is_zoned| times(!is_zoned));
        let least = match (field.holds, field.place.kind) {
            _ if is_strict || !field.is_modelled => None,
            (ValueType::Number | ValueType::Bool, _) => Some(Element::from("")),
            (_, kind) => kind.map(|_| Element::from(&b""[..])),
        };
        let tests =
            other_zone.into_iter().chain(least.map(|least| within(Included(least), Unbounded)));
        let texts = vague_texts(field).into_iter().chain(doubtful_texts(field));
        tests.chain(texts).filter(|_| field.is_compared()).collect()
    }
}

/// Returns what an index has for a missing field, which the document may have under a hidden alias.
fn filled_in(indexed: &Place) -> Vec<Element> {
    let mut all = vec![Element::Null];
    for (at, fallback) in &indexed.fallbacks {
        let Missing::Classes(classes) = &fallback.missing else { continue };
        for class in classes {
            let Missing::Value(default) = &class.missing else { continue };
            let values = indexed.reach(at + 1, default, Arrays::Entered).values;
            all.extend(values.into_iter().map(|value| indexed.form(value)));
        }
    }
    all
}

/// Returns the test of the times with a zone, or of those without.
fn times(is_zoned: bool) -> Test {
    match is_zoned {
        true => Test::Within(Interval { lower: Unbounded, upper: Excluded(LOCAL.into()) }),
        false => Test::StartsWith(LOCAL.to_owned()),
    }
}

/// Returns the texts that the type may read as something else, or that a query must refuse.
fn vague_texts(field: &ResolvedField) -> Vec<Test> {
    let is_numeric = field.holds == ValueType::Any && field.has_number_operand();
    let Some(choices) = field.vague.as_ref().filter(|it| !it.is_empty() || is_numeric) else {
        return Vec::new();
    };
    let mut names: Vec<&str> = choices.iter().filter_map(|choice| choice.as_str()).collect();
    names.sort_unstable();
    let ends = names.iter().map(|name| Excluded(Element::from(*name)));
    let lower = std::iter::once(Included("".into())).chain(ends.clone());
    let gaps = lower.zip(ends.chain([Unbounded]));
    gaps.map(|(lower, upper)| Test::Within(Interval { lower, upper })).collect()
}

fn doubtful_texts(field: &ResolvedField) -> Option<Test> {
    let DoubtfulTexts { listed, catch_all } = &field.doubtful;
    let is_listed =
        |test: &Test, name: &Value| matches!(test, Test::In(all) if all.contains(&element(name)));
    if catch_all.as_ref().is_some_and(|name| field.tests.iter().any(|test| is_listed(test, name))) {
        return Some(Test::StartsWith(String::new()));
    }
    (!listed.is_empty()).then(|| Test::In(listed.iter().map(element).collect()))
}

/// Returns whether the query treats what a fallback gives otherwise than null.
fn differs_from_null(field: &ResolvedField, (at, fallback): &(usize, Fallback)) -> bool {
    let Missing::Value(default) = &fallback.missing else { return true };
    let values = field.place.reach(at + 1, default, Arrays::Entered).values;
    let passes = |test: &Test| values.iter().any(|value| test.passes(&field.place.form(value)));
    field.is_ordered
        || !fallback.aliases.is_empty()
        || field.tests.iter().any(|test| passes(test) != test.passes(&Element::Null))
}
