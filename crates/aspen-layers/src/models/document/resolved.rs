//! Resolves the paths and operands of a filter or an order, and reads their fields from documents.

use std::collections::BTreeMap;
use std::iter::repeat;
use std::ops::Bound;
use std::sync::OnceLock;

use aspen_core::InvalidRequest;
use serde_json::Value;

use super::codec::Body;
use super::field::{EXACT_PREFIX, FieldPath, ID_PATH, element, exact_element};
use super::model::{DoubtfulTexts, Reread, ValueType};
use super::place::{Arrays, KnownPlace, Place, Reached};
use super::{DocumentError, operand};
use crate::FieldKind;
use crate::kind::LOCAL;
use crate::models::declared::Missing;
use crate::query::{Interval, Predicate, Test};
use crate::tuple::Element;

/// Finds the place of a path.
pub(super) type Locate<'a, 'm> = &'a dyn Fn(&FieldPath) -> Result<KnownPlace<'m>, DocumentError>;

/// The fields that a query names, by their names in its plan.
#[derive(Default)]
pub(super) struct ResolvedFields(pub(super) BTreeMap<String, ResolvedField>);

pub(super) struct ResolvedField {
    pub(super) place: Place,
    pub(super) holds: ValueType,
    /// Whether a model says what it holds, so that any other value is an error.
    pub(super) is_modelled: bool,
    /// Whether its times must have a zone, or must not.
    pub(super) is_zoned: Option<bool>,
    /// If its type reads more than it shows: the values that it writes, as far as they are known.
    pub(super) vague: Option<Vec<Value>>,
    pub(super) doubtful: DoubtfulTexts,
    /// See [`KnownPlace`] for these three.
    pub(super) is_hidden: bool,
    pub(super) is_unsampled: bool,
    reread: Option<Reread>,
    pub(super) tests: Vec<Test>,
    pub(super) is_negated: bool,
    pub(super) is_ordered: bool,
    /// Whether the first time in the order has a zone.
    ordered_zone: OnceLock<bool>,
}

fn operands(test: &Test) -> Vec<&Element> {
    match test {
        Test::In(values) => values.iter().collect(),
        Test::Within(Interval { lower, upper }) => [lower, upper]
            .into_iter()
            .filter_map(|bound| match bound {
                Bound::Included(value) | Bound::Excluded(value) => Some(value),
                Bound::Unbounded => None,
            })
            .collect(),
        Test::StartsWith(_) => Vec::new(),
    }
}

/// Converts the operands of a test. The function is told whether one is a bound.
fn converted<E>(
    test: Test,
    convert: impl Fn(&Element, bool) -> Result<Element, E>,
) -> Result<Test, E> {
    let bound = |bound| {
        Ok(match bound {
            Bound::Included(value) => Bound::Included(convert(&value, true)?),
            Bound::Excluded(value) => Bound::Excluded(convert(&value, true)?),
            Bound::Unbounded => Bound::Unbounded,
        })
    };
    Ok(match test {
        Test::In(values) => {
            let mut values =
                values.iter().map(|it| convert(it, false)).collect::<Result<Vec<_>, E>>()?;
            values.sort();
            values.dedup();
            Test::In(values)
        }
        Test::Within(Interval { lower, upper }) => {
            Test::Within(Interval { lower: bound(lower)?, upper: bound(upper)? })
        }
        test @ Test::StartsWith(_) => test,
    })
}

/// Returns whether a value stands for the field as a whole, and not for one of its elements.
fn is_whole(operand: &Element) -> bool {
    matches!(operand, Element::Null | Element::Bytes(_))
}

impl ResolvedFields {
    pub(super) fn filter(
        &mut self,
        filter: Predicate,
        locate: Locate<'_, '_>,
    ) -> Result<Predicate, DocumentError> {
        self.part(filter, locate, false)
    }

