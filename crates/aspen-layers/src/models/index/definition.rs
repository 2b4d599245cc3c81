//! Definitions of collections and their indexes.

use std::fmt;
use std::sync::Arc;

use aspen_core::InvalidRequest;

use super::{Codec, IndexError, Placement};
use crate::query::Predicate;
use crate::tuple::{Element, Tuple};

/// The maximum number of indexes in a collection. Every write updates all of them.
pub(crate) const INDEXES_MAX: usize = 64;

/// The maximum number of columns in an index, and of fields that it covers.
pub const COLUMNS_MAX: usize = 16;

/// A function that computes a record's index entries: tuples with one element per index column.
pub type Extractor<C> =
    Arc<dyn Fn(&<C as Codec>::Key, &<C as Codec>::Record) -> Vec<Tuple> + Send + Sync>;

/// Ends the name of an index that is built to replace another, whose name it then takes.
pub(crate) const SUCCESSOR_SUFFIX: &str = " (next)";

/// Computes a record's tuples for an index whose columns are fields. It applies the filter too.
pub(crate) trait TupleSource<C: Codec>: fmt::Display + Send + Sync {
    /// A record that `is_new` to the index may be refused. One that is in it must stay removable.
    fn tuples(
        &self,
        key: &C::Key,
        record: &C::Record,
        is_new: bool,
    ) -> Result<Vec<Tuple>, IndexError>;

    /// Whether the tuples pair the values of several columns, instead of having all combinations.
    fn is_paired(&self) -> bool;
}

/// One element of an index's tuples.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The path of the field, or the name of an extracted column in queries.
    pub path: String,
    /// Whether a record has one entry for each of the field's values. Otherwise it has exactly one
    /// entry, with null if the field is missing.
    pub each: bool,
}

/// The definition of an index: the columns, covered fields and conditions of its entries.
///
/// ```
/// use aspen_layers::index::IndexDefinition;
/// use aspen_layers::query::field;
/// # use aspen_layers::index::{Codec, CodecError, NoSuchField};
/// # use aspen_layers::tuple::Element;
/// # struct People;
/// # impl Codec for People {
/// #     type Key = (u32,);
/// #     type Record = ();
/// #     fn encode(&self, _: &()) -> Result<bytes::Bytes, CodecError> { Ok(bytes::Bytes::new()) }
/// #     fn decode(&self, _: bytes::Bytes) -> Result<(), CodecError> { Ok(()) }
/// #     fn field(&self, _: &(u32,), _: &(), _: &str) -> Result<Vec<Element>, NoSuchField> {
/// #         Ok(Vec::new())
/// #     }
/// # }
///
/// let by_email: IndexDefinition<People> =
///     IndexDefinition::new("by_email").field("email").unique();
/// let by_city: IndexDefinition<People> = IndexDefinition::new("by_city")
///     .field("city")
///     .field("age")
///     .covering("name")
///     .only(field("active").eq(true));
/// let by_tag: IndexDefinition<People> = IndexDefinition::new("by_tag").each("tags");
/// assert_eq!(by_email.to_string(), "unique (email)");
/// assert_eq!(by_city.to_string(), "(city, age) covering (name) where active = true");
/// # assert_eq!(by_tag.to_string(), "(each tags)");
/// ```
pub struct IndexDefinition<C: Codec> {
    pub(crate) name: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) covering: Vec<String>,
    pub(crate) unique: bool,
    pub(crate) only: Predicate,
    pub(crate) extractor: Option<Extractor<C>>,
    pub(crate) source: Option<Arc<dyn TupleSource<C>>>,
    pub(crate) version: u32,
}

