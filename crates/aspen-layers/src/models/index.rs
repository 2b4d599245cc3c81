//! Collections of records with secondary indexes, updated in the transaction of each write.
//!
//! A [`Collection`] stores records under their keys. A [`Codec`] defines a record's bytes, and the
//! fields that indexes and queries name. An [`IndexDefinition`] defines what an index holds of each
//! record; [`crate::query`] finds records through indexes.
//!
//! ```
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::index::{
//!     Codec, CodecError, Collection, CollectionDefinition, IndexDefinition, IndexError,
//!     NoSuchField,
//! };
//! use aspen_layers::subspace::Subspace;
//! use aspen_layers::tuple::Element;
//! use aspen_txn::Database;
//! use bytes::Bytes;
//!
//! /// Text under a number.
//! struct Notes;
//!
//! impl Codec for Notes {
//!     type Key = (u32,);
//!     type Record = String;
//!
//!     fn encode(&self, text: &String) -> Result<Bytes, CodecError> {
//!         Ok(text.clone().into())
//!     }
//!
//!     fn decode(&self, bytes: Bytes) -> Result<String, CodecError> {
//!         String::from_utf8(bytes.into()).map_err(CodecError::new)
//!     }
//!
//!     fn field(
//!         &self,
//!         _: &(u32,),
//!         text: &String,
//!         path: &str,
//!     ) -> Result<Vec<Element>, NoSuchField> {
//!         match path {
//!             "word" => Ok(text.split_whitespace().map(Element::from).collect()),
//!             _ => Err(NoSuchField::new(path)),
//!         }
//!     }
//! }
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let database = Database::new(Arc::new(MemoryStore::new()));
//! let by_word = IndexDefinition::new("by_word").each("word");
//! let definition = CollectionDefinition::new(Notes).index(by_word);
//! let notes = Collection::open(&database, &Subspace::new("notes/"), definition).await?;
//! database
//!     .run(async |tx| {
//!         notes.insert(&tx, (1,), "buy milk".to_owned()).await?;
//!         notes.insert(&tx, (2,), "milk the cow".to_owned()).await
//!     })
//!     .await?;
//! assert_eq!(notes.get(&database.begin(), &(1,)).await?.as_deref(), Some("buy milk"));
//! # Ok::<_, IndexError>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```

mod buffered_writes;
mod build;
mod build_step;
mod catalog;
mod catalog_cache;
mod change;
mod check;
mod codec;
mod collection;
mod definition;
mod entry;
mod error;
mod guessing;
mod keys;
mod latest;
mod opening;
mod pace;
mod placement;
mod progress;
mod reader;
mod state;
mod state_changes;
mod statistics;
mod statistics_cache;
mod stored_record;
mod unique;
mod write;

pub use build::IndexBuild;
pub use change::Change;
pub use check::{CheckReport, FINDINGS_MAX, Finding};
pub use codec::{Codec, CodecError, NoSuchField};
pub use collection::Collection;
pub use definition::{COLUMNS_MAX, CollectionDefinition, Column, Extractor, IndexDefinition};
pub use error::IndexError;
#[doc(hidden)]
pub use guessing::GuessingReads;
pub use latest::LatestState;
pub use placement::{COLLECTION_PARTITIONS_MAX, Placement};
pub use progress::Progress;
pub use reader::Reader;
pub use state::IndexState;
pub use statistics::IndexStatistics;
pub use stored_record::COLLECTION_RECORD_BYTES_MAX;

pub(crate) use catalog::Catalog;
pub(crate) use collection::CollectionInner;
#[cfg(feature = "documents")]
pub(crate) use definition::{SUCCESSOR_SUFFIX, TupleSource};
#[cfg(feature = "documents")]
pub(crate) use entry::ENTRIES_OF_RECORD_MAX;
pub(crate) use entry::{IndexEntry, display_key, field_values};
pub(crate) use keys::{Keys, packed, partition_of, unpacked};
#[cfg(feature = "documents")]
pub(crate) use opening::{Intent, Opening};
#[cfg(feature = "documents")]
pub(crate) use pace::Pace;
pub(crate) use statistics::decode_count;
pub(crate) use statistics_cache::PlannerStatistics;
pub(crate) use stored_record::FirstPart;