    fn part(
        &mut self,
        part: Predicate,
        locate: Locate<'_, '_>,
        is_negated: bool,
    ) -> Result<Predicate, DocumentError> {
        let mut all = |parts: Vec<Predicate>| -> Result<Vec<_>, _> {
            parts.into_iter().map(|part| self.part(part, locate, is_negated)).collect()
        };
        Ok(match part {
            Predicate::Everything => Predicate::Everything,
            Predicate::And(parts) => Predicate::And(all(parts)?),
            Predicate::Or(parts) => Predicate::Or(all(parts)?),
            Predicate::Not(part) => Predicate::Not(self.part(*part, locate, !is_negated)?.into()),
            Predicate::Field { path, test } if path == ID_PATH => {
                let refusal =
                    "ids are text, and sort as text; write the id as text, or compare a field";
                let id = |it: &Element, is_bound| {
                    operand::id(it, is_bound).ok_or_else(|| InvalidRequest::new(refusal))
                };
                Predicate::Field { path, test: converted(test, id)? }
            }
            Predicate::Field { path, test } => match path.strip_prefix(EXACT_PREFIX) {
                Some(path) => {
                    let mut found = locate(&FieldPath::new(path)?)?;
                    (found.place, found.holds) = (found.place.whole(), ValueType::Any);
                    let path = format!("{EXACT_PREFIX}{}", found.place.name());
                    self.entry(path.clone(), found);
                    Predicate::Field { path, test }
                }
                None => self.test(&path, test, locate, is_negated)?,
            },
        })
    }

    fn test(
        &mut self,
        written: &str,
        test: Test,
        locate: Locate<'_, '_>,
        is_negated: bool,
    ) -> Result<Predicate, DocumentError> {
        let mut found = locate(&FieldPath::new(written)?)?;
        let given = operands(&test).into_iter().find_map(operand::kind_of);
        if let Some(kind) = given.filter(|_| found.holds == ValueType::Any) {
            (found.holds, found.shape) = (ValueType::Kind(kind.family()), None);
            found.place.kind = Some(kind.family());
        }
        let (holds, choices) = (found.holds, found.choices);
        let test = converted(test, |value, is_bound| {
            let is_choice = |form: &Element| {
                is_bound
                    || is_whole(form)
                    || choices.is_empty()
                    || choices.iter().any(|it| found.place.form(it) == *form)
            };
            let is_spelt = matches!(holds, ValueType::Number | ValueType::Bool)
                && matches!(value, Element::String(_));
            operand::converted(holds, value, is_bound)
                .filter(|form| is_choice(form) && !(is_spelt && found.is_strict))
                .ok_or_else(|| mismatch(written, holds, choices, value))
        })?;
        if let Test::StartsWith(start) = &test {
            if matches!(holds, ValueType::Number | ValueType::Bool | ValueType::Object) {
                return Err(mismatch(written, holds, &[], &start.into()).into());
            }
            // A prefix is one of the stored text.
            (found.place.kind, found.holds) = (None, ValueType::Any);
        } else if found.place.added > 0 && operands(&test).into_iter().any(is_whole) {
            let list = KnownPlace {
                place: found.place.clone().whole(),
                holds: ValueType::Any,
                ..found.clone()
            };
            return self.test_of_list(list, found, test, is_negated);
        }
        self.add_test(found, test, is_negated)
    }

    /// Tests the list for null and for its contents, and its elements for the other operands.
    fn test_of_list(
        &mut self,
        list: KnownPlace<'_>,
        elements: KnownPlace<'_>,
        test: Test,
        is_negated: bool,
    ) -> Result<Predicate, DocumentError> {
        let Test::In(values) = test else { return self.add_test(list, test, is_negated) };
        let (whole, others): (Vec<_>, Vec<_>) = values.into_iter().partition(is_whole);
        let of_list = self.add_test(list, Test::In(whole), is_negated)?;
        match others.is_empty() {
            true => Ok(of_list),
            false => Ok(of_list | self.add_test(elements, Test::In(others), is_negated)?),
        }
    }

