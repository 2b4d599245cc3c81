//! Workload `shop`: orders, their jobs and their statistics commit together.
//!
//! One transaction inserts orders, sends a job for each and appends a point for each. A worker
//! acknowledges a job in the transaction that ships its order. It never checks for an earlier
//! shipment. Workers also drop jobs, give them back, and finish them after their timeout.
//!
//! Invariant: every order gets exactly one shipment and one point, no job arrives early, and a view
//! that is built from the change feed equals the collection.

pub(super) mod failure;
mod layers;
mod view;

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::runtime;
use aspen_layers::coordination::QueueCounts;
use async_trait::async_trait;
use futures_util::future::{FutureExt, try_join};

use self::failure::{ShopFailure, outcome_of, retry};
use self::layers::{Order, Orders, ShopLayers, VISIBILITY};
use self::view::OrderView;
use super::ledger::Ledger;
use super::runs::Runs;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How long the final check waits without shipping anything. Claims must time out first.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);

const ONE_SHIPMENT: &str = "every order has exactly one shipment";

#[derive(Default)]
pub(super) struct Shop {
    numbers: Runs,
    ledger: Ledger,
    view: OrderView,
}

impl Shop {
    async fn buy(&self, context: &Context, layers: &ShopLayers) -> Result<(), Violation> {
        let random = &context.random;
        let basket: Vec<u64> = (0..=random.below(3)).map(|_| self.numbers.next()).collect();
        let delay_ms = if random.one_in(3) { random.below(2_000) } else { 0 };
        basket.iter().for_each(|number| self.ledger.begin(&number.to_string()));
        let outcome =
            outcome_of(context.run_or_abandon(layers.buy(&basket, delay_ms).boxed()).await)?;
        basket.iter().for_each(|number| self.ledger.complete(&number.to_string(), outcome));
        Ok(())
    }

    async fn work(&self, context: &Context, layers: &ShopLayers) -> Result<(), ShopFailure> {
        let job =
            layers.jobs.dequeue_waiting(Duration::from_millis(context.random.below(500))).await?;
        match context.random.below(10) {
            0 => return Ok(()),
            1 => return Ok(job.give_back().await?),
            2 => runtime::sleep(2 * VISIBILITY).await,
            _ => {}
        }
        let ship = layers.ship(&job, self.numbers.next()).boxed();
        context.run_or_abandon(ship).await.unwrap_or(Ok(()))
    }

    async fn trade(&self, context: &Context, layers: &ShopLayers) -> Result<(), Violation> {
        for step in (0_u64..).take_while(|_| !context.stop.is_set()) {
            context.think().await;
            // The queue starts with a backlog, and then tends to be empty.
            if step < 3 || context.random.one_in(4) {
                self.buy(context, layers).await?;
            } else {
                outcome_of(context.with_timeout(self.work(context, layers).boxed()).await)?;
            }
        }
        Ok(())
    }

    /// Returns what is still wrong, if waiting may put it right: abandoned commits can be late.
    async fn audit(&self, layers: &ShopLayers) -> Result<Option<Violation>, ShopFailure> {
        let (orders, shipments) = layers.orders_and_shipments().await?;
        let mut shipped = BTreeSet::new();
        if let Some(number) = shipments.into_iter().find(|number| !shipped.insert(*number)) {
            return Err(Violation::new(ONE_SHIPMENT, format!("order {number} has several")).into());
        }
        let expected: Orders = shipped
            .iter()
            .filter_map(|&number| Some((number, Order::after_shipping(number)?)))
            .collect();
        let (jobs, points) = (layers.jobs.counts().await?, layers.points().await?);
        if orders != expected || jobs != QueueCounts::default() {
            return Ok(Some(Violation::new(
                ONE_SHIPMENT,
                format!("{}; {jobs:?}", difference(&orders, &expected)),
            )));
        }
        if !points.iter().eq(&shipped) {
            let detail = format!("points {points:?}, orders {shipped:?}");
            return Ok(Some(Violation::new("every order has exactly one point", detail)));
        }
        self.ledger.check(&shipped.iter().map(u64::to_string).collect())?;
        let view = self.view.orders();
        if view != orders {
            return Ok(Some(Violation::new(
                "a feed's view equals its collection",
                difference(&view, &orders),
            )));
        }
        count("shop", "orders", shipped.len());
        Ok(None)
    }
}

fn difference(found: &Orders, expected: &Orders) -> String {
    let both = |number| (number, found.get(number), expected.get(number));
    let mut all = found.keys().chain(expected.keys()).map(both);
    format!("order, found, expected: {:?}", all.find(|(_, found, expected)| found != expected))
}

#[async_trait]
impl Workload for Shop {
    fn name(&self) -> &'static str {
        "shop"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        retry(context, "creation", || ShopLayers::create(context).boxed()).await
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let layers = loop {
            match context.with_timeout(ShopLayers::open(&context).boxed()).await {
                Some(Ok(layers)) => break layers,
                _ if context.stop.is_set() => return Ok(()),
                failed => outcome_of(failed)?,
            };
            context.think().await;
        };
        let follow = async {
            while context.client.0 == 0 && !context.stop.is_set() {
                let longest_ms = if context.random.one_in(8) { 8_000 } else { 1_000 };
                let lifetime = Duration::from_millis(context.random.below(longest_ms));
                self.view.follow(&context, &layers, lifetime).await?;
            }
            Ok(())
        };
        // Two workers of one coordinator share their watch of the queue.
        let workers = try_join(self.trade(&context, &layers), self.trade(&context, &layers));
        try_join(workers, follow).await.map(drop)
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let layers = retry(context, "open", || ShopLayers::open(context).boxed()).await?;
        let mut until = runtime::now() + SETTLE_TIMEOUT;
        let ship_next = || async {
            let Some(job) = layers.jobs.try_dequeue().await? else { return Ok(false) };
            layers.ship(&job, self.numbers.next()).await.map(|()| true)
        };
        let mut pause = VISIBILITY;
        loop {
            runtime::sleep(pause).await;
            while retry(context, "shipment", || ship_next().boxed()).await? {
                until = runtime::now() + SETTLE_TIMEOUT;
            }
            self.view.follow(context, &layers, pause / 16).await?;
            match retry(context, "audit", || self.audit(&layers).boxed()).await? {
                None => return Ok(()),
                Some(violation) if runtime::now() > until => return Err(violation),
                Some(_) => pause = SETTLE_TIMEOUT.min(4 * pause),
            }
        }
    }
}
