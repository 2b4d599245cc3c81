//! The shop's data, and its transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{KeyRange, runtime};
use aspen_layers::Namespace;
use aspen_layers::coordination::{Coordinator, Message, Queue, QueueOptions};
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, Document, DocumentId, DocumentIndex,
};
use aspen_layers::index::Placement;
use aspen_layers::query::Query;
use aspen_layers::time_series::{
    Point, PointBatch, Selector, Series, TIMESTAMP_NS_MAX, TimeSeries, TimeSeriesError,
    TimeSeriesLayer, TimeSeriesOptions,
};
use aspen_txn::{Database, Snapshot, Transaction};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::failure::ShopFailure;
use crate::check::Violation;
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, text};

pub(super) const VISIBILITY: Duration = Duration::from_secs(1);

const NAMESPACE: &str = "shop/";
const SHIPMENTS: &str = "shop/shipments/";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state")]
pub(super) enum Order {
    /// `basket` has the numbers of all orders of its transaction.
    Placed {
        basket: Vec<u64>,
    },
    Shipped,
}

pub(super) type Orders = BTreeMap<u64, Order>;

impl Order {
    /// Some orders are deleted, so that the feed has deletions.
    pub(super) fn after_shipping(number: u64) -> Option<Self> {
        (!number.is_multiple_of(3)).then_some(Self::Shipped)
    }

    pub(super) fn of(document: &Document) -> Result<Self, ShopFailure> {
        Ok(serde_json::from_str(document.text())?)
    }
}

pub(super) fn number_of(id: &DocumentId) -> Result<u64, ShopFailure> {
    Ok(serde_json::from_str(id.as_str())?)
}

/// One client's handles.
pub(super) struct ShopLayers {
    database: Database,
    pub(super) orders: Collection,
    pub(super) jobs: Queue,
    sales: TimeSeries,
}

impl ShopLayers {
    pub(super) async fn create(context: &Context) -> Result<(), ShopFailure> {
        let (database, namespace) = (context.database(), Namespace::new(NAMESPACE)?);
        let placements =
            [Placement::default(), Placement::Local { partitions: 3 }, Placement::Global];
        let placement = context.random.pick(&placements).copied().unwrap_or_default();
        let indexes = vec![DocumentIndex::new("by_state").field("state")];
        let options = CollectionOptions { placement, indexes, schema: None };
        let collections = Collections::in_namespace(&namespace);
        collections.create_or_open(&database, ["orders"], options).await?;
        let layer = TimeSeriesLayer::new(&database).in_namespace(&namespace);
        match layer.create("sales", TimeSeriesOptions::default()).await {
            Ok(_) | Err(TimeSeriesError::Exists { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn open(context: &Context) -> Result<Self, ShopFailure> {
        let (database, namespace) = (context.database(), Namespace::new(NAMESPACE)?);
        let orders = Collections::in_namespace(&namespace).open(&database, ["orders"]).await?;
        let sales = TimeSeriesLayer::new(&database).in_namespace(&namespace).open("sales").await?;
        let jobs =
            Coordinator::over(context.store.clone(), context.watch.clone(), context.leases.clone())
                .in_namespace(&namespace)
                .queue("jobs", QueueOptions { visibility: VISIBILITY, attempts_max: u32::MAX })?
                .with_backoff(Duration::from_millis(context.random.below(2) * 100), VISIBILITY)?;
        Ok(Self { database, orders, jobs, sales })
    }

    pub(super) async fn buy(&self, basket: &[u64], delay_ms: u64) -> Result<(), ShopFailure> {
        let (order, now_ms) =
            (json!(Order::Placed { basket: basket.to_vec() }), runtime::unix_time_ms());
        let series = Series::new("sale", [("till", (now_ms % 4).to_string())])?;
        // Whole seconds make the points collide.
        let at_ns = (now_ms / 1_000 * 1_000_000_000).cast_signed();
        let buy = async |tx: Transaction| {
            let mut points = PointBatch::new();
            for &number in basket {
                self.orders.insert(&tx, &DocumentId::new(number.to_string())?, &order).await?;
                let job = text(json!([number, now_ms + delay_ms]));
                self.jobs.enqueue_in(&tx, job, Duration::from_millis(delay_ms))?;
                points.append(&series, Point::new(at_ns, number as f64))?;
            }
            self.sales.ingest_in(&tx, points).await?;
            Ok::<_, ShopFailure>(())
        };
        self.database.run(buy).await
    }

    pub(super) async fn ship(&self, job: &Message, shipment: u64) -> Result<(), ShopFailure> {
        let (number, due_ms): (u64, u64) = serde_json::from_slice(job.body().as_bytes())?;
        if runtime::unix_time_ms() < due_ms {
            return Err(Violation::new("no job arrives early", format!("order {number}")).into());
        }
        let id = DocumentId::new(number.to_string())?;
        let ship = async |tx: Transaction| {
            job.ack_in(&tx).await?;
            tx.set(KeySpace::new(format!("{SHIPMENTS}{shipment}")).key("order"), text(number))?;
            match Order::after_shipping(number) {
                Some(order) => self.orders.upsert(&tx, &id, &json!(order)).await?,
                None => self.orders.delete(&tx, &id).await?,
            };
            Ok::<_, ShopFailure>(())
        };
        self.database.run(ship).await
    }

    pub(super) async fn orders_in(&self, snapshot: &Snapshot) -> Result<Orders, ShopFailure> {
        let found: Vec<Document> =
            self.orders.find(snapshot, Query::all()).await?.try_collect().await?;
        found.iter().map(|document| Ok((number_of(document.id())?, Order::of(document)?))).collect()
    }

    /// Returns the orders and the order number of each shipment, from one state.
    pub(super) async fn orders_and_shipments(&self) -> Result<(Orders, Vec<u64>), ShopFailure> {
        let snapshot = self.database.snapshot().await?;
        let (mut entries, mut shipments) =
            (snapshot.stream(KeyRange::prefix(SHIPMENTS)), Vec::new());
        while let Some(entry) = entries.try_next().await? {
            shipments.push(serde_json::from_slice(entry.value.as_bytes())?);
        }
        Ok((self.orders_in(&snapshot).await?, shipments))
    }

    /// Returns the order number of each point, sorted.
    pub(super) async fn points(&self) -> Result<Vec<u64>, ShopFailure> {
        let found =
            self.sales.points(&Selector::metric("sale"), 0..TIMESTAMP_NS_MAX, usize::MAX).await?;
        let points = found.into_iter().flat_map(|(_, points)| points);
        let mut numbers: Vec<_> = points.map(|point| point.value as u64).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }
}
