//! The `aspen` command-line tool: key-value access, cluster administration, import and export, and
//! benchmarks.
//!
//! See the README to get started, and `aspen --help` for the list of commands. To use Aspen from
//! Rust, start with the `aspen-db` crate.
//!
//! * `args` defines the command line, with one file per command family. `commands` implements the
//!   commands in files with the same names.
//! * Commands print tables by default, and JSON with `--json`. The exit code (`exit`) reports the
//!   outcome. If the output pipe is closed, the command exits silently.
//! * `aspen-import` reads all text input, and runs imports and exports.
//!
//! Architecture invariant: this crate, including the layers that it uses, accesses a cluster only
//! through `aspen-client`.

mod args;
mod bench;
mod cluster_sample;
mod commands;
mod exit;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod key_names;
mod outage;
mod output;
mod progress_bar;

use std::process::ExitCode;
use std::time::Duration;

use aspen_client::Ticket;
use aspen_text::{removal, text, txn};
use clap::Parser;

use crate::args::Cli;
use crate::exit::CliError;

/// Runs the program with the process's arguments and returns its exit code.
pub fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) if Ticket::redact(&error.to_string()) == error.to_string() => error.exit(),
        Err(error) => {
            eprint!("{}", Ticket::redact(&error.to_string()));
            std::process::exit(error.exit_code())
        }
    };
    init_tracing();
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if let Some(message) = error.message() {
                eprintln!("aspen: {}", text::printable(Ticket::redact(&message).as_bytes()));
            }
            ExitCode::from(error.status().code())
        }
    }
}

fn run(cli: Cli) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(aspen_core::runtime::worker_threads())
        .enable_all()
        .build()
        .map_err(CliError::io("cannot start the runtime"))?;
    // Only an explicit timeout ends a request that is still crossing a slow link.
    let progress =
        cli.global.timeout.is_none().then(aspen_core::runtime::progress::Progress::default);
    let command = Box::pin(commands::run(cli));
    let result = match progress {
        Some(progress) => runtime.block_on(progress.scope(command)),
        None => runtime.block_on(command),
    };
    // A thread may still wait for a line of standard input; the process does not.
    runtime.shutdown_timeout(Duration::from_millis(100));
    result
}

/// iroh's relay transport logs an error when the runtime shuts down, and no other.
const LOG_DEFAULT: &str = "error,aspen_backup=warn,aspen_s3=warn,aspen_listener=warn,\
    aspen_core::runtime::trace::slow_query=warn,\
    iroh::socket::transports::relay=off,iroh::socket::transports::relay::actor=error";

/// Logs go to standard error, at the level of `ASPEN_LOG` (by default `error`, and the
/// warnings of backups, servers and slow queries).
fn init_tracing() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("ASPEN_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(LOG_DEFAULT));
    let is_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
    tracing_subscriber::fmt()
        .with_ansi(is_terminal)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .init();
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::filter::Targets;

    #[test]
    fn the_default_log_hides_only_the_shutdown_error_of_relays()
    -> Result<(), Box<dyn std::error::Error>> {
        let (filter, error) = (super::LOG_DEFAULT.parse::<Targets>()?, "error".parse()?);
        assert!(!filter.would_enable("iroh::socket::transports::relay", &error));
        assert!(filter.would_enable("iroh::socket::transports::relay::actor", &error));
        assert!(filter.would_enable("iroh::socket", &error));
        Ok(())
    }
}
