//! Index entries: their keys and values, computed from records and decoded.

use std::collections::BTreeMap;

use aspen_core::{Key, Value};

use super::keys::unpacker_after;
use super::{Codec, IndexDefinition, IndexError};
use crate::subspace::Subspace;
use crate::tuple::{
    self, Element, PackError, PackTuple, Packer, Tuple, UnpackElement, UnpackTuple, Unpacker,
};

/// The maximum number of entries per record in one index. One write may change all of them.
pub(crate) const ENTRIES_OF_RECORD_MAX: usize = 1_000;

/// A decoded index entry.
pub(crate) struct IndexEntry<K> {
    /// The values of the columns.
    pub(crate) columns: Vec<Element>,
    /// The record's key.
    pub(crate) key: K,
    /// The covered fields.
    pub(crate) covered: Vec<Element>,
}

impl<K: UnpackTuple> IndexEntry<K> {
    /// Decodes an entry of an index with this number of columns.
    pub(crate) fn decode(
        entries: &Subspace,
        columns: usize,
        key: &Key,
        value: &Value,
    ) -> Result<Self, IndexError> {
        let damaged = |error| IndexError::corrupt(key, error);
        let mut unpacker = unpacker_after(key, entries);
        let columns = (0..columns).map(|_| Element::unpack_element(&mut unpacker));
        let columns = columns.collect::<Result<Vec<_>, _>>().map_err(damaged)?;
        let mut of_value = Unpacker::new(value.as_bytes(), 0);
        // A unique entry holds the record's key in its value.
        let in_value = unpacker.offset() == key.as_bytes().len();
        let key = match in_value {
            true => of_value.nested(K::unpack_elements),
            false => K::unpack_elements(&mut unpacker).and_then(|key| {
                unpacker.finish()?;
                Ok(key)
            }),
        };
        let key = key.map_err(damaged)?;
        let covered = Tuple::unpack_elements(&mut of_value).map_err(damaged)?;
        Ok(Self { columns, key, covered: covered.into_elements() })
    }
}

/// The values that a record has at a path, extracted columns included.
pub(crate) fn field_values<C: Codec>(
    codec: &C,
    indexes: &[IndexDefinition<C>],
    key: &C::Key,
    record: &C::Record,
    path: &str,
) -> Result<Vec<Element>, IndexError> {
    for index in indexes {
        let Some(extractor) = &index.extractor else { continue };
        if let Some(at) = index.columns.iter().position(|column| column.path == path) {
            let tuples = extractor(key, record).into_iter();
            return Ok(tuples.filter_map(|it| it.elements().get(at).cloned()).collect());
        }
    }
    Ok(codec.field(key, record, path)?)
}