    fn add_test(
        &mut self,
        found: KnownPlace<'_>,
        test: Test,
        is_negated: bool,
    ) -> Result<Predicate, DocumentError> {
        let path = found.place.name();
        let field = self.entry(path.clone(), found);
        for is_zoned in operands(&test).into_iter().filter_map(|it| zone_of(&field.place, it)) {
            if *field.is_zoned.get_or_insert(is_zoned) != is_zoned {
                return Err(zone_mismatch(&field.place, !is_zoned, "").into());
            }
        }
        field.tests.push(test.clone());
        field.is_negated |= is_negated;
        Ok(Predicate::Field { path, test })
    }

    /// Returns the name of an ordered field in the plan.
    pub(super) fn order(
        &mut self,
        written: &str,
        locate: Locate<'_, '_>,
    ) -> Result<String, DocumentError> {
        if written == ID_PATH {
            return Ok(written.to_owned());
        }
        let found = locate(&FieldPath::new(written)?)?;
        let holds = if found.place.added > 0 { ValueType::LIST } else { found.holds };
        if holds == ValueType::LIST || holds == ValueType::Object {
            let problem = format!(
                "cannot order by `{written}`, which holds {holds}; order by a field with one value"
            );
            return Err(InvalidRequest::new(problem).into());
        }
        let name = found.place.name();
        self.entry(name.clone(), found).is_ordered = true;
        Ok(name)
    }

    fn entry(&mut self, name: String, found: KnownPlace<'_>) -> &mut ResolvedField {
        let is_zoned = match found.holds.kind() {
            Some(FieldKind::Timestamp) => Some(true),
            Some(FieldKind::LocalDatetime) => Some(false),
            _ => None,
        };
        self.0.entry(name).or_insert(ResolvedField {
            place: found.place,
            holds: found.holds,
            is_modelled: found.shape.is_some(),
            is_zoned,
            vague: found.is_vague.then(|| found.choices.to_vec()),
            doubtful: found.doubtful.cloned().unwrap_or_default(),
            is_hidden: found.is_hidden,
            is_unsampled: found.is_unsampled,
            reread: found.reread.filter(|_| found.is_vague || found.is_unsampled),
            tests: Vec::new(),
            is_negated: false,
            is_ordered: false,
            ordered_zone: OnceLock::new(),
        })
    }
}

impl ResolvedField {
    /// Returns whether the query needs more than to know if it is null, an array or an object.
    pub(super) fn is_compared(&self) -> bool {
        let compares =
            |test: &Test| !matches!(test, Test::In(values) if values.iter().all(is_whole));
        self.is_ordered || self.tests.iter().any(compares)
    }

    /// Returns its values in a document, as a query sees them.
    pub(super) fn values(
        &self,
        name: &str,
        id: &str,
        body: &Body,
    ) -> Result<Vec<Element>, InvalidRequest> {
        let (place, path) = (&self.place, &self.place.path);
        let reread = self.reread_if_in_doubt(body)?;
        let body = reread.as_ref().unwrap_or(body);
        body.reach(place, Arrays::Entered, |Reached { values, lacks, .. }| match lacks {
            Some(Missing::Id) => Ok(vec![self.form(id, &id.into())?]),
            Some(_) => Err(InvalidRequest::new(format!(
                "document {id} lacks `{path}`, whose default is not a fixed value that its model shows; store the field first, with a bulk change of all documents"
            ))),
            None if name.starts_with(EXACT_PREFIX) => {
                Ok(values.into_iter().map(exact_element).collect())
            }
            None => values.into_iter().map(|value| self.form(id, value)).collect(),
        })?
    }

