//! Workload `sideband`: writes that are announced outside of the store.
//!
//! Invariant: a client that learns of a write outside of the store sees it in the store. Writers
//! announce acknowledged writes on a board outside of the store; a client that has read the board
//! must then find the announced write or a newer one in a linearizable read. After FoundationDB's
//! `Sideband` workload.
//!
//! Each write also names one announcement that its writer had seen. A read that shows the write
//! must also show the named one. This holds for stale reads and reads of the past, too: they may be
//! old, but never a mixture of states. A stale read shows a state that the group has been in: it is
//! not ahead of a later linearizable read, and a read at its revision shows the same.

use std::collections::BTreeMap;

use aspen_core::{
    Compare, Consistency, KeyRange, KeyValue, Operation, OperationResult, ReadRequest, Revision,
    ScanRequest, Transaction, WriteCommand,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::key_space::{KeySpace, text};
use super::runs::Runs;
use super::snapshot::RangeSnapshot;
use super::write_outcome::WriteAnswer;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// How many keys each client writes.
const OWN_KEYS: u64 = 2;

/// The number of a write: each key's writes are numbered from 1 by its only writer.
type Number = u64;

/// Acknowledged writes: the newest number of each key, and its revision.
type Board = BTreeMap<String, (Number, Revision)>;

/// The store's keys and the board beside it.
pub(super) struct Sideband {
    keys: KeySpace,
    runs: Runs,
    board: Mutex<Board>,
}

/// A write of a key: its number, and an announcement that the writer had seen.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Message {
    number: Number,
    seen: Option<(String, Number)>,
}

/// A writer, and the number and revision of the last write of each of its keys.
struct Writer {
    run: u64,
    written: Board,
}

impl Message {
    fn encode(&self) -> String {
        match &self.seen {
            Some((name, number)) => format!("{} {name} {number}", self.number),
            None => self.number.to_string(),
        }
    }

    fn decode(entry: &KeyValue) -> Option<Self> {
        let text = std::str::from_utf8(entry.value.as_bytes()).ok()?;
        match text.split(' ').collect::<Vec<_>>()[..] {
            [number] => Some(Self { number: number.parse().ok()?, seen: None }),
            [number, name, seen] => {
                let seen = Some((name.to_owned(), seen.parse().ok()?));
                Some(Self { number: number.parse().ok()?, seen })
            }
            _ => None,
        }
    }
}

impl Sideband {
    pub(super) fn new(before: &str) -> Self {
        let keys = KeySpace::new(format!("{before}sideband"));
        Self { keys, runs: Runs::default(), board: Mutex::default() }
    }

    fn range(&self) -> KeyRange {
        self.keys.range("")
    }

    /// A random announcement.
    fn announcement(&self, context: &Context) -> Option<(String, (Number, Revision))> {
        let board = self.board.lock();
        let names: Vec<_> = board.keys().collect();
        let name = *context.random.pick(&names)?;
        Some((name.clone(), board[name]))
    }

    /// Writes the next number of one of the client's keys and announces it. A write of unknown
    /// outcome is repeated until its outcome is known: its condition makes late copies fail.
    async fn announce(&self, context: &Context, writer: &mut Writer) -> Result<(), Violation> {
        let name = format!("{:04}-{}", writer.run, context.random.below(OWN_KEYS));
        let (last, revision) = writer.written.get(&name).copied().unwrap_or((0, Revision::ZERO));
        let seen = self.announcement(context).map(|(name, (number, _))| (name, number));
        let message = Message { number: last + 1, seen };
        let key = self.keys.key(&name);
        let transaction = Transaction {
            compares: vec![Compare::mod_revision(key.clone(), revision)],
            success: vec![Operation::put(key.clone(), text(message.encode()))],
            failure: vec![Operation::Get { key }],
            ..Transaction::default()
        };
        while !context.stop.is_set() {
            let command = WriteCommand::Transaction(transaction.clone());
            if let WriteAnswer::Done(outcome) = context.write(command).await? {
                let revision = match outcome.succeeded {
                    true => outcome.revision,
                    false => written_before(&message, outcome.results)?,
                };
                writer.written.insert(name.clone(), (message.number, revision));
                self.board.lock().insert(name, (message.number, revision));
                return Ok(());
            }
            context.think().await;
        }
        Ok(())
    }

    /// Reads an announced key: it must hold the announced write or a newer one.
    async fn listen(&self, context: &Context) -> Result<(), Violation> {
        let Some((name, told)) = self.announcement(context) else { return Ok(()) };
        let reply = context.read(ReadRequest::one(self.keys.key(&name))).await?;
        let Some(mut reply) = reply else { return Ok(()) };
        check_told(&name, told, reply.revision, reply.values.pop().flatten().as_ref())
    }

