//! The commands `aspen completions` and `aspen manual`.

use std::path::Path;

use clap::CommandFactory;

use crate::args::Cli;
use crate::exit::CliError;
use crate::output::Output;

pub(super) fn run(shell: clap_complete::Shell, output: &mut Output) -> Result<(), CliError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "aspen", &mut script);
    output.raw_line(script.strip_suffix(b"\n").unwrap_or(&script))
}

pub(super) fn write_manual(dir: &Path) -> Result<(), CliError> {
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir));
    written.map_err(CliError::io(format!("cannot write to {}", dir.display())))
}
