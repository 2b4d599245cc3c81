//! The ways to read lists. Each must return a state that existed during the call.

use aspen_client::Client;
use aspen_core::Consistency::{self, Lease, Linearizable};
use aspen_core::{KeyValue, ReadRequest, SCAN_RESULTS_DEFAULT, ScanOrder, ScanRequest};
use aspen_txn::{RangeQuery, Snapshot, Transaction};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};

use super::layout::{List, PARTITIONS, SLOTS, Span, decode};
use super::{Label, ShardedLists, Steps, exports, flags};
use crate::check::{Violation, count};
use crate::history::ListOp;
use crate::workload::Context;

const NARROW: &str = "list reads in one partition";
const WIDE: &str = "list reads across partitions";
const COLLECTION: &str = "list reads in a collection";

/// Reads a partition, or all of them, through a random path. Some paths choose their own lists.
pub(super) async fn read(
    workload: &ShardedLists,
    context: &Context,
    partition: Option<u64>,
) -> Result<(), Violation> {
    let random = &context.random;
    let mut span = workload.layout.span(partition);
    let order = if random.one_in(3) { ScanOrder::Reverse } else { ScanOrder::Forward };
    if order == ScanOrder::Reverse {
        span.lists.reverse();
        span.keys.reverse();
    }
    let reader = Reader { workload, context, span, is_wide: partition.is_none(), order };
    let (label, read) = reader.choose();
    workload.record(context, label, Vec::new(), read).await
}

/// One read.
struct Reader<'a> {
    workload: &'a ShardedLists,
    context: &'a Context,
    span: Span,
    is_wide: bool,
    order: ScanOrder,
}

