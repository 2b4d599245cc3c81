//! Commands of the program `aspen-node`.

mod flags;
mod recover;
mod serve;
mod signals;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use aspen_core::runtime::worker_threads;
use aspen_net::Ticket;
use aspen_node::{Config, Layers, check_dir, flush_traces, init_cluster};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::flags::{Command, Flags, program};
use self::recover::recover;
use self::serve::serve;

/// The exit code of a node that could not start, and of a check that found something.
pub(crate) const FAILED: u8 = 1;

/// How long `init` waits for the node.
const INIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) type Failure = Box<dyn std::error::Error>;

const SEE_DAMAGE: &str = "see \"Damaged files\" in docs/recovery.md";

/// Runs the program.
pub(crate) fn run_program() -> ExitCode {
    let outcome = Flags::parse(std::env::args_os()).and_then(run);
    outcome.unwrap_or_else(|error| {
        eprintln!("aspen-node: {}", Ticket::redact(&error.to_string()));
        ExitCode::from(FAILED)
    })
}

fn run(flags: Flags) -> Result<ExitCode, Failure> {
    raise_open_files_limit();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(worker_threads()).enable_all().build()?;
    let code = runtime.block_on(async {
        match &flags.command {
            Command::Init { dir } => {
                let cluster = init_cluster(dir, INIT_TIMEOUT).await?;
                println!("the node is a member of cluster {cluster}");
                Ok(ExitCode::SUCCESS)
            }
            Command::Check { dir } => check(dir).await,
            Command::Recover { dir, above, yes } => recover(dir, *above, *yes).await,
            Command::PrintConfig => {
                print!("{}", config(&flags)?.to_toml()?);
                Ok(ExitCode::SUCCESS)
            }
            Command::Completions(shell) => {
                let mut script = Vec::new();
                clap_complete::generate(*shell, &mut program(), "aspen-node", &mut script);
                std::io::stdout().write_all(&script)?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Manual { dir } => {
                std::fs::create_dir_all(dir)?;
                clap_mangen::generate_to(program(), dir)?;
                Ok(ExitCode::SUCCESS)
            }
            Command::Serve => serve(config(&flags)?).await,
        }
    });
    // A blocking call that hangs, on a dead disk for instance, must not keep the process.
    runtime.shutdown_background();
    flush_traces();
    code
}

/// Each shard keeps several files open, so the usual soft limit of 1,024 is soon reached.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    // If this fails, the node works within the old limit and reports the files it cannot open.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

fn config(flags: &Flags) -> Result<Config, Failure> {
    let layers = match &flags.config {
        Some(path) => Layers::new().file(path)?,
        None => Layers::new(),
    };
    let settings = flags.settings.iter().map(|(name, text)| (*name, text.as_str()));
    let layers = layers.environment(environment())?.texts("flag", settings)?;
    // Logging is not set up yet: its settings are among these.
    layers.warnings().iter().for_each(|warning| eprintln!("aspen-node: {warning}"));
    Ok(layers.sized_for_machine().build()?)
}

/// Variables that are not Unicode are not settings of Aspen.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

async fn check(dir: &Path) -> Result<ExitCode, Failure> {
    let findings = check_dir(dir).await?;
    for line in &findings.checked {
        println!("ok: {line}");
    }
    for line in &findings.problems {
        println!("problem: {line}");
    }
    if findings.problems.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!(
        "A running node rebuilds a damaged state from another replica, unless its group is \
         disputed; {SEE_DAMAGE}."
    );
    Ok(ExitCode::from(FAILED))
}
