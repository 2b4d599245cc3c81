//! The workload `indexed-put`: writes to one indexed collection that is spread over all shards.

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_layers::index::{Change, Collection, CollectionDefinition, IndexDefinition, Placement};
use aspen_layers::subspace::Subspace;

use super::index_vs_scan::{GradeCodec, failed};
use super::operation::{Outcome, value};
use super::random::Random;
use super::{Target, keys};
use crate::args::bench::BenchArgs;
use crate::exit::CliError;

/// Opens the collection, and creates it if needed.
pub(super) async fn open(store: &Arc<dyn Target>) -> Result<Collection<GradeCodec>, CliError> {
    let by_grade = IndexDefinition::new("by_grade").field("grade");
    let definition =
        CollectionDefinition::new(GradeCodec).placement(Placement::Global).index(by_grade);
    let (database, place) = (Database::new(store.clone()), Subspace::new("bench/indexed-put/"));
    Collection::open(&database, &place, definition).await.map_err(failed)
}

/// Writes one record. `opened` keeps the collection between a client's operations.
pub(super) async fn run(
    opened: &mut Option<Collection<GradeCodec>>,
    store: &Arc<dyn Target>,
    args: &BenchArgs,
    random: &mut Random,
) -> Result<Outcome, CliError> {
    let collection = &*match opened {
        Some(collection) => collection,
        None => opened.insert(open(store).await?),
    };
    let key = (keys::draw_number(args, random),);
    let record = (random.next() as u32, value(random, args)?.into_bytes());
    let committing = collection.database().run_committed(|tx| {
        let changes = vec![Change::Put(key, record.clone())];
        async move { collection.apply(&tx, changes).await }
    });
    Ok(Outcome::Committed { attempts: committing.await.map_err(failed)?.attempts })
}
