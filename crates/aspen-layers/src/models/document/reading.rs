//! The reading of an index's fields, and the tuples that it has for a document.
//!
//! Invariant: no index takes a document that has an array on a path without `[*]`. An entry can
//! therefore differ from what a query sees only as `view` describes.

use std::collections::BTreeMap;
use std::fmt;

use aspen_core::InvalidRequest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::codec::{Body, DocumentCodec};
use super::field::{FieldPath, ID_PATH, PathSegment};
use super::filter::index_filter;
use super::place::{Arrays, KnownPlace, Place, Vocabulary};
use super::resolved::ResolvedFields;
use super::{DocumentError, DocumentIndex};
use crate::index::{ENTRIES_OF_RECORD_MAX, IndexError, SUCCESSOR_SUFFIX, TupleSource};
use crate::models::declared::{Fallback, Missing};
use crate::query::Predicate;
use crate::tuple::{Element, Tuple};

/// Where an index differs from a plain reading of its paths. It is stored with the definition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reading {
    /// By the paths of the definition.
    places: BTreeMap<String, Place>,
    /// Whether several of its fields are in the elements of one array.
    is_paired: bool,
}

impl Reading {
    /// Returns the reading that an index should have. It keeps the defaults of the `earlier` one.
    pub(super) fn of(
        index: &DocumentIndex,
        words: Vocabulary<'_>,
        earlier: &Self,
    ) -> Result<Self, DocumentError> {
        let untyped = Vocabulary { model: None, ..words };
        let only = index.only.as_deref().map(index_filter).transpose()?.unwrap_or_default();
        let mut filtered = Vec::new();
        only.paths(&mut filtered);
        let (mut places, mut arrays, mut is_paired) = (BTreeMap::new(), Vec::new(), false);
        let columns = index.fields.iter().map(|path| (path.as_str(), true));
        for (path, is_column) in columns.chain(filtered.into_iter().map(|path| (path, false))) {
            let Some(path) = (path != ID_PATH).then(|| FieldPath::new(path)).transpose()? else {
                continue;
            };
            let mut place = untyped.locate(&path)?.place;
            // Elsewhere, a query finds the documents that lack the field among the nulls.
            if index.unique || !is_column || place.path.is_each() {
                let modelled = words.locate(&path).ok().filter(|it| it.place.path == place.path);
                let wanted = modelled.as_ref().map(|it| it.place.fixed_fallbacks(&|_| true));
                let kept = earlier.places.get(&path.to_string()).filter(|it| it.path == place.path);
                // A later version of an enum may use an alias for a variant of its own.
                let of_enum = modelled.as_ref().filter(|it| !it.choices.is_empty());
                let aliased = of_enum.map(|it| &it.place).or(kept);
                place.variant_aliases =
                    aliased.map(|it| it.variant_aliases.clone()).unwrap_or_default();
                let kept = kept.map(|it| it.fallbacks.clone()).unwrap_or_default();
                place.fallbacks = combined(index, &path, kept, wanted.unwrap_or_default())?;
            }
            let segments = &place.path.segments;
            if let Some(end) =
                segments.iter().position(|it| *it == PathSegment::Each).filter(|_| is_column)
            {
                is_paired |= arrays.contains(&segments[..end].to_vec());
                arrays.push(segments[..end].to_vec());
            }
            if place != Place::plain(path.clone()) {
                places.insert(path.to_string(), place);
            }
        }
        ResolvedFields::default().filter(only, &|path| untyped.locate(path))?;
        Ok(Self { places, is_paired })
    }

    fn locate(&self, path: &FieldPath) -> KnownPlace<'static> {
        let place = self
            .places
            .get(&path.to_string())
            .cloned()
            .unwrap_or_else(|| Place::plain(path.clone()));
        KnownPlace::bare(place, path.clone())
    }
}

