//! The command `aspen cluster replication`.

use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::RequestError;
use aspen_core::request::replication::{GetReplication, ReplicationStatus, SetReplication};
use aspen_core::{ControlError, ErrorKind, runtime};
use serde_json::json;

use crate::commands::interrupt;
use crate::exit::CliError;
use crate::output::Output;

/// How often the cluster is asked for its progress.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// How long a change may be blocked, or the cluster silent, before the command stops waiting.
const STUCK_MAX: Duration = Duration::from_secs(60);

const CONTINUES: &str =
    "the change remains in effect; `aspen cluster replication` shows its progress";

pub(crate) async fn run(
    client: &Client,
    factor: Option<u8>,
    detach: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    if let Some(factor) = factor {
        client.request(&SetReplication { factor }).await?;
    }
    let poll = async || client.request(&GetReplication).await;
    let status = match factor.filter(|_| !detach) {
        None => poll().await?,
        Some(factor) => {
            let mut interrupts = interrupt::signals()?;
            tokio::select! {
                biased;
                signal = interrupts.next() => {
                    output.remark(CONTINUES);
                    return Err(interrupt::ended_by(signal));
                }
                done = wait(factor, poll, output) => done?,
            }
        }
    };
    if !output.is_json() {
        return output.line(sentence(&status));
    }
    output.json(&json!({
        "replication": status.factor,
        "shards": status.shards,
        "shards_done": status.shards_done,
        "done": status.is_done,
        "problems": status.problems,
    }))
}

/// Polls until every shard has `factor` voters, and prints each change of the progress.
async fn wait(
    factor: u8,
    poll: impl AsyncFn() -> Result<ReplicationStatus, RequestError>,
    output: &mut Output,
) -> Result<ReplicationStatus, CliError> {
    let (mut shown, mut shards_done, mut progressed) = (String::new(), 0, runtime::now());
    loop {
        let line = match poll().await {
            Ok(status) if status.factor != factor => {
                let other = status.factor;
                return Err(CliError::Failed(format!("the factor was changed again, to {other}")));
            }
            Ok(status) if status.is_done => return Ok(status),
            Ok(status) => {
                // Copying a large shard takes long, but reports no problem.
                if status.problems.is_empty() || status.shards_done != shards_done {
                    (shards_done, progressed) = (status.shards_done, runtime::now());
                }
                sentence(&status)
            }
            Err(error) if error.kind() == ErrorKind::Unavailable => error.to_string(),
            Err(error) => return Err(CliError::from(error).at(CONTINUES)),
        };
        if runtime::now() >= progressed + STUCK_MAX {
            return Err(ControlError::Timeout(format!("{line}; {CONTINUES}")).into());
        }
        if line != shown {
            output.remark(&line);
            shown = line;
        }
        runtime::sleep(POLL_EVERY).await;
    }
}

fn sentence(status: &ReplicationStatus) -> String {
    let ReplicationStatus { factor, shards, shards_done, is_done, problems } = status;
    let voters = if *factor == 1 { "1 voter".to_owned() } else { format!("{factor} voters") };
    if *is_done {
        return format!("replication factor {factor}: every shard has {voters}");
    }
    let progress =
        format!("replication factor {factor}: {shards_done} of {shards} shards have {voters}");
    match problems.as_slice() {
        [] => progress,
        [only] => format!("{progress}; {only}"),
        [first, more @ ..] => format!("{progress}; {first} (and {} more)", more.len()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::cell::Cell;

    use super::*;
    use crate::exit::ExitStatus;

    /// Waits for factor 5 while poll number `n` gets `respond(n)`.
    async fn wait_for_five(
        respond: impl Fn(u32) -> Result<ReplicationStatus, RequestError>,
    ) -> Result<ReplicationStatus, CliError> {
        let polls = Cell::new(0);
        let sink = || Box::new(std::io::sink());
        let mut output = Output::new(false, sink()).with_remarks(sink());
        wait(5, async || respond(polls.replace(polls.get() + 1)), &mut output).await
    }

    fn status(shards_done: u16, problems: &[&str]) -> ReplicationStatus {
        let problems = problems.iter().map(|&problem| problem.to_owned()).collect();
        ReplicationStatus { factor: 5, shards: 2, shards_done, is_done: shards_done == 2, problems }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_copy_and_a_short_outage_are_waited_for() {
        let done = wait_for_five(|poll| match poll {
            0..1_000 => Ok(status(0, &[])),
            1_000..1_020 => Err(RequestError::new(ErrorKind::Unavailable, "no leader")),
            _ => Ok(status(2, &[])),
        });
        assert!(done.await.unwrap().is_done);
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_change_fails_with_the_reason_and_stays_in_force() {
        let error = wait_for_five(|_| Ok(status(1, &["node 5 is offline"]))).await.unwrap_err();
        let text = error.to_string();
        assert!(text.contains("node 5 is offline") && text.contains("remains in effect"), "{text}");
        assert_eq!(error.status(), ExitStatus::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn another_change_is_not_taken_for_success() {
        let other = |_| Ok(ReplicationStatus { factor: 3, ..status(2, &[]) });
        assert!(wait_for_five(other).await.unwrap_err().to_string().contains("again, to 3"));
    }
}
