//! Writes, applied exactly once through a session.

use std::sync::Arc;

use aspen_core::{
    ClientId, Command, CommitStep, LoadStep, Rejection, Reply, TransactionOutcome, WriteCommand,
    WriteError, WriteFailure, runtime,
};

use crate::ShardClient;
use crate::operations::propose::{
    AnyCommand, ProposalAnswer, ProposeCall, is_clean_up, transaction_bytes,
};
use crate::retry::admission::{Permit, Priority};
use crate::retry::deadline::Deadline;
use crate::routing::group::window_share;
use crate::session::Session;

impl ShardClient {
    /// Runs a write. See the trait for its meaning.
    pub(crate) async fn write_once(
        &self,
        command: WriteCommand,
    ) -> Result<TransactionOutcome, WriteError> {
        let transaction = command.into_transaction()?;
        match self.propose_once(Command::Transaction(transaction)).await? {
            Reply::Transaction(outcome) => Ok(outcome),
            other => Err(WriteError::maybe_applied(wrong_reply("Transaction", &other))),
        }
    }

    /// Runs a command exactly once; returns its reply, which is no rejection.
    pub(crate) async fn propose_once(&self, command: Command) -> Result<Reply, WriteError> {
        self.propose_any_once(AnyCommand::Native(command)).await
    }

    pub(crate) async fn propose_any_once(&self, command: AnyCommand) -> Result<Reply, WriteError> {
        let options = &self.shared.options;
        let is_long = matches!(&command, AnyCommand::Etcd(command) if command.deletes_range());
        let timeout = if is_long { options.control_timeout() } else { options.request_timeout() };
        let deadline = Deadline::after(timeout);
        // Loads and the gateway have byte budgets of their own.
        let bytes = if let AnyCommand::Native(it) = &command { transaction_bytes(it) } else { 0 };
        let (priority, mut large) = (priority(&command), None);
        // A decide that waits for a failed shard would keep its locks in the healthy ones.
        let is_exempt = matches!(&command, AnyCommand::Native(command) if is_clean_up(command));
        let breaker = (!is_exempt).then_some(&self.group.write_breaker);
        let pass = self.pass(breaker).map_err(WriteFailure::Unavailable);
        let pass = pass.map_err(WriteError::not_applied)?;
        if let Some(share) = window_share(bytes) {
            let full = || overloaded("too many large writes are in flight (WRITE_WINDOW_BYTES)");
            let entering = self.group.write_bytes.enter(share, priority, deadline);
            large = Some(entering.await.ok_or_else(full)?);
        }
        let permit = self.group.writes.enter(1, priority, deadline).await.ok_or_else(|| {
            let limit = options.writes_in_flight_max;
            overloaded(&format!("{limit} writes are in flight, and too many are waiting"))
        })?;
        let reply = self.propose_in_session(command, deadline).await;
        large.into_iter().chain([permit]).for_each(Permit::finish);
        pass.end_write(reply.as_ref().err());
        reply
    }

    /// Runs a step of a load. Steps are idempotent, so one that has lost its session is repeated.
    pub(crate) async fn propose_load(&self, step: LoadStep) -> Result<Reply, WriteError> {
        match self.propose_once(Command::Load(step.clone())).await {
            Err(lost) if lost.failure == WriteFailure::Rejected(Rejection::SessionExpired) => {
                let repeated = self.propose_once(Command::Load(step)).await;
                repeated.map_err(|error| WriteError { applied: lost.applied, ..error })
            }
            reply => reply,
        }
    }

    /// Sends the command in the group's session; in a new one when the group has dropped the
    /// session before it can have seen this one.
    async fn propose_in_session(
        &self,
        command: AnyCommand,
        deadline: Deadline,
    ) -> Result<Reply, WriteError> {
        loop {
            let session = self.session(deadline).await?;
            let write = deadline.limit(session.begin()).await.map_err(|_| {
                overloaded("an older write is stuck and is blocking the session's window")
            })?;
            let proposing = match command.clone() {
                AnyCommand::Native(it) => ProposeCall::new(self, Some(write.stamp), it, deadline),
                AnyCommand::Etcd(it) => ProposeCall::etcd(self, write.stamp, it, deadline)?,
            };
            let answer = proposing.run().await?;
            if answer.reply != Reply::Rejected(Rejection::SessionExpired) {
                return outcome(answer);
            }
            self.group.session.discard(&session);
            if answer.sent_before {
                return outcome(answer);
            }
        }
    }

    /// The group's session, opened when there is none.
    async fn session(&self, deadline: Deadline) -> Result<Arc<Session>, WriteError> {
        let open = &self.group.session;
        if let Some(session) = open.current() {
            return Ok(session);
        }
        let _opening = deadline.limit(open.opening.lock()).await.map_err(|_| {
            // Another write has made the attempts.
            let cause = self.shared.routes.latest_failure().map(|cause| format!("; {cause}"));
            let failure = format!("opening a session{}", cause.unwrap_or_default());
            timed_out(deadline.describe(Some(&failure)))
        })?;
        if let Some(session) = open.current() {
            return Ok(session);
        }
        let client = ClientId::new(runtime::random_bytes());
        self.open_session(client, deadline).await?;
        let session = Session::new(client);
        open.set(session.clone());
        Ok(session)
    }

    /// Opens a session. Whatever the error, the caller's write has not been sent.
    async fn open_session(&self, client: ClientId, deadline: Deadline) -> Result<(), WriteError> {
        let command = Command::OpenSession { client };
        let answer = ProposeCall::new(self, None, command, deadline)
            .run()
            .await
            .map_err(|error| WriteError::not_applied(error.failure))?;
        match answer.reply {
            Reply::SessionOpen => Ok(()),
            Reply::Rejected(rejection) => Err(WriteError::not_applied(rejection)),
            other => Err(WriteError::not_applied(wrong_reply("OpenSession", &other))),
        }
    }
}

/// The later steps of a cross-shard commit release locks, and complete work that was admitted.
fn priority(command: &AnyCommand) -> Priority {
    match command {
        AnyCommand::Native(Command::Commit(CommitStep::Prepare { .. })) => Priority::Normal,
        AnyCommand::Native(Command::Commit(_)) => Priority::Urgent,
        _ => Priority::Normal,
    }
}

/// Turns a reply into the caller's result.
///
/// A rejection means that nothing happened, with two exceptions: a session that expired after an
/// earlier attempt was sent leaves the outcome unknown, and `ResultDropped` says that the write
/// *did* happen although its result is gone. Both are `Applied::Maybe`, which is the strongest that
/// the type can say; the failure inside tells them apart.
fn outcome(answer: ProposalAnswer) -> Result<Reply, WriteError> {
    match answer.reply {
        Reply::Rejected(rejection) => Err(match &rejection {
            Rejection::ResultDropped { .. } => WriteError::maybe_applied(rejection),
            Rejection::SessionExpired | Rejection::OutsideWindow { .. } if answer.sent_before => {
                WriteError::maybe_applied(rejection)
            }
            _ => WriteError::not_applied(rejection),
        }),
        reply => Ok(reply),
    }
}

pub(crate) fn wrong_reply(command: &str, reply: &Reply) -> WriteFailure {
    WriteFailure::Bug(format!("unexpected reply to {command}: {reply:?}"))
}

fn overloaded(detail: &str) -> WriteError {
    WriteError::not_applied(WriteFailure::Overloaded(detail.to_owned()))
}

fn timed_out(detail: String) -> WriteError {
    WriteError::not_applied(WriteFailure::Timeout(detail))
}
