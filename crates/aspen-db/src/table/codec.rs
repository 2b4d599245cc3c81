//! The stored form of a table's keys and values; `docs/format.md` defines it.

use std::any::type_name;
use std::marker::PhantomData;
use std::ops::Bound;

use aspen_core::{Key, KeyRange, Value};
use aspen_layers::Namespace;
use aspen_layers::table::TableKeys;
use aspen_layers::tuple::{self, PackElement};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bounds::narrow;
use crate::scan::Decoder;
use crate::{Error, KeyBounds, Result, TableKey};

pub(crate) struct TableCodec<K, V> {
    pub(super) name: String,
    /// It has no zero byte, which would put the whole table in one shard.
    prefix: Bytes,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> TableCodec<K, V> {
    pub(super) fn new(namespace: &Namespace, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            prefix: TableKeys::new(namespace, name).subspace().prefix().clone(),
            types: PhantomData,
        }
    }

    pub(super) fn encode_key(&self, key: impl PackElement) -> Result<Vec<u8>> {
        Ok([&self.prefix[..], &tuple::pack(&(key,))?].concat())
    }

    pub(super) fn encode_keys(
        &self,
        keys: impl IntoIterator<Item: PackElement>,
    ) -> Result<Vec<Key>> {
        keys.into_iter().map(|key| crate::keys::to_key(self.encode_key(key)?)).collect()
    }

    pub(super) fn all(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    pub(super) fn range(&self, range: impl KeyBounds<Key: PackElement>) -> Result<KeyRange> {
        let encode = |bound| match bound {
            Bound::Included(key) => self.encode_key(key).map(Bound::Included),
            Bound::Excluded(key) => self.encode_key(key).map(Bound::Excluded),
            Bound::Unbounded => Ok(Bound::Unbounded),
        };
        let (start, end) = range.into_bounds();
        Ok(narrow(self.all(), encode(start)?, encode(end)?))
    }

    /// Returns the range of the tuple keys that have these leading elements.
    pub(super) fn leading(&self, elements: impl PackElement) -> Result<KeyRange> {
        let mut start = self.encode_key(elements)?;
        // Leaves the tuple open. After a string, 0xff would continue that string.
        start.pop();
        let end = [&start[..], &[0xff]].concat();
        Ok(KeyRange::half_open(start, end))
    }

    /// Returns the range of the string or byte keys that start with a prefix.
    pub(super) fn starts_with(&self, prefix: impl PackElement) -> Result<KeyRange> {
        let mut start = self.encode_key(prefix)?;
        let element = tuple::unpack(&start[self.prefix.len()..]);
        if !matches!(element, Ok((tuple::Element::String(_) | tuple::Element::Bytes(_),))) {
            return Err(self.error(format_args!("`starts_with` needs a string or bytes")));
        }
        // Removes the terminator.
        start.pop();
        Ok(KeyRange::prefix(start))
    }

    fn error(&self, problem: std::fmt::Arguments<'_>) -> Error {
        Error::invalid(format!("table {:?}: {problem}", self.name))
    }
}

impl<K, V: DeserializeOwned> TableCodec<K, V> {
    pub(super) fn encode_value(&self, value: &(impl Serialize + ?Sized)) -> Result<Vec<u8>> {
        let failed = |error| self.error(format_args!("cannot store the value as JSON: {error}"));
        crate::json::encode::<V>(value).map_err(failed)
    }

    pub(super) fn decode_value(&self, key: &[u8], json: &[u8]) -> Result<V> {
        serde_json::from_slice(json).map_err(|error| {
            let (key, wanted) = (self.describe(key), type_name::<V>());
            self.error(format_args!("cannot read the value of key {key} as {wanted}: {error}"))
        })
    }

    fn describe(&self, key: &[u8]) -> String {
        match tuple::unpack::<(tuple::Element,)>(self.strip(key)) {
            Ok((element,)) => element.to_string(),
            Err(_) => key.escape_ascii().to_string(),
        }
    }

    fn strip<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key.strip_prefix(&self.prefix[..]).unwrap_or(key)
    }
}

impl<K: TableKey, V: DeserializeOwned> Decoder<K, V> for TableCodec<K, V> {
    fn key(&self, key: &Key) -> Result<K> {
        let (key,) = tuple::unpack(self.strip(key.as_bytes())).map_err(|error| {
            let (key, wanted) = (self.describe(key.as_bytes()), type_name::<K>());
            self.error(format_args!("cannot read key {key} as {wanted}: {error}"))
        })?;
        Ok(key)
    }

    fn value(&self, key: &Key, value: Value) -> Result<V> {
        self.decode_value(key.as_bytes(), value.as_bytes())
    }
}
