//! A copy of the orders, built from the change feed by a consumer that keeps restarting.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::runtime;
use aspen_layers::document::DocumentChange;
use aspen_layers::feed::{FeedBatch, FeedError, FeedPosition};
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::failure::{ShopFailure, outcome_of};
use super::layers::{Order, Orders, ShopLayers, number_of};
use crate::check::{Violation, count};
use crate::workload::Context;

#[derive(Default)]
pub(super) struct OrderView(Mutex<SavedView>);

#[derive(Default)]
struct SavedView {
    orders: Orders,
    position: Option<FeedPosition>,
}

impl OrderView {
    pub(super) fn orders(&self) -> Orders {
        self.0.lock().orders.clone()
    }

    /// Follows the feed for a while, from the saved position.
    pub(super) async fn follow(
        &self,
        context: &Context,
        layers: &ShopLayers,
        lifetime: Duration,
    ) -> Result<(), Violation> {
        context.think().await;
        outcome_of(runtime::timeout(lifetime, self.consume(context, layers).boxed()).await.ok())
            .map(drop)
    }

    async fn consume(&self, context: &Context, layers: &ShopLayers) -> Result<(), ShopFailure> {
        let saved = self.0.lock().position.clone();
        let mut feed = if saved.is_some() {
            let feed =
                self.unless_lost(layers.orders.watch(&*context.watch, saved.as_ref()).await)?;
            count("shop", "resumed feeds", 1);
            feed
        } else {
            let (snapshot, feed) =
                self.unless_lost(layers.orders.snapshot_and_watch(&*context.watch).await)?;
            let orders = layers.orders_in(&snapshot).await?;
            *self.0.lock() = SavedView { orders, position: Some(feed.position().clone()) };
            count("shop", "feed snapshots", 1);
            feed
        };
        loop {
            let batch = self.unless_lost(feed.next().await)?;
            self.0.lock().apply(batch)?;
        }
    }

    fn unless_lost<T>(&self, result: Result<T, FeedError>) -> Result<T, ShopFailure> {
        if result.as_ref().is_err_and(FeedError::is_lost) {
            self.0.lock().position = None;
        }
        Ok(result?)
    }
}

impl SavedView {
    fn apply(&mut self, batch: FeedBatch<DocumentChange>) -> Result<(), ShopFailure> {
        count("shop", "feed changes", batch.changes.len());
        let (mut placed, mut baskets) = (BTreeSet::new(), BTreeSet::<u64>::new());
        for change in batch.changes {
            let number = number_of(&change.id)?;
            let after = change.document.as_ref().map(Order::of).transpose()?;
            match (self.orders.remove(&number), &after) {
                (None, Some(Order::Placed { basket })) => {
                    placed.insert(number);
                    baskets.extend(basket);
                }
                (Some(Order::Placed { .. }), None | Some(Order::Shipped)) => {}
                (before, _) => {
                    let detail = format!("order {number} went from {before:?} to {after:?}");
                    return Err(
                        Violation::new("a feed has each change once, in order", detail).into()
                    );
                }
            }
            self.orders.extend(after.map(|order| (number, order)));
        }
        if placed != baskets {
            let detail = format!("orders {placed:?} of {baskets:?}");
            return Err(Violation::new("a feed has whole transactions", detail).into());
        }
        self.position = Some(batch.position);
        Ok(())
    }
}