impl<C: Codec> IndexDefinition<C> {
    /// The keys and values of a record's entries.
    pub(crate) fn entries_of(
        &self,
        codec: &C,
        entries: &Subspace,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<BTreeMap<Key, Value>, IndexError> {
        self.entries_with(codec, entries, key, record, false)
    }

    /// Like [`IndexDefinition::entries_of`], for a record that is new to the index or not.
    pub(crate) fn entries_with(
        &self,
        codec: &C,
        entries: &Subspace,
        key: &C::Key,
        record: &C::Record,
        is_new: bool,
    ) -> Result<BTreeMap<Key, Value>, IndexError> {
        let tuples = self.tuples(codec, key, record, is_new)?;
        let mut covered = Tuple::new();
        for path in self.covering.iter().filter(|_| !tuples.is_empty()) {
            covered.push(self.one_value(codec, key, record, path)?);
        }
        tuples.into_iter().map(|tuple| self.entry(entries, key, &tuple, &covered)).collect()
    }

    /// The tuples of a record, possibly with duplicates.
    fn tuples(
        &self,
        codec: &C,
        key: &C::Key,
        record: &C::Record,
        is_new: bool,
    ) -> Result<Vec<Tuple>, IndexError> {
        let all = std::slice::from_ref(self);
        let tuples = match (&self.source, &self.extractor) {
            (Some(source), _) => source.tuples(key, record, is_new)?,
            _ if !self.only.holds(&mut |path| field_values(codec, all, key, record, path))? => {
                Vec::new()
            }
            (_, Some(extractor)) => extractor(key, record),
            (_, None) => self.combinations(codec, key, record)?,
        };
        let columns = self.columns.len();
        if let Some(tuple) = tuples.iter().find(|tuple| tuple.elements().len() != columns) {
            let found = tuple.elements().len();
            return Err(IndexError::Columns { index: self.name.clone(), columns, found });
        }
        match tuples.len() > ENTRIES_OF_RECORD_MAX {
            true => Err(self.too_many(key, tuples.len())),
            false => Ok(tuples),
        }
    }

    /// Every combination of the columns' values.
    fn combinations(
        &self,
        codec: &C,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<Vec<Tuple>, IndexError> {
        let mut tuples = vec![Tuple::new()];
        for column in &self.columns {
            let values = match column.each {
                true => codec.field(key, record, &column.path)?,
                false => vec![self.one_value(codec, key, record, &column.path)?],
            };
            if tuples.len().saturating_mul(values.len()) > ENTRIES_OF_RECORD_MAX {
                return Err(self.too_many(key, tuples.len().saturating_mul(values.len())));
            }
            let with_each =
                |tuple: Tuple| values.iter().map(move |value| tuple.clone().with(value.clone()));
            tuples = tuples.into_iter().flat_map(with_each).collect();
        }
        Ok(tuples)
    }

    /// The only value of a field; null when there is none.
    fn one_value(
        &self,
        codec: &C,
        key: &C::Key,
        record: &C::Record,
        path: &str,
    ) -> Result<Element, IndexError> {
        let mut values = codec.field(key, record, path)?;
        match values.len() {
            0 => Ok(Element::Null),
            1 => Ok(values.remove(0)),
            count => Err(IndexError::SeveralValues {
                index: self.name.clone(),
                path: path.to_owned(),
                key: display_key(key),
                count,
            }),
        }
    }

    fn entry(
        &self,
        entries: &Subspace,
        key: &C::Key,
        tuple: &Tuple,
        covered: &Tuple,
    ) -> Result<(Key, Value), IndexError> {
        // A tuple with a null is never unique: nulls are not equal to each other.
        let stands_alone = self.unique && !tuple.elements().contains(&Element::Null);
        let pack = || -> Result<(Key, Value), IndexError> {
            let (mut of_key, mut of_value) = (Packer::after(entries.prefix()), Packer::default());
            tuple.pack_elements(&mut of_key)?;
            match stands_alone {
                true => of_value.nested(|packer| key.pack_elements(packer))?,
                false => key.pack_elements(&mut of_key)?,
            }
            covered.pack_elements(&mut of_value)?;
            Ok((Key::new(of_key.finish()?)?, Value::new(of_value.finish()?)?))
        };
        pack().map_err(|error| match error {
            IndexError::Pack(PackError::Key(_)) | IndexError::Transaction(_) => {
                self.too_large(key, &error.to_string())
            }
            error => error,
        })
    }

    fn too_large(&self, key: &C::Key, detail: &str) -> IndexError {
        let (index, key) = (self.name.clone(), display_key(key));
        IndexError::EntryTooLarge { index, key, detail: detail.to_owned() }
    }

    fn too_many(&self, key: &C::Key, count: usize) -> IndexError {
        let limit = ENTRIES_OF_RECORD_MAX;
        self.too_large(key, &format!("{count} entries exceed {limit} (ENTRIES_OF_RECORD_MAX)"))
    }
}

/// A record's key as text for messages.
pub(crate) fn display_key<K: PackTuple>(key: &K) -> String {
    let tuple = tuple::pack(key).ok().and_then(|bytes| tuple::unpack::<Tuple>(&bytes).ok());
    tuple.map_or_else(|| "?".to_owned(), |tuple| tuple.to_string())
}