impl<C: Codec> IndexDefinition<C> {
    /// An index without columns; add at least one.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            columns: Vec::new(),
            covering: Vec::new(),
            unique: false,
            only: Predicate::Everything,
            extractor: None,
            source: None,
            version: 0,
        }
    }

    /// Creates an index whose tuples are computed by a function, which may return any number per
    /// record. Queries refer to its columns like fields, and see the values of the record's tuples.
    ///
    /// The function is not stored: raise [`IndexDefinition::version`] whenever it changes.
    pub fn extracted(
        name: impl Into<String>,
        columns: impl IntoIterator<Item: Into<String>>,
        extractor: impl Fn(&C::Key, &C::Record) -> Vec<Tuple> + Send + Sync + 'static,
    ) -> Self {
        let columns = columns.into_iter().map(|path| Column { path: path.into(), each: true });
        let extractor: Extractor<C> = Arc::new(extractor);
        Self { columns: columns.collect(), extractor: Some(extractor), ..Self::new(name) }
    }

    /// Adds a column: the value of a field, null if it is missing. A record with several values
    /// there is rejected.
    pub fn field(self, path: impl Into<String>) -> Self {
        self.column(path.into(), false)
    }

    /// Adds a column: each value of a field has an entry of its own. A record without any value is
    /// not in the index.
    pub fn each(self, path: impl Into<String>) -> Self {
        self.column(path.into(), true)
    }

    /// Describes the records themselves as an index on the fields of their key, such as `@id`.
    pub(crate) fn primary(codec: &C) -> Self {
        let fields = codec.key_fields();
        let name = format!("@{}", fields.join(",").trim_start_matches('@'));
        fields.iter().fold(Self::new(name).unique(), |index, path| index.field(*path))
    }

    fn column(mut self, path: String, each: bool) -> Self {
        self.columns.push(Column { path, each });
        self
    }

    /// Stores the value of a further field in the entries. A query that selects only covered fields
    /// and columns then reads no records.
    pub fn covering(mut self, path: impl Into<String>) -> Self {
        self.covering.push(path.into());
        self
    }

    /// Makes the index unique: no two records may have the same tuple, unless it contains a null.
    pub fn unique(self) -> Self {
        Self { unique: true, ..self }
    }

    /// Restricts the index to records that match. A query uses it only when its own predicate
    /// implies this one.
    pub fn only(self, predicate: Predicate) -> Self {
        Self { only: predicate, ..self }
    }

    /// The version of the definition, 0 by default. Change it when the extractor or the codec's
    /// fields change, so that the index is rebuilt.
    pub fn version(self, version: u32) -> Self {
        Self { version, ..self }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its columns.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Whether no two records may have the same tuple.
    pub fn is_unique(&self) -> bool {
        self.unique
    }

    /// Whether its entries hold the value of a field.
    pub(crate) fn holds(&self, path: &str) -> bool {
        self.columns.iter().any(|column| column.path == path)
            || self.covering.iter().any(|covered| covered == path)
    }

    /// The value of a field in an entry.
    pub(crate) fn value_at<'e>(
        &self,
        path: &str,
        columns: &'e [Element],
        covered: &'e [Element],
    ) -> Option<&'e Element> {
        match self.columns.iter().position(|column| column.path == path) {
            Some(at) => columns.get(at),
            None => covered.get(self.covering.iter().position(|other| other == path)?),
        }
    }

    /// Whether a record may have several entries, or none.
    pub(crate) fn is_multi_valued(&self) -> bool {
        self.columns.iter().any(|column| column.each)
    }

    /// Whether conditions on two columns may be met by different tuples of a record.
    pub(crate) fn is_paired(&self) -> bool {
        self.extractor.is_some() || self.source.as_ref().is_some_and(|it| it.is_paired())
    }

    fn validate(&self, placement: Placement) -> Result<(), InvalidRequest> {
        let say = |what: &str| Err(InvalidRequest::new(format!("index `{}` {what}", self.name)));
        match self {
            _ if self.name.is_empty() => say("has no name"),
            _ if self.columns.is_empty() => say("has no columns"),
            _ if self.columns.len().max(self.covering.len()) > COLUMNS_MAX => {
                say(&format!("has more than {COLUMNS_MAX} columns or covered fields (COLUMNS_MAX)"))
            }
            _ if self.unique && matches!(placement, Placement::Local { partitions: 2.. }) => {
                say("is unique, which needs a single partition or global placement")
            }
            _ => Ok(()),
        }
    }
}

impl<C: Codec> Clone for IndexDefinition<C> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            columns: self.columns.clone(),
            covering: self.covering.clone(),
            only: self.only.clone(),
            extractor: self.extractor.clone(),
            source: self.source.clone(),
            ..*self
        }
    }
}

/// The text is stored in the catalog, and compared to detect a changed definition.
impl<C: Codec> fmt::Display for IndexDefinition<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unique = if self.unique { "unique " } else { "" };
        let extracted = if self.extractor.is_some() { "extracted " } else { "" };
        let columns = self.columns.iter().map(|column| match (column.each, &self.extractor) {
            (true, None) => format!("each {}", column.path),
            _ => column.path.clone(),
        });
        write!(f, "{unique}{extracted}({})", columns.collect::<Vec<_>>().join(", "))?;
        if !self.covering.is_empty() {
            write!(f, " covering ({})", self.covering.join(", "))?;
        }
        if self.only != Predicate::Everything {
            write!(f, " where {}", self.only)?;
        }
        self.source.iter().try_for_each(|source| write!(f, "{source}"))?;
        match self.version {
            0 => Ok(()),
            version => write!(f, " version {version}"),
        }
    }
}

impl<C: Codec> fmt::Debug for IndexDefinition<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {}: {self}", self.name)
    }
}

/// The definition of a collection: its records, its placement and its indexes.
pub struct CollectionDefinition<C: Codec> {
    pub(crate) codec: C,
    pub(crate) placement: Placement,
    pub(crate) generation: u64,
    pub(crate) indexes: Vec<IndexDefinition<C>>,
}

impl<C: Codec> CollectionDefinition<C> {
    /// A collection without indexes, in one partition.
    pub fn new(codec: C) -> Self {
        Self { codec, placement: Placement::default(), generation: 0, indexes: Vec::new() }
    }

    /// Sets the placement, which cannot be changed after the collection is created.
    pub fn placement(self, placement: Placement) -> Self {
        Self { placement, ..self }
    }

    /// Sets the generation of the definition, 0 by default. Increase it whenever the definition, or
    /// metadata stored alongside it, changes. Handles with a different generation can then no
    /// longer write. Opening with a higher generation drops the indexes that the definition omits.
    pub fn generation(self, generation: u64) -> Self {
        Self { generation, ..self }
    }

    /// Adds an index.
    pub fn index(mut self, index: IndexDefinition<C>) -> Self {
        self.indexes.push(index);
        self
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        InvalidRequest::check_limit("INDEXES_MAX", INDEXES_MAX, self.indexes.len())?;
        if let Placement::Local { partitions } = self.placement {
            let limit = super::COLLECTION_PARTITIONS_MAX;
            if !(1..=limit).contains(&partitions) {
                let (limit, partitions) = (usize::from(limit), usize::from(partitions));
                let name = "COLLECTION_PARTITIONS_MAX";
                return Err(InvalidRequest::limit(name, limit, partitions));
            }
        }
        for (at, index) in self.indexes.iter().enumerate() {
            index.validate(self.placement)?;
            if self.indexes[..at].iter().any(|other| other.name == index.name) {
                let what = format!("duplicate index name `{}`", index.name);
                return Err(InvalidRequest::new(what));
            }
        }
        Ok(())
    }
}
