//! Positions of a watch that has been quiet for longer than the history is kept.
//!
//! Invariant: positions never go backwards, and each can be resumed for as long as history is kept.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    KeyRange, Operation, Position, Revision, WatchError, WatchRequest, WatchStream, WatchUpdate,
    WriteCommand,
};
use futures_util::future::{try_join, try_join_all};

use crate::check::{Violation, count};
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, text};

/// The number of watched keys, and of others. Each has its own partition.
const KEYS: u64 = 6;

/// A longer history is not waited out.
const HISTORY_MAX: Duration = Duration::from_secs(15);

const RESUMES: &str = "a position resumes for as long as history is kept";

/// Checks that a watch's position is not before its previous one.
pub(super) fn check_order(previous: &Position, next: &Position) -> Result<(), Violation> {
    let revisions = |position: &Position| match position {
        Position::Sole(revision) => vec![*revision],
        Position::OfShards(revisions) => {
            revisions.iter().map(|(_, at)| at).collect::<Vec<Revision>>()
        }
    };
    // After a resize, the revisions of the new shards exceed all earlier ones.
    if previous <= next || revisions(previous).iter().max() <= revisions(next).iter().min() {
        return Ok(());
    }
    Err(Violation::new("positions never go backwards", format!("{next} follows {previous}")))
}

pub(super) struct QuietFeed<'a> {
    pub(super) before: &'a str,
    pub(super) context: &'a Context,
}

impl QuietFeed<'_> {
    /// Runs on a cluster without faults.
    pub(super) async fn check(&self) -> Result<(), Violation> {
        let Context { history, random, watch, .. } = self.context;
        if history.is_zero() || *history > HISTORY_MAX {
            return Ok(());
        }
        let mut stream = watch.watch(self.request()).await.map_err(ended)?;
        let is_idle = random.one_in(2);
        let quiet = *history * 3 / 2 + Duration::from_secs(3);
        let listen = async {
            let listened = runtime::timeout(quiet, positions(&mut stream, 1)).await;
            listened.map_or(Ok(()), |early| Err(Violation::new(RESUMES, format!("{early:?}"))))
        };
        try_join(self.pass(quiet, is_idle), listen).await?;

        let began = runtime::now();
        try_join_all((0..KEYS).map(|number| self.change(number))).await?;
        let handed_out = match positions(&mut stream, KEYS as usize).await? {
            Ok(handed_out) => handed_out,
            Err(error) => return self.excuse(began, error),
        };
        self.pass((*history * 3 / 4).saturating_sub(runtime::elapsed(began)), is_idle).await?;
        try_join_all(handed_out.iter().map(|(at, rest)| self.resume(at, *rest, began))).await?;
        Ok(())
    }

    fn request(&self) -> WatchRequest {
        WatchRequest::new(KeyRange::prefix(format!("{}sharded_feed-", self.before).into_bytes()))
    }

    fn key(&self, name: &str, number: u64) -> aspen_core::Key {
        KeySpace::new(format!("{}sharded_{name}-{number}", self.before)).key("key")
    }

    /// Changes a watched key, sometimes in a commit that changes nothing in its deciding shard.
    async fn change(&self, number: u64) -> Result<(), Violation> {
        let absent = Operation::Delete { key: self.key("absent", number) };
        let mut operations = Vec::from_iter(self.context.random.one_in(2).then_some(absent));
        operations.push(Operation::put(self.key("feed", number), text("v")));
        self.context.retry_write(WriteCommand::Batch { operations }).await.map(drop)
    }

    /// Lets time pass, in which the shards are idle or change keys that are not watched.
    async fn pass(&self, time: Duration, is_idle: bool) -> Result<(), Violation> {
        let write = |number| {
            let operations = vec![Operation::put(self.key("noise", number), text("v"))];
            self.context.retry_write(WriteCommand::Batch { operations })
        };
        let noise = async {
            loop {
                try_join_all((0..KEYS).filter(|_| !is_idle).map(write)).await?;
                runtime::sleep(self.context.history / 4).await;
            }
        };
        runtime::timeout(time, noise).await.unwrap_or(Ok(()))
    }

    async fn resume(&self, at: &Position, events: usize, began: Instant) -> Result<(), Violation> {
        let resumed = match self.context.watch.watch_after(self.request(), at).await {
            Ok(mut stream) => positions(&mut stream, events).await?.map(drop),
            Err(error) => Err(error),
        };
        count(
            "sharded_watch",
            "positions resumed after a quiet time",
            usize::from(resumed.is_ok()),
        );
        resumed.or_else(|error| self.excuse(began, error))
    }

    fn excuse(&self, began: Instant, error: WatchError) -> Result<(), Violation> {
        let is_late = runtime::elapsed(began) >= self.context.history;
        if is_late && matches!(error, WatchError::Compacted { .. }) {
            Ok(())
        } else {
            Err(ended(error))
        }
    }
}

/// Positions, each with the number of events that follow it.
type HandedOut = Vec<(Position, usize)>;

/// Reads a number of events, and returns the position after each update that has some.
async fn positions(
    stream: &mut WatchStream,
    mut rest: usize,
) -> Result<Result<HandedOut, WatchError>, Violation> {
    let (mut previous, mut found) = (stream.position(), Vec::new());
    while rest > 0 {
        let update = match stream.next().await {
            Ok(update) => update,
            Err(error) => return Ok(Err(error)),
        };
        let position = stream.position();
        if let (Some(previous), Some(next)) = (&previous, &position) {
            check_order(previous, next)?;
        }
        if let WatchUpdate::Events { events, .. } = update {
            rest = rest.saturating_sub(events.len());
            found.extend(position.clone().map(|position| (position, rest)));
        }
        previous = position;
    }
    Ok(Ok(found))
}

fn ended(error: WatchError) -> Violation {
    Violation::new(RESUMES, error.to_string())
}
