//! The stored form of a table's keys and values; `docs/format.md` defines it.

use std::any::{TypeId, type_name};
use std::marker::PhantomData;
use std::ops::Bound;

use aspen_core::{Key, KeyRange, Value};
use aspen_layers::Namespace;
use aspen_layers::table::TableKeys;
use aspen_layers::tuple::{self, Element, PackElement, Tuple};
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

    /// Also returns the keys that must not exist: integers and floats sort apart, so a bound of one
    /// type says nothing about keys of the other.
    pub(super) fn range(
        &self,
        range: impl KeyBounds<Key: PackElement>,
    ) -> Result<(KeyRange, Vec<KeyRange>)>
    where
        K: 'static,
    {
        let (mut keys, (start, end)) = (Vec::new(), range.into_bounds());
        let mut encode = |bound| {
            let mut encode = |key| self.encode_key(key).inspect(|key| keys.push(key.clone()));
            match bound {
                Bound::Included(key) => encode(key).map(Bound::Included),
                Bound::Excluded(key) => encode(key).map(Bound::Excluded),
                Bound::Unbounded => Ok(Bound::Unbounded),
            }
        };
        let range = narrow(self.all(), encode(start)?, encode(end)?);
        keys.retain(|_| TypeId::of::<K>() == TypeId::of::<Element>());
        let others =
            keys.iter().zip(keys.iter().rev()).map(|(key, other)| self.other_numbers(key, other));
        Ok((range, others.flatten().collect()))
    }

    /// Returns the floats beside a bound's integer, or the reverse. In a tuple, that is the first
    /// element in which the bounds differ, or else the last.
    fn other_numbers(&self, bound: &[u8], other: &[u8]) -> Option<KeyRange> {
        let unpack = |key| tuple::unpack::<(Element,)>(self.strip(key)).ok().map(|(it,)| it);
        let (prefix, element) = match unpack(bound)? {
            Element::Tuple(tuple) => {
                let (mut elements, other) = (tuple.into_elements(), unpack(other)?);
                let other = if let Element::Tuple(other) = &other { other.elements() } else { &[] };
                elements
                    .truncate(elements.iter().zip(other).take_while(|(a, b)| a == b).count() + 1);
                let last = elements.pop()?;
                (self.leading(Tuple::from_iter(elements)).ok()?.start, last)
            }
            element => (self.prefix.clone(), element),
        };
        // The type codes of floats, and of integers.
        let [first, end] = match element {
            Element::Integer(_) => [0x20, 0x22],
            Element::Float(_) | Element::Double(_) => [0x0b, 0x1e],
            _ => return None,
        };
        Some(KeyRange::half_open([&prefix[..], &[first]].concat(), [&prefix[..], &[end]].concat()))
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
        if !matches!(element, Ok((Element::String(_) | Element::Bytes(_),))) {
            return Err(self.error(format_args!("`starts_with` needs a string or bytes")));
        }
        // Removes the terminator.
        start.pop();
        Ok(KeyRange::prefix(start))
    }

    fn strip<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key.strip_prefix(&self.prefix[..]).unwrap_or(key)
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
        match tuple::unpack::<(Element,)>(self.strip(key)) {
            Ok((element,)) => element.to_string(),
            Err(_) => key.escape_ascii().to_string(),
        }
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