    /// Returns the document as its type reads it, if the type may fill in or change this field.
    fn reread_if_in_doubt(&self, body: &Body) -> Result<Option<Body>, InvalidRequest> {
        let (Some(reread), place) = (self.reread, &self.place) else { return Ok(None) };
        let may_change = |value: &&Value| {
            let is_own =
                |own: &Vec<Value>| own.contains(value) && !self.doubtful.listed.contains(value);
            value.is_string() && place.kind.is_none() && !self.vague.as_ref().is_none_or(is_own)
        };
        // A field that is read alone is null if it is missing.
        let count = |found: &Reached<'_>| found.values.iter().filter(|it| !it.is_null()).count();
        let stored_count = body.reach(place, Arrays::Entered, |found| {
            let may_lack = count(&found) == 0 || found.passes_array || place.path.is_each();
            let may_fill = (may_lack || found.is_filled) && (self.is_hidden || self.is_unsampled);
            (may_fill || found.values.iter().any(may_change)).then(|| count(&found))
        })?;
        let Some(stored_count) = stored_count else { return Ok(None) };
        // The type may read a field that it does not write.
        let keeps_values =
            |read: &Value| count(&place.reach(0, read, Arrays::Entered)) >= stored_count;
        Ok(reread(body.value()?).filter(keeps_values).map(Body::of))
    }

    /// Returns whether a test has an operand that no text equals.
    pub(super) fn has_number_operand(&self) -> bool {
        let is_number =
            |it: &&Element| !is_whole(it) && !matches!(it, Element::String(_) | Element::Bool(_));
        self.tests.iter().flat_map(operands).any(|it| is_number(&it))
    }

    /// Returns whether a field of unknown type is tested for a range of numbers.
    pub(super) fn has_number_range(&self) -> bool {
        let ranges = self.tests.iter().filter(|test| matches!(test, Test::Within(_)));
        self.holds == ValueType::Any
            && ranges.flat_map(operands).any(|bound| matches!(bound, Element::Tuple(_)))
    }

    /// Refuses a text that the model may read as something that compares differently.
    pub(super) fn refuse_if_vague(&self, id: &str, text: &str) -> Result<(), InvalidRequest> {
        let Some(choices) = self.vague.as_ref().filter(|_| self.is_compared()) else {
            return Ok(());
        };
        let is_of = |kind: FieldKind| kind.form(&text.into()).is_some();
        let is_sorted =
            self.is_ordered || self.tests.iter().any(|it| matches!(it, Test::Within(_)));
        let problem = if !choices.is_empty() && !choices.iter().any(|it| it == text) {
            "which is not the name of a variant; rewrite that document"
        } else if self.holds == ValueType::Any
            && (is_sorted || self.has_number_operand())
            && (is_of(FieldKind::Decimal) || is_of(FieldKind::Datetime) && text.contains(':'))
        {
            "and the type does not show whether that is text; declare the field's kind with \
             set_kinds, or compare it as text through an untyped handle"
        } else {
            return Ok(());
        };
        let path = &self.place.path;
        Err(InvalidRequest::new(format!(
            "cannot compare `{path}`: document {id} has {text:.60?} there, {problem}"
        )))
    }

    /// Refuses a number and a text that spells it. They differ, so `zip != 10001` would select the
    /// document with `"10001"`, and `price > 10` would miss the one with `"100.00"`.
    pub(super) fn check_spelt(&self, id: &str, values: &[Element]) -> Result<(), InvalidRequest> {
        if !(self.is_negated || self.has_number_range()) || self.holds != ValueType::Any {
            return Ok(());
        }
        let listed = self.tests.iter().flat_map(operands);
        // A range leaves out every such text, whichever number it spells.
        let has_range = self.tests.iter().any(|test| matches!(test, Test::Within(_)));
        let spells = |text: &Element, number: &Element| {
            matches!((text, number), (Element::String(_), Element::Tuple(_)))
                && operand::converted(ValueType::Number, text, true)
                    .is_some_and(|spelt| has_range || spelt == *number)
        };
        let unlisted = values.iter().filter(|value| !listed.clone().any(|it| it == *value));
        let mut pairs = unlisted.flat_map(|value| repeat(value).zip(listed.clone()));
        let Some((value, given)) =
            pairs.find(|(one, other)| spells(one, other) || self.is_negated && spells(other, one))
        else {
            return Ok(());
        };
        let (path, value) = (&self.place.path, operand::shown(value));
        Err(InvalidRequest::new(format!(
            "cannot compare `{path}` with {:.60}: document {id} has {value:.60} there; write the \
             value like that, or declare the field a decimal",
            operand::shown(given)
        )))
    }

