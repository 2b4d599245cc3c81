//! The command `aspen lock`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{KeyValueStore, Leases, Watch, runtime};
use aspen_layers::Namespace;
use aspen_layers::coordination::{CoordinationError, Coordinator, Guard, Lock};
use rustix::process::Signal;
use serde_json::json;
use tokio::process::Command;

use super::interrupt::Interrupts;
use super::job::Job;
use crate::args::coordination::{HoldArgs, LockArgs};
use crate::exit::CliError;
use crate::output::Output;

/// The environment variables with the fencing token and the lock's name.
const TOKEN_VARIABLE: &str = "ASPEN_LOCK_TOKEN";
const NAME_VARIABLE: &str = "ASPEN_LOCK_NAME";

/// How long a command that gives up waits until its place in the queue is free. Usually that takes
/// a request; without the cluster, the place ends with its lease.
const LEAVING_TIMEOUT: Duration = Duration::from_secs(3);

/// The exit code that shells report for a command ended by a signal, less the signal's number.
const SIGNALLED_CODE: i32 = 128;

/// Holds a lock while a command runs.
pub(super) async fn run_in(
    client: &Client,
    namespace: &Namespace,
    args: LockArgs,
    interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    run(Arc::new(client.clone()), namespace, args, interrupts, output).await
}

async fn run<S>(
    store: Arc<S>,
    namespace: &Namespace,
    args: LockArgs,
    interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError>
where
    S: KeyValueStore + Watch + Leases + 'static,
{
    let coordinator = Coordinator::new(store).in_namespace(namespace).with_ttl(args.hold.ttl)?;
    let coordinator = coordinator.with_identity(super::input::value(identity().await.as_bytes())?);
    let lock = coordinator.lock(args.name.as_bytes())?;
    let result = run_with(&lock, args, interrupts, output).await;
    leave(&coordinator).await;
    result
}

/// Returns `PID@HOST`, which `aspen locks` shows.
async fn identity() -> String {
    let host = runtime::spawn_blocking(|| std::fs::read_to_string("/proc/sys/kernel/hostname"));
    format!(
        "{}@{}",
        std::process::id(),
        host.await.flatten().as_deref().map_or("unknown", str::trim)
    )
}

/// Waits until nothing is held any more: what was dropped is given up in the background.
pub(super) async fn leave(coordinator: &Coordinator) {
    let _ = runtime::timeout(LEAVING_TIMEOUT, coordinator.released()).await;
}

async fn run_with(
    lock: &Lock,
    args: LockArgs,
    mut interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    let taken = tokio::select! {
        biased;
        taken = take(lock, args.no_wait, args.hold) => taken?,
        signal = interrupts.next() => return Err(ended_by_signal(signal)),
    };
    let Some(guard) = taken else {
        output.remark("the lock is already held");
        return Err(CliError::Negative);
    };
    let result = match args.command.split_first() {
        Some((program, arguments)) => {
            let mut command = Command::new(program);
            command.args(arguments).env(NAME_VARIABLE, &args.name);
            run_under(&guard, command, program, &mut interrupts).await
        }
        None => hold(&guard, &mut interrupts, output).await,
    };
    release(guard).await.and(result)
}

/// Takes the lock; `None` when it is not free in time.
async fn take(lock: &Lock, no_wait: bool, hold: HoldArgs) -> Result<Option<Guard>, CliError> {
    let taken = match hold.wait {
        _ if no_wait => return Ok(lock.try_lock().await?),
        Some(timeout) => lock.lock_within(timeout).await,
        None => lock.lock().await,
    };
    match taken {
        Ok(guard) => Ok(Some(guard)),
        Err(CoordinationError::DeadlinePassed) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Runs a command until it ends or the lock is lost.
async fn run_under(
    guard: &Guard,
    mut command: Command,
    program: &OsString,
    interrupts: &mut Interrupts,
) -> Result<(), CliError> {
    command.env(TOKEN_VARIABLE, guard.token().to_string());
    let failed = || CliError::io(format!("cannot run {}", program.display()));
    let mut job = Job::start(command).map_err(failed())?;
    loop {
        tokio::select! {
            biased;
            () = guard.lost() => {
                job.kill().await;
                let detail = "the lock was lost; the command was killed";
                return Err(CliError::Failed(detail.to_owned()));
            }
            ended = job.ended() => return check_exit_status(ended.map_err(failed())?),
            signal = interrupts.next() => job.signal(signal),
        }
    }
}

fn check_exit_status(status: ExitStatus) -> Result<(), CliError> {
    let code = status.code().or(status.signal().map(|signal| SIGNALLED_CODE + signal));
    match code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1) {
        0 => Ok(()),
        code => Err(CliError::Command(code)),
    }
}

/// The exit code after a signal that ends this process.
pub(super) fn ended_by_signal(signal: Signal) -> CliError {
    CliError::Command(u8::try_from(SIGNALLED_CODE + signal.as_raw()).unwrap_or(1))
}

/// Prints the token and holds the lock until a signal, or until it is lost.
async fn hold(
    guard: &Guard,
    interrupts: &mut Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    match output.is_json() {
        true => output.json(&json!({"token": guard.token().get()}))?,
        false => output.line(guard.token())?,
    }
    output.finish()?;
    tokio::select! {
        biased;
        () = guard.lost() => Err(CliError::Failed("the lock was lost".to_owned())),
        _ = interrupts.next() => Ok(()),
    }
}

/// Releases the lock. Its loss is an error only if it was not reported before. An unreachable
/// cluster is no error, since the lock ends with its lease.
async fn release(guard: Guard) -> Result<(), CliError> {
    let was_held = guard.is_held();
    match guard.release().await {
        Err(CoordinationError::LeaseLost) if was_held => {
            Err(CliError::Failed("the lock was lost before the command ended".to_owned()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
