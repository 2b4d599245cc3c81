//! Lists that are records of an indexed collection, so that `find` can read them.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aspen_layers::index::{
    Codec, CodecError, Collection, CollectionDefinition, IndexDefinition, NoSuchField, Placement,
    Reader,
};
use aspen_layers::query::field;
use aspen_layers::subspace::Subspace;
use aspen_layers::tuple::Element;
use aspen_txn::Transaction;
use bytes::Bytes;
use futures_util::TryStreamExt;

use super::layout::{List, RECORDS, SLOTS};
use super::{Failure, Steps, retry};
use crate::check::Violation;
use crate::history::ListOp;
use crate::workload::Context;

/// The collection, whose handle all clients share.
pub(super) struct Records {
    subspace: Subspace,
    collection: OnceLock<Collection<ListCodec>>,
}

impl Records {
    pub(super) fn new(before: &str) -> Self {
        let subspace = Subspace::new(format!("{before}sharded_lists_records/"));
        Self { subspace, collection: OnceLock::new() }
    }

    pub(super) async fn create(&self, context: &Context) -> Result<(), Violation> {
        let placement = match context.random.below(4) {
            0 => Placement::Global,
            1 => Placement::Local { partitions: 3 },
            _ => Placement::default(),
        };
        let database = context.database();
        let open = || async {
            // With the length in the index, every append moves an entry.
            let index = IndexDefinition::new("by_length").field("generation").field("length");
            let definition = CollectionDefinition::new(ListCodec).placement(placement).index(index);
            Ok(Collection::open(&database, &self.subspace, definition).await?)
        };
        let collection = retry(context, open).await?;
        self.collection.get_or_init(|| collection);
        Ok(())
    }

    fn collection(&self) -> Result<&Collection<ListCodec>, Failure> {
        self.collection.get().ok_or(Failure::NotApplied)
    }

    pub(super) async fn get(&self, tx: &Transaction, list: List) -> Result<Vec<u64>, Failure> {
        Ok(self.collection()?.get(tx, &(list.generation, list.slot)).await?.unwrap_or_default())
    }

    pub(super) async fn put(
        &self,
        tx: &Transaction,
        list: List,
        elements: Vec<u64>,
    ) -> Result<(), Failure> {
        self.collection()?.put(tx, (list.generation, list.slot), elements).await?;
        Ok(())
    }

    /// Reads a generation's lists in a transaction, or else in a snapshot of the collection.
    pub(super) async fn find(&self, tx: Option<Transaction>, generation: u64) -> Steps {
        let collection = self.collection()?;
        let reader = match tx {
            Some(tx) => Reader::Transaction(tx),
            None => Reader::Snapshot(collection.snapshot().await?),
        };
        let results = collection.find(reader, field("generation").eq(generation)).await?;
        let mut found: BTreeMap<(u64, u64), Vec<u64>> = results.try_collect().await?;
        let saw = |slot| {
            let list = List { generation, partition: RECORDS, slot };
            ListOp::saw(list.name(), found.remove(&(generation, slot)).unwrap_or_default())
        };
        Ok((0..SLOTS).map(saw).collect())
    }
}

/// Stores a list under its generation and slot.
struct ListCodec;

impl Codec for ListCodec {
    type Key = (u64, u64);
    type Record = Vec<u64>;

    fn encode(&self, elements: &Vec<u64>) -> Result<Bytes, CodecError> {
        serde_json::to_vec(elements).map(Bytes::from).map_err(CodecError::new)
    }

    fn decode(&self, bytes: Bytes) -> Result<Vec<u64>, CodecError> {
        serde_json::from_slice(&bytes).map_err(CodecError::new)
    }

    fn field(
        &self,
        (generation, _): &(u64, u64),
        elements: &Vec<u64>,
        path: &str,
    ) -> Result<Vec<Element>, NoSuchField> {
        match path {
            "generation" => Ok(vec![Element::from(*generation)]),
            "length" => Ok(vec![Element::from(elements.len() as u64)]),
            _ => Err(NoSuchField::new(path)),
        }
    }
}