    /// Refuses an order of times with and without a zone.
    pub(super) fn check_ordered_zone(
        &self,
        id: &str,
        form: &Element,
    ) -> Result<(), InvalidRequest> {
        let Some(is_zoned) = zone_of(&self.place, form) else { return Ok(()) };
        (*self.ordered_zone.get_or_init(|| is_zoned) == is_zoned).ok_or_else(|| {
            InvalidRequest::new(format!(
                "cannot order by `{}`: document {id} has a time {} a zone there, unlike others; \
                 rewrite the documents so that all or none have a zone",
                self.place.path,
                if is_zoned { "with" } else { "without" },
            ))
        })
    }

    fn form(&self, id: &str, value: &Value) -> Result<Element, InvalidRequest> {
        let (form, path) = (self.place.form(value), &self.place.path);
        if let Some(is_zoned) = zone_of(&self.place, &form).filter(|it| Some(!it) == self.is_zoned)
        {
            return Err(zone_mismatch(&self.place, is_zoned, &format!(" in document {id}")));
        }
        let text = value.as_str().filter(|text| !self.place.variant_aliases.contains_key(*text));
        text.map_or(Ok(()), |text| self.refuse_if_vague(id, text))?;
        let fits = match (self.holds, &form) {
            (_, Element::Null) | (ValueType::Any | ValueType::Opaque | ValueType::Object, _) => {
                true
            }
            (ValueType::Kind(_), form) => !matches!(form, Element::Bytes(_)),
            (ValueType::Text, _) => value.is_string(),
            (ValueType::Number, _) => value.is_number(),
            (ValueType::Bool, _) => value.is_boolean(),
        };
        if fits || !self.is_modelled || !self.is_compared() {
            return Ok(form);
        }
        // Such a model reads "7" as 7.
        let read = value.is_string().then(|| operand::converted(self.holds, &element(value), true));
        read.flatten().ok_or_else(|| {
            InvalidRequest::new(format!(
                "cannot compare `{path}`, which holds {}: document {id} has {:.60} there; rewrite that document",
                self.holds,
                value.to_string(),
            ))
        })
    }
}

/// Returns whether a form is that of a time with a zone, or without one.
fn zone_of(place: &Place, form: &Element) -> Option<bool> {
    match (place.kind?, form) {
        (FieldKind::Datetime | FieldKind::Time, Element::String(text)) => {
            Some(!text.starts_with(LOCAL))
        }
        _ => None,
    }
}

fn zone_mismatch(place: &Place, is_zoned: bool, location: &str) -> InvalidRequest {
    let (own, other) = if is_zoned { ("with", "without") } else { ("without", "with") };
    InvalidRequest::new(format!(
        "cannot compare `{}`, a time {own} a zone{location}, with a time {other} one; {}",
        place.path,
        if is_zoned {
            "give that a zone, as in \"2030-01-01T00:00:00Z\""
        } else {
            "leave out the zone"
        },
    ))
}

fn mismatch(path: &str, holds: ValueType, choices: &[Value], value: &Element) -> InvalidRequest {
    let holds = match choices {
        [] => holds.to_string(),
        choices => format!("one of {:.200}", Value::from(choices).to_string()),
    };
    InvalidRequest::new(format!(
        "cannot compare `{path}` with {:.60}: it holds {holds}",
        operand::shown(value)
    ))
}
