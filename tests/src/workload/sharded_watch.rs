//! Workload `sharded_watch`: watches of accounts in several shards, under transfers between them.
//!
//! Invariant: a watch delivers each transfer whole, and each change of an account once and in
//! order, so that money is neither made nor lost in any state that follows from its events. The
//! same holds for snapshots, from which the watches begin.
//!
//! Some clients transfer money, others follow. A reader may leave at any moment and continue later
//! from the text of its position. Reading at that position gives the state that it has reached.
//! The writers also append to a [`stamped_log`] and read its tail.

mod resumption;
mod stamped_log;

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{
    Key, KeyRange, KeyValue, Operation, Position, Revision, Value, WatchChange, WatchError,
    WatchRequest, WatchStream, WatchUpdate, WriteCommand, runtime,
};
use aspen_txn::TransactionError;
use async_trait::async_trait;

use self::resumption::{QuietFeed, check_order};
use self::stamped_log::{StampedLog, Tail};
use super::key_space::{KeySpace, number, text};
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How many accounts there are, each in its own partition.
const ACCOUNTS: u64 = 5;

/// The initial balance of each account.
const OPENING_BALANCE: u64 = 1_000;

/// How long a watching client waits for updates before it checks whether it is to stop.
const UPDATE_WAIT: Duration = Duration::from_millis(500);

/// How long a watch of a store without faults may take to deliver the latest changes.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Accounts whose changes are watched.
pub(super) struct ShardedWatch {
    before: String,
    log: StampedLog,
}

/// The balance and version of each account.
type Accounts = BTreeMap<Key, (u64, u64)>;

impl ShardedWatch {
    pub(super) fn new(before: &str) -> Self {
        Self { before: before.to_owned(), log: StampedLog::new(before) }
    }

    fn account(&self, account: u64) -> Key {
        KeySpace::new(format!("{}sharded_watch-{account}", self.before)).key("balance")
    }

    fn range(&self) -> KeyRange {
        KeyRange::prefix(format!("{}sharded_watch-", self.before).into_bytes())
    }

    /// Moves money between accounts, or writes one again as it is.
    async fn transfer(&self, context: &Context) -> Result<(), Violation> {
        let random = &context.random;
        let from = random.below(ACCOUNTS);
        let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = if random.one_in(4) { 0 } else { 1 + random.below(9) };
        let database = context.database();
        let run = database.run(async |tx| {
            let (source, target) = (self.account(from), self.account(to));
            let rest = tx.get(&source).await?.as_ref().and_then(number).unwrap_or_default();
            let amount = amount.min(rest);
            tx.set(source, text(rest - amount))?;
            if amount > 0 {
                let before = tx.get(&target).await?.as_ref().and_then(number).unwrap_or_default();
                tx.set(target, text(before + amount))?;
            }
            Ok::<_, TransactionError>(())
        });
        match context.run_or_abandon(run).await {
            Some(Err(error)) => WriteOutcome::of_error(&error).map(drop),
            Some(Ok(())) | None => Ok(()),
        }
    }

    /// The state of a snapshot, and where it is; `None` when the store could not serve.
    async fn snapshot(&self, context: &Context) -> Result<Option<(Accounts, Position)>, Violation> {
        let range = self.range();
        let database = context.database();
        let read = async {
            let snapshot = database.snapshot_of(&range).await?;
            let page = snapshot.get_range(range.clone()).await?;
            let accounts = page.entries.into_iter().map(account_of).collect();
            Ok::<_, TransactionError>((accounts, snapshot.position().clone()))
        };
        match context.with_timeout(read).await {
            Some(Ok((accounts, position))) => {
                count("sharded_watch", "snapshots", 1);
                check_sum(&accounts, "a snapshot")?;
                Ok(Some((accounts, position)))
            }
            Some(Err(error)) => WriteOutcome::of_error(&error).map(|_| None),
            None => Ok(None),
        }
    }

    /// Watches until the run ends.
    async fn follow(&self, context: &Context) -> Result<(), Violation> {
        while !context.stop.is_set() {
            context.think().await;
            let Some((mut accounts, mut position)) = self.snapshot(context).await? else {
                continue;
            };
            // Each round is a reader that continues where the one before it has left.
            while !context.stop.is_set() {
                let resumed: Position = position.to_string().parse().map_err(|error| {
                    Violation::new("a position is read as it was written", format!("{error}"))
                })?;
                let request = WatchRequest::new(self.range());
                let Ok(mut stream) = context.watch.watch_after(request, &resumed).await else {
                    break;
                };
                if !self.read_some(context, &mut stream, &mut accounts).await? {
                    break;
                }
                position = stream.position().unwrap_or(position);
                check_order(&resumed, &position)?;
                self.check_position(context, &position, &accounts).await?;
                context.think().await;
            }
        }
        Ok(())
    }

    /// Checks that the accounts at a watch's position are those that its events led to.
    async fn check_position(
        &self,
        context: &Context,
        position: &Position,
        accounts: &Accounts,
    ) -> Result<(), Violation> {
        let snapshot = context.database().snapshot_at(position.clone());
        let Some(Ok(page)) = context.with_timeout(snapshot.get_range(self.range())).await else {
            return Ok(());
        };
        count("sharded_watch", "positions", 1);
        let found: Accounts = page.entries.into_iter().map(account_of).collect();
        if found == *accounts {
            return Ok(());
        }
        let detail = format!("{position} has {found:?}, but the events gave {accounts:?}");
        Err(Violation::new("a watch's position matches its events", detail))
    }

