//! Warns of queries that name a field which neither a Rust type nor any document has.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use serde::de::{self, DeserializeOwned, Visitor};

use super::opened::OpenedCollection;
use crate::query::{Predicate, Query};

/// A handle warns of each name once, and of at most this many.
const WARNINGS_MAX: usize = 32;

/// The stored names of a struct's top-level fields.
pub(super) struct KnownFields {
    type_name: &'static str,
    names: &'static [&'static str],
    reported: Mutex<BTreeSet<String>>,
}

impl KnownFields {
    /// Returns `None` for a type that takes any field, such as a map.
    pub(super) fn of<T: DeserializeOwned>() -> Option<Self> {
        let mut names = None;
        let _ = T::deserialize(FieldProbe(&mut names));
        Some(Self {
            type_name: std::any::type_name::<T>(),
            names: names?,
            reported: Mutex::default(),
        })
    }

    pub(super) fn warn_of_others(&self, query: &Query, opened: &OpenedCollection) {
        let mut paths: Vec<_> = query.order.iter().map(|order| order.path.as_str()).collect();
        add_paths(&query.filter, &mut paths);
        for field in paths.iter().filter_map(|path| path.split(['.', '[']).next()) {
            // The id and quoted names begin with other characters.
            let is_plain = field.starts_with(|first: char| first.is_alphabetic() || first == '_');
            if !is_plain || self.names.contains(&field) || opened.fields.has_seen(field) {
                continue;
            }
            let mut reported = self.reported.lock();
            if reported.len() < WARNINGS_MAX && reported.insert(field.to_owned()) {
                let (collection, known) = (opened.records.inner.subspace.described(), self.names);
                let type_name = self.type_name;
                tracing::warn!(collection, field, ?known, "a query names no field of {type_name}");
            }
        }
    }
}

fn add_paths<'a>(predicate: &'a Predicate, paths: &mut Vec<&'a str>) {
    match predicate {
        Predicate::Everything => {}
        Predicate::Field { path, .. } => paths.push(path),
        Predicate::And(parts) | Predicate::Or(parts) => {
            parts.iter().for_each(|part| add_paths(part, paths));
        }
        Predicate::Not(part) => add_paths(part, paths),
    }
}

/// A deserializer that only notes the fields that a struct asks for.
struct FieldProbe<'a>(&'a mut Option<&'static [&'static str]>);

impl<'de> de::Deserializer<'de> for FieldProbe<'_> {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("no data"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = Some(fields);
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
