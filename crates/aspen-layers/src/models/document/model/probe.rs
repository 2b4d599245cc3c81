//! A deserializer that follows one path into a Rust type, and stops there.

use std::any::type_name;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde_json::{Error, Value};

type Names = &'static [&'static str];

/// What a type asks its deserializer for.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Request {
    #[default]
    Any,
    Bool,
    Number,
    Float32,
    Text,
    List,
    Tuple(usize),
    Map,
    Struct(Names),
    Enum(Names),
}

/// What happened at the end of the path.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) request: Request,
    /// The types there, from the outermost wrapper inwards.
    pub(super) types: Vec<&'static str>,
    pub(super) is_optional: bool,
    /// Whether the type has accepted the probe's value.
    pub(super) verdict: Option<Result<(), String>>,
}

pub(super) struct Probe<'de, 'a> {
    /// The names of fields and variants, the keys of maps, and null for an item of a list.
    pub(super) path: &'de [Value],
    /// What to offer the type at the end.
    pub(super) value: Option<&'de Value>,
    pub(super) seen: &'a mut Seen,
}

fn stop<T>() -> Result<T, Error> {
    Err(Error::custom("the probe has ended"))
}

impl<'de> Probe<'de, '_> {
    pub(super) fn enter<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<S::Value, Error> {
        self.note::<S::Value>();
        match self.value.filter(|_| self.path.is_empty()) {
            Some(value) => self.judge(seed.deserialize(value)),
            None => seed.deserialize(self),
        }
    }

    fn judge<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        self.seen.verdict = Some(result.map(drop).map_err(|error| error.to_string()));
        stop()
    }

    fn note<T>(&mut self) {
        self.seen.types.extend(self.path.is_empty().then(type_name::<T>));
    }

    fn ask<V: Visitor<'de>>(mut self, request: Request, visitor: V) -> Result<V::Value, Error> {
        self.note::<V::Value>();
        match (self.path, request) {
            ([], _) => {
                self.seen.request = request;
                stop()
            }
            (_, Request::List) => visitor.visit_seq(self),
            (_, Request::Map | Request::Struct(_)) => visitor.visit_map(self),
            (_, Request::Enum(_)) => visitor.visit_enum(self),
            _ => stop(),
        }
    }

    /// Returns the probe for the value behind the path's next step.
    fn inner(&mut self) -> Probe<'de, '_> {
        Probe { path: self.path.get(1..).unwrap_or_default(), value: self.value, seen: self.seen }
    }

    fn key<S: DeserializeSeed<'de>>(&self, seed: S) -> Result<S::Value, Error> {
        self.path.first().map_or_else(stop, |key| seed.deserialize(key))
    }
}

macro_rules! requests {
    ($($request:ident: $($method:ident)*;)*) => {
        $($(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.ask(Request::$request, visitor)
        })*)*
    };
}

impl<'de> Deserializer<'de> for Probe<'de, '_> {
    type Error = Error;

    requests! {
        Any: deserialize_any;
        Bool: deserialize_bool;
        Number: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
            deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
            deserialize_f64;
        Float32: deserialize_f32;
        Text: deserialize_char deserialize_str deserialize_string;
        List: deserialize_seq;
        Map: deserialize_map;
    }

    serde::forward_to_deserialize_any! {
        bytes byte_buf unit unit_struct tuple_struct identifier ignored_any
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.seen.is_optional |= self.path.is_empty();
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.ask(Request::Tuple(len), visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.ask(Request::Struct(fields), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.ask(Request::Enum(variants), visitor)
    }
}

impl<'de> SeqAccess<'de> for Probe<'de, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.inner().enter(seed).and_then(|_| stop())
    }
}

impl<'de> MapAccess<'de> for Probe<'de, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.key(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.inner().enter(seed).and_then(|_| stop())
    }
}

impl<'de> EnumAccess<'de> for Probe<'de, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((self.key(seed)?, self))
    }
}

impl<'de> VariantAccess<'de> for Probe<'de, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        stop()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(mut self, seed: S) -> Result<S::Value, Error> {
        self.inner().enter(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, _: V) -> Result<V::Value, Error> {
        stop()
    }

    fn struct_variant<V: Visitor<'de>>(
        mut self,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let inner = self.inner();
        match inner.value.filter(|_| inner.path.is_empty()) {
            Some(value) => inner.judge(value.deserialize_struct("", fields, visitor)),
            None => inner.ask(Request::Struct(fields), visitor),
        }
    }
}
