//! The steps around a write that keep keys' TTLs exact.

use std::time::Duration;

use aspen_core::runtime::{self, BootInstant};
use aspen_core::{Command, LoadStep, Operation, ReadError, Transaction, WriteError, WriteFailure};

use super::clock::LeaseKeeper;
use super::{overdue, ttl_clock};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteNeeds {
    /// Its outcome may depend on which keys exist.
    observes: bool,
    /// It compares or returns keys. A plain delete does not, and must work on a full disk.
    reads: bool,
    /// It may give a key a TTL, whose start must be dated.
    pub(super) sets_ttl: bool,
    /// It may reveal a key that is already due.
    may_be_due: bool,
}

impl WriteNeeds {
    pub(crate) fn of<'a>(commands: impl IntoIterator<Item = &'a Command>) -> Self {
        let commands = commands.into_iter().map(Command::without_reserve);
        commands.fold(Self::default(), |needs, command| match command {
            Command::Load(LoadStep::Add { entries, .. }) => {
                let sets_ttl = needs.sets_ttl || entries.iter().any(|entry| entry.has_own_ttl());
                Self { sets_ttl, may_be_due: true, ..needs }
            }
            Command::PinRevision { .. } => Self { observes: true, ..needs },
            _ => command.transaction().map_or(needs, |transaction| needs.with(transaction)),
        })
    }

    fn with(mut self, transaction: &Transaction) -> Self {
        self.reads |= !transaction.compares.is_empty();
        self.observes |= !transaction.compares.is_empty() || !transaction.read_conflicts.is_empty();
        for operation in transaction.success.iter().chain(&transaction.failure) {
            self.observes |= !matches!(operation, Operation::Put { .. });
            self.reads |= matches!(operation, Operation::Get { .. } | Operation::Scan { .. });
            self.sets_ttl |= matches!(operation, Operation::PutTtl { .. });
        }
        self.may_be_due |= self.sets_ttl && transaction.tagged_ttl().is_some();
        self
    }

    /// Returns whether [`Self::before`] and [`Self::after`] would do nothing.
    pub(crate) fn are_met(self, keeper: &LeaseKeeper) -> bool {
        !self.may_be_due
            && (!self.observes || keeper.any_key_due().is_none())
            && (!self.sets_ttl || ttl_clock::knows_time(keeper, BootInstant::now()))
    }

    pub(crate) async fn before(self, keeper: &LeaseKeeper) -> Result<(), WriteError> {
        if self.observes {
            overdue::catch_up(keeper, Duration::ZERO).await.map_err(|error| match error {
                ReadError::NotLeader(hint) => WriteError::not_applied(hint),
                other => WriteError::not_applied(unavailable(other)),
            })?;
        }
        if self.sets_ttl && keeper.replica.is_leader() {
            // After a failure, the TTL starts with the next checkpoint.
            let _ = runtime::timeout(overdue::PATIENCE, ttl_clock::ensure_time(keeper)).await;
        }
        Ok(())
    }

    /// Makes sure that the caller's next request waits for the keys that the write has revealed.
    pub(crate) async fn after(self, keeper: &LeaseKeeper) {
        if self.may_be_due {
            // The expiry task reports a failure.
            let _ = keeper.update().await;
        }
    }
}

/// Refuses a command that would compare or return keys which a full disk keeps from being deleted.
pub(crate) fn require_none_stuck(
    keeper: &LeaseKeeper,
    command: &Command,
) -> Result<(), WriteFailure> {
    if WriteNeeds::of([command]).reads {
        overdue::require_none_stuck(keeper).map_err(unavailable)?;
    }
    Ok(())
}

fn unavailable(error: ReadError) -> WriteFailure {
    WriteFailure::Unavailable(match error {
        ReadError::Unavailable(why) => why,
        other => other.to_string(),
    })
}