/// Adds a model's fallbacks to those of an index.
fn combined(
    index: &DocumentIndex,
    path: &FieldPath,
    kept: Vec<(usize, Fallback)>,
    wanted: Vec<(usize, Fallback)>,
) -> Result<Vec<(usize, Fallback)>, InvalidRequest> {
    let mut all = BTreeMap::from_iter(kept);
    for (at, Fallback { aliases, missing }) in wanted {
        let fallback = all.entry(at).or_default();
        fallback.add_aliases(&aliases);
        match (&fallback.missing, missing) {
            (Missing::Value(kept), Missing::Value(wanted)) if *kept != wanted => {
                return Err(InvalidRequest::new(format!(
                    "index {:?} takes {kept} for the default of `{path}`, and this type takes {wanted}; drop the index, so that it is built again",
                    index.name
                )));
            }
            (_, Missing::Null) => {}
            (_, missing) => fallback.missing = missing,
        }
    }
    Ok(all.into_iter().collect())
}

/// An index with its reading applied.
pub(super) struct DocumentTuples {
    name: String,
    /// `None` stands for the id.
    pub(super) columns: Vec<Option<Place>>,
    pub(super) only: Predicate,
    pub(super) filtered: ResolvedFields,
    is_paired: bool,
    /// Whether it goes on taking arrays, because it has some from Aspen 0.1 and no query uses it.
    takes_arrays: bool,
}

impl DocumentTuples {
    pub(super) fn new(
        index: &DocumentIndex,
        reading: &Reading,
        is_spoiled: bool,
    ) -> Result<Self, DocumentError> {
        let column = |path: &String| {
            (path != ID_PATH).then(|| Ok(reading.locate(&FieldPath::new(path)?).place)).transpose()
        };
        let columns = index.fields.iter().map(column).collect::<Result<_, DocumentError>>()?;
        let only = index.only.as_deref().map(index_filter).transpose()?.unwrap_or_default();
        let mut filtered = ResolvedFields::default();
        let only = filtered.filter(only, &|path| Ok(reading.locate(path)))?;
        let name = index.name.trim_end_matches(SUCCESSOR_SUFFIX).to_owned();
        let (is_paired, takes_arrays) = (reading.is_paired, is_spoiled && !index.unique);
        Ok(Self { name, columns, only, filtered, is_paired, takes_arrays })
    }

    /// Returns whether a document has an array that the index would not look into.
    pub(super) fn overlooks_array(&self, id: &str, body: &Body) -> bool {
        matches!(self.computed(id, body, true), Err(IndexError::Invalid(_)))
    }

    fn computed(
        &self,
        id: &str,
        body: &Body,
        refuses_arrays: bool,
    ) -> Result<Vec<Tuple>, IndexError> {
        let values = |place: Option<&Place>,
                      is_compared: bool|
         -> Result<Vec<Element>, IndexError> {
            let Some(place) = place else { return Ok(vec![id.into()]) };
            body.reach(place, Arrays::Skipped, |reached| {
                if refuses_arrays && (reached.passes_array || reached.ends_at_array && is_compared)
                {
                    return Err(self.refusal(id, place).into());
                }
                Ok(reached.values.into_iter().map(|value| place.form(value)).collect())
            })?
        };
        let mut of_filter = |name: &str| {
            let field = self.filtered.0.get(name);
            values(field.map(|it| &it.place), field.is_some_and(|it| it.is_compared()))
        };
        if !self.only.holds(&mut of_filter)? {
            return Ok(Vec::new());
        }
        let mut tuples = vec![Tuple::new()];
        for place in &self.columns {
            let mut values = values(place.as_ref(), true)?;
            if values.is_empty() && !place.as_ref().is_some_and(|place| place.path.is_each()) {
                values.push(Element::Null);
            }
            if !self.is_paired {
                tuples =
                    product(&tuples, &values, |tuple, value| tuple.clone().with(value.clone()));
            }
        }
        Ok(if self.is_paired { self.paired(id, body.value()?) } else { tuples })
    }