impl Reader<'_> {
    fn choose(&self) -> (Label, BoxFuture<'_, Steps>) {
        let Self { workload, context, .. } = *self;
        let (random, records) = (&context.random, &workload.records);
        let (generation, group) = (self.span.lists[0].generation, workload.flags.group());
        let label = |name| (if self.is_wide { WIDE } else { NARROW }, name);
        let limit = 2 + random.below(self.span.lists.len() as u64 / 2) as u32;
        let client = workload.client.as_ref();
        #[cfg(madsim)]
        let client = client.or(Some(&context.connection));
        // SQL and backups return keys in ascending order.
        match (random.below(24), client.filter(|_| self.order == ScanOrder::Forward)) {
            (0, _) => ((NARROW, "single keys"), self.one_key().boxed()),
            (1 | 2, _) => (label("multi-key reads"), self.many_keys(Linearizable).boxed()),
            (3, _) => (label("lease reads"), self.many_keys(Lease).boxed()),
            (4, _) => (label("lease scans"), self.scan(Lease, SCAN_RESULTS_DEFAULT).boxed()),
            (5, _) => (label("paged scans"), self.scan(Linearizable, limit).boxed()),
            (6, _) => (label("first pages"), self.first_page(limit).boxed()),
            (7, _) => (label("streams"), self.stream(limit).boxed()),
            (8 | 9, _) => {
                let heading = if flags::is_spread(group) { WIDE } else { NARROW };
                ((heading, "counts"), self.count(group).boxed())
            }
            (10, _) => (label("snapshots"), self.snapshot().boxed()),
            (11, _) => (label("snapshots of ranges"), self.snapshot_of_ranges().boxed()),
            (12, _) if context.may_write() => (label("pinned snapshots"), self.pinned().boxed()),
            (13 | 14, _) => (label("transactions"), self.transact(|tx| self.whole(tx)).boxed()),
            (15 | 16, _) => {
                let first = random.below(PARTITIONS * SLOTS);
                let read = self.transact(move |tx| self.follow(tx, first));
                ((WIDE, "transactions with dependent reads"), read.boxed())
            }
            (17, _) => ((COLLECTION, "finds"), records.find(None, generation).boxed()),
            (18, _) => {
                let read = self.transact(move |tx| records.find(Some(tx), generation));
                ((COLLECTION, "finds in transactions"), read.boxed())
            }
            // Cross-shard SQL needs a thread, so only real nodes run it.
            (19 | 21 | 22, Some(client)) if !cfg!(madsim) => {
                (label("SQL queries"), self.sql(client).boxed())
            }
            (20, Some(client)) if !self.is_wide => {
                (label("SQL queries of one shard"), self.sql_of_shard(client).boxed())
            }
            #[cfg(madsim)]
            (20, Some(client)) if context.may_write() => {
                let read = exports::by_backup(client, &self.span.range);
                (label("backups"), async move { self.span.saw(read.await?, false) }.boxed())
            }
            _ => (label("scans"), self.scan(Linearizable, SCAN_RESULTS_DEFAULT).boxed()),
        }
    }

    fn saw(&self, entries: impl IntoIterator<Item = KeyValue>, is_partial: bool) -> Steps {
        let entries = entries.into_iter().map(|entry| (entry.key, entry.value));
        self.span.saw(entries.collect(), is_partial)
    }

    fn request(&self, limit: u32) -> ScanRequest {
        ScanRequest { limit, order: self.order, ..ScanRequest::new(self.span.range.clone()) }
    }

    /// Returns a query of the span that may take several pages.
    fn query(&self) -> RangeQuery {
        let page = 3 + self.context.random.below(PARTITIONS * SLOTS) as u32;
        let query = RangeQuery::new(self.span.range.clone()).page(page);
        if self.order == ScanOrder::Reverse { query.reverse() } else { query }
    }

    async fn one_key(&self) -> Steps {
        let list = self.span.lists[self.context.random.below(SLOTS) as usize];
        let request = ReadRequest::one(self.workload.layout.key(list));
        let entry = self.context.store.read(request).await?.values.pop().flatten();
        Ok(vec![ListOp::saw(list.name(), decode(entry.as_ref().map(|entry| &entry.value))?)])
    }

    async fn many_keys(&self, consistency: Consistency) -> Steps {
        let request = ReadRequest { keys: self.span.keys.clone(), consistency };
        self.saw(self.context.store.read(request).await?.values.into_iter().flatten(), false)
    }

    async fn scan(&self, consistency: Consistency, limit: u32) -> Steps {
        let mut request = ScanRequest { consistency, ..self.request(limit) };
        let mut entries = Vec::new();
        loop {
            let page = self.context.store.scan(request.clone()).await?;
            entries.extend(page.entries);
            request.cursor = page.cursor;
            if request.cursor.is_none() {
                return self.saw(entries, false);
            }
            self.context.think().await;
        }
    }

    async fn first_page(&self, limit: u32) -> Steps {
        let page = self.context.store.scan_first(self.request(limit)).await?;
        self.saw(page.entries, page.cursor.is_some())
    }

    async fn stream(&self, limit: u32) -> Steps {
        let limit = (!self.context.random.one_in(4)).then_some(u64::from(limit));
        let query = limit.map_or_else(|| self.query(), |limit| self.query().limit(limit));
        let entries: Vec<KeyValue> = self.context.database().scan(query).try_collect().await?;
        let is_partial = limit == Some(entries.len() as u64);
        self.saw(entries, is_partial)
    }

    async fn count(&self, group: u64) -> Steps {
        let flags = self.workload.flags.read(self.context, group).await?;
        Ok(flags.into_iter().map(|(name, elements)| ListOp::saw(name, elements)).collect())
    }

    async fn snapshot(&self) -> Steps {
        let database = self.context.database();
        let snapshot = if self.is_wide && self.context.random.one_in(2) {
            database.snapshot().await?
        } else {
            database.snapshot_of(&self.span.range).await?
        };
        self.scan_snapshot(&snapshot).await
    }

    async fn snapshot_of_ranges(&self) -> Steps {
        let firsts = self.span.lists.iter().step_by(SLOTS as usize);
        let ranges = firsts.map(|list| self.workload.layout.partition_range(*list)).collect();
        let snapshot = self.context.database().snapshot_of_ranges(ranges).await?;
        self.saw(snapshot.get_many(&self.span.keys).await?.into_iter().flatten(), false)
    }

    async fn pinned(&self) -> Steps {
        let (database, pins) = (self.context.database(), self.context.leases.clone());
        self.scan_snapshot(&database.pinned_snapshot_of(pins, &self.span.range).await?).await
    }

    async fn scan_snapshot(&self, snapshot: &Snapshot) -> Steps {
        self.saw(snapshot.stream(self.query()).try_collect::<Vec<_>>().await?, false)
    }

    async fn sql(&self, client: &Client) -> Steps {
        self.span.saw(exports::by_sql(client, &self.span, &self.context.random).await?, false)
    }

    async fn sql_of_shard(&self, client: &Client) -> Steps {
        let shard = client.shard_for_key(&self.span.keys[0]).await?;
        self.span.saw(exports::by_sql(&shard, &self.span, &self.context.random).await?, false)
    }

    async fn transact<F: Future<Output = Steps>>(&self, body: impl Fn(Transaction) -> F) -> Steps {
        let done = self.context.database().run_committed(body).await?;
        let kind = match done.attempts {
            1 => "in attempt 1",
            2 => "in attempt 2",
            3 => "in attempt 3",
            _ => "later",
        };
        count("list reads that a read-only transaction finished", kind, 1);
        Ok(done.value)
    }

    /// Reads the span in a transaction, as a range or by key.
    async fn whole(&self, tx: Transaction) -> Steps {
        if self.context.random.one_in(2) {
            return self.span.saw(tx.stream(self.query()).try_collect().await?, false);
        }
        let values = tx.get_many(&self.span.keys).await?;
        let entries = self.span.keys.iter().cloned().zip(values);
        self.span.saw(entries.filter_map(|(key, value)| Some((key, value?))).collect(), false)
    }

    /// Reads a chain of lists, each chosen by the last element of the one before it. A retry
    /// therefore often reads outside the snapshot that the previous attempt led to.
    async fn follow(&self, tx: Transaction, mut number: u64) -> Steps {
        let mut steps = Vec::new();
        for _ in 0..3 {
            let list = List::numbered(self.span.lists[0].generation, number);
            let elements = self.workload.get(&tx, list).await?;
            number += elements.last().unwrap_or(&SLOTS);
            steps.push(ListOp::saw(list.name(), elements));
            self.context.think().await;
        }
        Ok(steps)
    }
}
