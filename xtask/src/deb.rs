//! `cargo xtask deb`: the Debian package, by cargo-deb. `aspen-node`'s manifest lists its files.

use crate::cluster::{Binaries, Profile};
use crate::exec::{cargo, is_installed, run as run_command};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Arguments of `cargo xtask deb`.
#[derive(clap::Args)]
pub(crate) struct DebArguments {
    /// Package the programs in this directory, instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Passed on to cargo-deb, such as `--output` or `--maintainer`.
    #[arg(last = true)]
    passed_on: Vec<OsString>,
}

/// Builds the package; cargo-deb prints its path.
pub(crate) fn run(arguments: &DebArguments) -> Outcome {
    if !is_installed("cargo-deb") {
        return Err(Failure::new("cargo-deb is not installed; `cargo install cargo-deb` adds it"));
    }
    let Binaries { node, cli } = match &arguments.programs {
        Some(directory) => Binaries::in_directory(directory),
        None => Binaries::build_with("aspen-node/otlp", Profile::Dist)?,
    };
    let files = workspace::root().join("target/deb-files");
    // Pages of commands that are gone must not stay.
    let _ = fs::remove_dir_all(&files);
    stage(&node, "aspen-node", &files)?;
    stage(&cli, "aspen", &files)?;
    run_command(
        cargo(["deb", "-p", "aspen-node", "--no-build", "--no-strip"]).args(&arguments.passed_on),
    )
}

/// Puts a program with its manual pages and completions where the manifest expects them.
fn stage(program: &Path, name: &str, files: &Path) -> Outcome {
    let failed = |error| Failure::of(files.display(), error);
    let place = |folder: &str, file: &str| {
        fs::create_dir_all(files.join(folder))
            .map(|()| files.join(folder).join(file))
            .map_err(failed)
    };
    run_command(Command::new("strip").arg(program).arg("-o").arg(place("bin", name)?))?;
    run_command(Command::new(program).arg("manual").arg(files.join("man")))?;
    for (shell, file) in
        [("bash", name), ("zsh", &format!("_{name}")), ("fish", &format!("{name}.fish"))]
    {
        let script = File::create(place(shell, file)?).map_err(failed)?;
        run_command(Command::new(program).args(["completions", shell]).stdout(script))?;
    }
    Ok(())
}
