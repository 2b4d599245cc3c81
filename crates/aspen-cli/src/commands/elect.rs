//! The command `aspen elect`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use aspen_client::Client;
use aspen_core::{KeyValueStore, Leases, Value, Watch};
use aspen_layers::Namespace;
use aspen_layers::coordination::{
    CoordinationError, Coordinator, Election, FencingToken, Leadership,
};
use futures_util::TryStreamExt;
use serde_json::{Map, Value as Json, json};

use super::input;
use super::interrupt::Interrupts;
use super::lock::{ended_by_signal, leave};
use crate::args::coordination::ElectArgs;
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

/// How many characters of a leader's value a line shows.
const LEADER_VALUE_CHARS_MAX: usize = 200;

/// Leads until an interrupt, or prints the leaders.
pub(super) async fn run_in(
    client: &Client,
    namespace: &Namespace,
    args: ElectArgs,
    interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    run(Arc::new(client.clone()), namespace, args, interrupts, output).await
}

async fn run<S>(
    store: Arc<S>,
    namespace: &Namespace,
    args: ElectArgs,
    interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError>
where
    S: KeyValueStore + Watch + Leases + 'static,
{
    let coordinator = Coordinator::new(store).in_namespace(namespace).with_ttl(args.hold.ttl)?;
    let election = coordinator.election(args.name.as_bytes())?;
    let result = match &args.value {
        None => observe(&election, args.events, interrupts, output).await,
        Some(value) => lead(&election, value, &args, interrupts, output).await,
    };
    leave(&coordinator).await;
    result
}

async fn observe(
    election: &Election,
    events: Option<u64>,
    mut interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut leaders = election.observe();
    let mut left = events.unwrap_or(u64::MAX);
    while left > 0 {
        let next = tokio::select! {
            biased;
            next = leaders.try_next() => next?,
            _ = interrupts.next() => return Ok(()),
        };
        let Some(leader) = next else { return Ok(()) };
        print(leader.token, &leader.value, output)?;
        left -= 1;
    }
    Ok(())
}

async fn lead(
    election: &Election,
    value: &OsStr,
    args: &ElectArgs,
    mut interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    let value = input::value(value.as_bytes())?;
    let elected = tokio::select! {
        biased;
        elected = campaign(election, value.clone(), args) => elected?,
        signal = interrupts.next() => return Err(ended_by_signal(signal)),
    };
    let Some(leadership) = elected else {
        output.remark("another candidate is the leader");
        return Err(CliError::Negative);
    };
    print(leadership.token(), &value, output)?;
    tokio::select! {
        biased;
        () = leadership.lost() => return Err(CliError::Failed("leadership was lost".to_owned())),
        _ = interrupts.next() => {}
    }
    match leadership.resign().await {
        Err(CoordinationError::LeaseLost) => {
            Err(CliError::Failed("leadership was lost before resigning".to_owned()))
        }
        // The cluster cannot be reached: the leadership ends with its lease.
        _ => Ok(()),
    }
}

/// Waits to be elected; `None` on a timeout.
async fn campaign(
    election: &Election,
    value: Value,
    args: &ElectArgs,
) -> Result<Option<Leadership>, CliError> {
    let elected = match args.hold.wait {
        Some(timeout) => election.campaign_within(value, timeout).await,
        None => election.campaign(value).await,
    };
    match elected {
        Ok(leadership) => Ok(Some(leadership)),
        Err(CoordinationError::DeadlinePassed) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn print(token: FencingToken, value: &Value, output: &mut Output) -> Result<(), CliError> {
    let bytes = value.as_bytes();
    match output.is_json() {
        true => {
            let mut leader = Map::from_iter([("token".to_owned(), json!(token.get()))]);
            text::insert_bytes(&mut leader, "value", bytes);
            output.json(&Json::Object(leader))?;
        }
        false => {
            let value = output.shortened(text::escape(bytes), LEADER_VALUE_CHARS_MAX);
            output.line(format!("{token} {value}"))?;
        }
    }
    output.finish()
}

#[cfg(test)]
mod tests;
