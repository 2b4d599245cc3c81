//! The encoding and the fields of a collection's records.

use std::fmt;

use bytes::Bytes;

use crate::tuple::{Element, PackTuple, UnpackTuple};

/// Defines the records of a collection: their keys, their bytes, and the fields that indexes and
/// queries name.
///
/// ```
/// use aspen_layers::index::{Codec, CodecError, NoSuchField};
/// use aspen_layers::tuple::{self, Element};
/// use bytes::Bytes;
///
/// struct City {
///     name: String,
///     people: u64,
/// }
///
/// struct Cities;
///
/// impl Codec for Cities {
///     type Key = (u32,);
///     type Record = City;
///
///     fn encode(&self, city: &City) -> Result<Bytes, CodecError> {
///         tuple::pack(&(&city.name, city.people)).map(Bytes::from).map_err(CodecError::new)
///     }
///
///     fn decode(&self, bytes: Bytes) -> Result<City, CodecError> {
///         let (name, people) = tuple::unpack(&bytes).map_err(CodecError::new)?;
///         Ok(City { name, people })
///     }
///
///     fn field(
///         &self,
///         key: &(u32,),
///         city: &City,
///         path: &str,
///     ) -> Result<Vec<Element>, NoSuchField> {
///         match path {
///             "id" => Ok(vec![key.0.into()]),
///             "name" => Ok(vec![city.name.as_str().into()]),
///             "people" => Ok(vec![city.people.into()]),
///             _ => Err(NoSuchField::new(path)),
///         }
///     }
///
///     fn key_fields(&self) -> &[&str] {
///         &["id"]
///     }
/// }
/// ```
pub trait Codec: Send + Sync + 'static {
    /// The key of a record: a tuple of at least one element.
    type Key: PackTuple + UnpackTuple + Clone + fmt::Debug + Send + Sync + 'static;
    /// A record.
    type Record: Send + Sync + 'static;

    /// Encodes a record as bytes.
    ///
    /// # Errors
    /// When the record cannot be encoded.
    fn encode(&self, record: &Self::Record) -> Result<Bytes, CodecError>;

    /// Decodes the output of [`Codec::encode`].
    ///
    /// # Errors
    /// When the bytes are not a record.
    fn decode(&self, bytes: Bytes) -> Result<Self::Record, CodecError>;

    /// Returns a record's values at a path: one for a plain field, any number for a multi-valued
    /// path such as the elements of a list, and none for a missing field. The same record must
    /// always give the same values.
    ///
    /// # Errors
    /// If records never have such a field. This is usually a typo in a query, which would otherwise
    /// match nothing.
    fn field(
        &self,
        key: &Self::Key,
        record: &Self::Record,
        path: &str,
    ) -> Result<Vec<Element>, NoSuchField>;

    /// Returns the path of a field for each element of the key, in order. Queries that filter or
    /// order by these fields then need no index. By default there are none.
    fn key_fields(&self) -> &[&str] {
        &[]
    }
}

/// A record cannot be encoded, or bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct CodecError {
    detail: String,
}

impl CodecError {
    /// An error with this description.
    pub fn new(detail: impl fmt::Display) -> Self {
        Self { detail: detail.to_string() }
    }
}

/// Records have no field at this path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("records have no field `{path}`")]
pub struct NoSuchField {
    /// The path.
    pub path: String,
}

impl NoSuchField {
    /// The error for this path.
    pub fn new(path: impl Into<String>) -> Self {
        Self { path: path.into() }
    }
}