    fn refusal(&self, id: &str, place: &Place) -> InvalidRequest {
        InvalidRequest::new(format!(
            "document {id} has an array on the path `{}` of index {:?}; define the index with `[*]` after the array's name, or declare that field a list",
            place.path, self.name
        ))
    }

    /// Returns one tuple for each element. A field that an element lacks is null.
    fn paired(&self, id: &str, document: &Value) -> Vec<Tuple> {
        let places: Vec<_> = self.columns.iter().flatten().collect();
        let tuple = |row: Row<'_>| {
            let value = |place: &Place| {
                row.iter().find(|(own, _)| *own == place).map(|(_, it)| place.form(it))
            };
            self.columns
                .iter()
                .map(|it| it.as_ref().map_or(id.into(), |it| value(it).into()))
                .collect()
        };
        // A query of the other columns alone must find the documents without elements too.
        let is_all_each =
            self.columns.iter().all(|it| it.as_ref().is_some_and(|it| it.path.is_each()));
        let rows = rows(&places, 0, document).into_iter();
        rows.filter(|row| !row.is_empty() || !is_all_each).map(tuple).collect()
    }
}

/// One value for some of the places.
type Row<'a> = Vec<(&'a Place, &'a Value)>;

/// Returns at least one row for places whose first `at` segments are the same and lead to `value`.
fn rows<'a>(places: &[&'a Place], at: usize, value: &'a Value) -> Vec<Row<'a>> {
    let Some(first) = places.first() else { return vec![Vec::new()] };
    let segment = first.path.segments.get(at);
    let (same, others): (Vec<&Place>, Vec<_>) =
        places.iter().partition(|it| it.path.segments.get(at) == segment);
    let inner = match (segment, value) {
        (Some(PathSegment::Each), Value::Array(items)) => &items[..],
        (Some(PathSegment::Name(name)), Value::Object(fields)) => {
            let found = same.iter().find_map(|place| place.member(at, name, fields).ok().flatten());
            found.map_or(&[][..], std::slice::from_ref)
        }
        _ => &[],
    };
    let own = inner.iter().flat_map(|inner| rows(&same, at + 1, inner));
    let mut own: Vec<Row<'_>> = own.take(ENTRIES_OF_RECORD_MAX + 1).collect();
    if own.is_empty() {
        own.push(same.iter().filter(|_| segment.is_none()).map(|place| (*place, value)).collect());
    }
    product(&own, &rows(&others, at, value), |one, other| [&one[..], other].concat())
}

/// Combines all pairs, up to one more than an index takes.
fn product<A, B, T>(first: &[A], second: &[B], combine: impl Fn(&A, &B) -> T) -> Vec<T> {
    let pairs = first.iter().flat_map(|one| second.iter().map(move |other| (one, other)));
    pairs.take(ENTRIES_OF_RECORD_MAX + 1).map(|(one, other)| combine(one, other)).collect()
}

impl TupleSource<DocumentCodec> for DocumentTuples {
    fn tuples(
        &self,
        (id,): &(String,),
        body: &Body,
        is_new: bool,
    ) -> Result<Vec<Tuple>, IndexError> {
        self.computed(id, body, is_new && !self.takes_arrays)
    }

    fn is_paired(&self) -> bool {
        self.is_paired
    }
}

/// Shows what the names of the columns do not, for the definition in the catalog.
impl fmt::Display for DocumentTuples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let filtered = self.filtered.0.values().map(|field| &field.place);
        for place in self.columns.iter().flatten().chain(filtered) {
            if !place.fallbacks.is_empty() {
                let fallbacks = serde_json::to_string(&place.fallbacks).map_err(|_| fmt::Error)?;
                write!(f, " reading {} with {fallbacks}", place.path)?;
            }
            for (alias, variant) in &place.variant_aliases {
                write!(f, " reading {alias:?} in {} as {variant}", place.path)?;
            }
        }
        f.write_str(if self.is_paired { " per element" } else { "" })
    }
}
