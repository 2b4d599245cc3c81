//! The option `--processes`: copies of this program, each of which runs some of the clients.
//!
//! A child connects and prints an empty line. When all have done so, the parent sends each the Unix
//! time at which the warm-up starts. A child then prints its result as one line of JSON. It exits
//! early if its input is closed, so it does not outlive the parent.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::measured::Measured;
use super::{Target, measure};
use crate::args::GlobalArgs;
use crate::args::bench::BenchArgs;
use crate::exit::CliError;
use crate::output::Output;

/// Replaces a ticket file by its contents. It may be a pipe, which only one process can read.
pub(super) fn read_ticket_file(global: &GlobalArgs) -> Result<GlobalArgs, CliError> {
    let mut global = global.clone();
    if global.ticket_file.is_some() {
        global.ticket = Some(crate::commands::ticket_text(&global)?);
        global.ticket_file = None;
    }
    Ok(global)
}

/// Runs the clients in child processes, and merges their results.
pub(super) async fn run(global: &GlobalArgs, args: &BenchArgs) -> Result<Measured, CliError> {
    let spawn = |index| ClientProcess::spawn(command(global, args, index)?);
    let mut children = (0..args.process_count()).map(spawn).collect::<Result<Vec<_>, _>>()?;
    for child in &mut children {
        next_line(&mut child.output).await?;
    }
    let start = format!("{}\n", runtime::unix_time_ms());
    for child in &mut children {
        child.input.write_all(start.as_bytes()).await.map_err(failed)?;
    }
    let mut total = Measured::new();
    for child in &mut children {
        let result = next_line(&mut child.output).await?;
        total.merge(&serde_json::from_str(&result).map_err(failed)?);
        // Only the CPU time of a child that was waited for counts as the parent's.
        child.process.wait().await.map_err(failed)?;
    }
    Ok(total)
}

/// Runs the clients of a child process.
pub(super) async fn run_child(
    stores: &[Arc<dyn Target>],
    args: &BenchArgs,
    input: impl AsyncRead + Unpin,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut input = BufReader::new(input).lines();
    output.line("")?;
    // Flushes the line, for which the parent waits.
    output.finish()?;
    let start_ms: u64 = next_line(&mut input).await?.parse().map_err(failed)?;
    let late = Duration::from_millis(runtime::unix_time_ms().saturating_sub(start_ms));
    let start = runtime::now().checked_sub(late).ok_or_else(|| failed("invalid start time"))?;
    let measured = tokio::select! {
        measured = measure::run(stores, args, start) => measured?,
        _ = input.next_line() => return Err(failed("its parent has exited")),
    };
    output.line(serde_json::to_string(&measured).map_err(failed)?)
}

/// Returns the command of a child. Secrets go in its environment, which other users cannot read.
pub(super) fn command(
    global: &GlobalArgs,
    args: &BenchArgs,
    index: u32,
) -> Result<Command, CliError> {
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.args([
        "bench".to_owned(),
        format!("--workload={}", args.workload),
        format!("--clients={}", args.clients),
        format!("--processes={}", args.processes),
        format!("--process-index={index}"),
        format!("--seconds={}", args.seconds),
        format!("--warm-up={}", args.warm_up),
        format!("--keys={}", args.keys),
        format!("--partition-keys={}", args.partition_keys),
        format!("--value-bytes={}", args.value_bytes),
        format!("--connections={}", args.connections),
    ]);
    command.args(args.rate.map(|rate| format!("--rate={rate}")));
    command.args(args.open_loop.then_some("--open-loop"));
    command.args(args.distribution.map(|distribution| format!("--distribution={distribution}")));
    command.args(global.timeout.map(|timeout| format!("--timeout={}ms", timeout.as_millis())));
    command.envs(global.ticket.as_ref().map(|ticket| ("ASPEN_TICKET", ticket)));
    command.envs(global.relay_url.as_ref().map(|url| ("ASPEN_RELAY_URL", url)));
    Ok(command)
}

/// A running child. It is killed when dropped.
struct ClientProcess {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl ClientProcess {
    fn spawn(mut command: Command) -> Result<Self, CliError> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().map_err(failed)?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (input, output) = pipes.ok_or_else(|| failed("it has no pipes"))?;
        Ok(Self { process, input, output: BufReader::new(output).lines() })
    }
}

async fn next_line(
    lines: &mut Lines<BufReader<impl AsyncRead + Unpin>>,
) -> Result<String, CliError> {
    lines.next_line().await.map_err(failed)?.ok_or_else(|| failed("its pipe was closed early"))
}

fn failed(cause: impl std::fmt::Display) -> CliError {
    CliError::Failed(format!("a client process failed: {cause}"))
}
