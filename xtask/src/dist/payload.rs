//! The files that the archive and the Debian package have in common.

use super::licenses::{Licenses, OWN_LICENSES};
use super::{QUERY_TIMEOUT, VERSION, failed_at, recreate};
use crate::cluster::{Binaries, Profile};
use crate::exec::{output_within, require, run};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

const FEATURES: &str = "aspen-node/otlp";

/// The programs, and the licences of the code in them.
pub(crate) struct Payload {
    binaries: Binaries,
    licenses: Licenses,
}

impl Payload {
    /// Builds the programs, unless `programs` names a directory that has them.
    pub(crate) fn prepare(programs: Option<&Path>) -> Outcome<Self> {
        require("strip", "install binutils")?;
        let licenses = Licenses::collect(&["aspen-node", "aspen-cli"], FEATURES)?;
        let binaries = match programs {
            Some(directory) => Binaries::in_directory(directory),
            None => Binaries::build_with(FEATURES, Profile::Dist)?,
        };
        check_version(&binaries.node)?;
        check_version(&binaries.cli)?;
        Ok(Self { binaries, licenses })
    }

    /// Replaces `prefix` with a tree that is laid out like `/usr/local`.
    pub(crate) fn stage(&self, prefix: &Path) -> Outcome {
        recreate(prefix)?;
        stage_program(&self.binaries.node, "aspen-node", prefix)?;
        stage_program(&self.binaries.cli, "aspen", prefix)?;
        let doc = subdirectory(prefix, "share/doc/aspen")?;
        for name in OWN_LICENSES.into_iter().chain(["README.md", "CHANGELOG.md"]) {
            let source = workspace::root().join(name);
            fs::copy(&source, doc.join(name)).map_err(failed_at(&source))?;
        }
        self.licenses.write_to(&doc)
    }
}

/// Fails if the program does not run, and warns if it is from another release.
fn check_version(program: &Path) -> Outcome {
    let version = output_within(Command::new(program).arg("--version"), QUERY_TIMEOUT)
        .map_err(|error| Failure::of(program.display(), error))?;
    if !version.split_whitespace().any(|word| word == VERSION) {
        let version = version.lines().next().unwrap_or_default();
        eprintln!("warning: packaging `{version}` with the version and licences of {VERSION}");
    }
    Ok(())
}

fn stage_program(program: &Path, name: &str, prefix: &Path) -> Outcome {
    let stripped = subdirectory(prefix, "bin")?.join(name);
    run(Command::new("strip").arg("-o").arg(stripped).arg(program))?;
    run(Command::new(program).arg("manual").arg(subdirectory(prefix, "share/man/man1")?))?;
    for (shell, directory, file) in [
        ("bash", "share/bash-completion/completions", name),
        ("zsh", "share/zsh/site-functions", &format!("_{name}")),
        ("fish", "share/fish/vendor_completions.d", &format!("{name}.fish")),
    ] {
        let path = subdirectory(prefix, directory)?.join(file);
        let script = File::create(&path).map_err(failed_at(&path))?;
        run(Command::new(program).args(["completions", shell]).stdout(script))?;
    }
    Ok(())
}

fn subdirectory(prefix: &Path, name: &str) -> Outcome<PathBuf> {
    let directory = prefix.join(name);
    fs::create_dir_all(&directory).map_err(failed_at(&directory))?;
    Ok(directory)
}