    /// Scans all keys: they must hold the announced writes or newer ones.
    async fn survey(&self, context: &Context) -> Result<(), Violation> {
        let board = self.board.lock().clone();
        let seen = context.observe(&self.range(), Consistency::Linearizable).await?;
        let Some(seen) = seen else { return Ok(()) };
        self.check_board(&board, &seen)
    }

    fn check_board(&self, board: &Board, seen: &RangeSnapshot) -> Result<(), Violation> {
        let found: BTreeMap<_, _> =
            seen.entries.iter().map(|entry| (entry.key.clone(), entry)).collect();
        for (name, told) in board {
            let entry = found.get(&self.keys.key(name)).copied();
            check_told(name, *told, seen.revision, entry)?;
        }
        self.check_causes(seen)
    }

    /// Reads the state of any replica, and compares it with later reads.
    async fn read_stale(&self, context: &Context) -> Result<(), Violation> {
        let stale = context.observe(&self.range(), Consistency::Stale).await?;
        let Some(stale) = stale else { return Ok(()) };
        self.check_causes(&stale)?;
        let now = context.read(ReadRequest::one(self.keys.key("any"))).await?;
        if let Some(now) = now
            && now.revision < stale.revision
        {
            let detail = format!("{} before, {} after", stale.revision, now.revision);
            return Err(Violation::new("no replica is ahead of the group", detail));
        }
        let consistency = Consistency::AtRevision(stale.revision);
        let request = ScanRequest { consistency, ..ScanRequest::new(self.range()) };
        match context.scan(request).await? {
            Some(again) if again.entries != stale.entries => {
                let (at, first, second) = (stale.revision, &stale.entries, &again.entries);
                let detail = format!("revision {at}: first {first:?}, then {second:?}");
                Err(Violation::new("a revision reads the same each time", detail))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a snapshot shows every write that its entries name.
    fn check_causes(&self, snapshot: &RangeSnapshot) -> Result<(), Violation> {
        count("sideband", "states", 1);
        let mut numbers = BTreeMap::new();
        let mut causes = Vec::new();
        for entry in &snapshot.entries {
            let message = Message::decode(entry).ok_or_else(|| garbled(entry))?;
            numbers.insert(self.keys.name(&entry.key), message.number);
            causes.extend(message.seen.map(|cause| (entry, cause)));
        }
        for (effect, (name, number)) in causes {
            let shown = numbers.get(name.as_str()).copied().unwrap_or(0);
            if shown < number {
                let at = snapshot.revision;
                let detail =
                    format!("revision {at}: {effect:?} without {name} {number}, only {shown}");
                return Err(Violation::new("an effect is never seen without its cause", detail));
            }
        }
        Ok(())
    }
}

/// Checks what was read at a key after its announcement.
fn check_told(
    name: &str,
    (number, revision): (Number, Revision),
    read_at: Revision,
    found: Option<&KeyValue>,
) -> Result<(), Violation> {
    count("sideband", "announcements", 1);
    let message = found.map(|entry| Message::decode(entry).ok_or_else(|| garbled(entry)));
    let shown = message.transpose()?.map_or(0, |message| message.number);
    if shown >= number && read_at >= revision {
        return Ok(());
    }
    let detail = format!(
        "{name}: told of number {number} at revision {revision}, read {shown} at {read_at}"
    );
    Err(Violation::new("who is told of a write sees it", detail))
}

/// The condition of a write failed: since nobody else writes the key, an earlier attempt of the
/// same write succeeded. Returns its revision.
fn written_before(message: &Message, results: Vec<OperationResult>) -> Result<Revision, Violation> {
    match results.into_iter().next() {
        Some(OperationResult::Get(Some(entry)))
            if Message::decode(&entry).as_ref() == Some(message) =>
        {
            Ok(entry.mod_revision)
        }
        other => {
            let detail = format!("{message:?} was refused because of {other:?}");
            Err(Violation::new("a key with one writer holds what it wrote", detail))
        }
    }
}

fn garbled(entry: &KeyValue) -> Violation {
    Violation::new("a key holds what was written", format!("found {entry:?}"))
}

#[async_trait]
impl Workload for Sideband {
    fn name(&self) -> &'static str {
        "sideband"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        let mut writer = Writer { run: self.runs.next(), written: Board::new() };
        while !context.stop.is_set() {
            context.think().await;
            match context.random.below(8) {
                0..=2 => self.announce(&context, &mut writer).await?,
                3..=4 => self.listen(&context).await?,
                5 => self.survey(&context).await?,
                _ => self.read_stale(&context).await?,
            }
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let board = self.board.lock().clone();
        let seen = context.retry_scan(self.range()).await?;
        self.check_board(&board, &seen)
    }
}