    /// Takes updates until the reader leaves; `false` when the watch has ended.
    async fn read_some(
        &self,
        context: &Context,
        stream: &mut WatchStream,
        accounts: &mut Accounts,
    ) -> Result<bool, Violation> {
        while !context.stop.is_set() && !context.random.one_in(40) {
            match runtime::timeout(UPDATE_WAIT, stream.next()).await {
                Err(_) => {}
                Ok(Ok(update)) => apply(accounts, update)?,
                Ok(Err(
                    WatchError::Compacted { .. }
                    | WatchError::Closed(_)
                    | WatchError::Unavailable(_),
                )) => return Ok(false),
                Ok(Err(error)) => {
                    return Err(Violation::new(
                        "well-formed watches are served",
                        error.to_string(),
                    ));
                }
            }
        }
        Ok(true)
    }
}

fn account_of(entry: KeyValue) -> (Key, (u64, u64)) {
    (entry.key, (balance(&entry.value), entry.version))
}

fn balance(value: &Value) -> u64 {
    number(value).unwrap_or(u64::MAX)
}

/// Applies an update, and checks that it follows the state and leaves a consistent one.
fn apply(accounts: &mut Accounts, update: WatchUpdate) -> Result<(), Violation> {
    let WatchUpdate::Events { revision, events } = update else { return Ok(()) };
    count("sharded_watch", "events", events.len());
    count(
        "sharded_watch",
        "cross-shard updates",
        usize::from(revision == Revision::OF_SEVERAL_SHARDS),
    );
    for event in events {
        let WatchChange::Put(entry) = event.change else {
            return Err(broken("an account was deleted".to_owned()));
        };
        let known = accounts.get(&entry.key).map_or(0, |(_, version)| *version);
        if entry.version != known + 1 {
            let detail = format!("version {} of {} after {known}", entry.version, entry.key);
            return Err(Violation::new("a watch tells every change once, in order", detail));
        }
        accounts.extend([account_of(entry)]);
    }
    check_sum(accounts, &format!("revision {revision}"))
}

fn check_sum(accounts: &Accounts, what: &str) -> Result<(), Violation> {
    let sum: u64 = accounts.values().map(|(balance, _)| *balance).sum();
    match sum == ACCOUNTS * OPENING_BALANCE {
        true => Ok(()),
        false => Err(broken(format!("after {what} accounts hold {accounts:?}"))),
    }
}

fn broken(detail: String) -> Violation {
    Violation::new("no transfer is seen in part", detail)
}

impl ShardedWatch {
    /// Whether a new watch tells some transfers; false when these took longer than history is kept
    /// (seed 836616821).
    async fn follows_transfers(&self, context: &Context) -> Result<bool, Violation> {
        let began = runtime::now();
        let (mut accounts, position) = loop {
            if let Some(found) = self.snapshot(context).await? {
                break found;
            }
        };
        let request = WatchRequest::new(self.range());
        let watched = context.watch.watch_after(request, &position).await;
        let mut stream = watched.map_err(|error| {
            Violation::new("a cluster without faults serves", error.to_string())
        })?;
        for _ in 0..ACCOUNTS {
            self.transfer(context).await?;
        }
        let found = loop {
            if let Some((found, _)) = self.snapshot(context).await? {
                break found;
            }
        };
        while accounts != found {
            match stream.next().await {
                Ok(update) => apply(&mut accounts, update)?,
                Err(WatchError::Compacted { .. }) if runtime::elapsed(began) >= context.history => {
                    return Ok(false);
                }
                Err(error) => {
                    return Err(Violation::new(
                        "a watch of the present goes on",
                        error.to_string(),
                    ));
                }
            }
        }
        Ok(true)
    }
}

#[async_trait]
impl Workload for ShardedWatch {
    fn name(&self) -> &'static str {
        "sharded_watch"
    }

    async fn prepare(&self, context: &Context) -> Result<(), Violation> {
        let open = (0..ACCOUNTS)
            .map(|account| Operation::put(self.account(account), text(OPENING_BALANCE)));
        context.retry_write(WriteCommand::Batch { operations: open.collect() }).await?;
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        if context.client.0 % 2 == 1 {
            return self.follow(&context).await;
        }
        let mut tail = Tail::default();
        while !context.stop.is_set() {
            context.think().await;
            match context.random.below(7) {
                0 => self.log.step(&context, &mut tail).await?,
                1 | 2 => drop(self.snapshot(&context).await?),
                _ => self.transfer(&context).await?,
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let followed = runtime::timeout(DELIVERY_TIMEOUT, async {
            while !self.log.read(context, &mut Tail::default()).await? {}
            while !self.follows_transfers(context).await? {}
            QuietFeed { before: &self.before, context }.check().await
        });
        followed.await.unwrap_or_else(|_| {
            Err(Violation::new("a watch tells what is there", "not within its time".to_owned()))
        })
    }
}
