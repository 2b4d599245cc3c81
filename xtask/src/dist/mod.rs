//! `cargo xtask dist`: the release artifacts for this machine's platform.

mod licenses;
mod payload;
mod wheel;

pub(crate) use payload::Payload;

use crate::exec::{self, output_within, require};
use crate::failure::{Failure, Outcome};
use crate::{deb, workspace};
use licenses::Licenses;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const IS_LINUX: bool = cfg!(target_os = "linux");
const SHA256: &[&str] = if IS_LINUX { &["sha256sum"] } else { &["shasum", "-a", "256"] };

/// The timeout of commands that build nothing. Cargo may have to download every dependency.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1800);

/// Arguments of `cargo xtask dist`.
#[derive(clap::Args)]
pub(crate) struct DistArguments {
    /// Package the programs in this directory, instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// The cargo profile of the wheel. It reuses dependencies that were built with this profile.
    #[arg(long, value_name = "PROFILE", default_value = "dist")]
    wheel_profile: String,
    /// Passed on to cargo-deb, such as `--maintainer`.
    #[arg(last = true)]
    passed_on: Vec<OsString>,
}

pub(crate) fn run(arguments: &DistArguments) -> Outcome {
    for tool in ["tar", "gzip", SHA256[0]] {
        require(tool, "install it with the system's package manager")?;
    }
    if IS_LINUX {
        deb::require_tools()?;
    }
    wheel::check_prerequisites(&arguments.wheel_profile)?;
    let wheel_licenses = Licenses::collect(&["aspen-python"], "")?;
    let payload = Payload::prepare(arguments.programs.as_deref())?;

    let output = workspace::target().join("artifacts");
    recreate(&output)?;
    archive(&payload, &output)?;
    if IS_LINUX {
        let destination = ["--output".into(), output.clone().into()];
        deb::package(&payload, &[&destination[..], &arguments.passed_on].concat())?;
    }
    wheel::build(&arguments.wheel_profile, &wheel_licenses, &output)?;
    print!("{}", write_checksums(&output)?);
    eprintln!("to test the artifacts, run `packaging/smoke-test {}`", output.display());
    Ok(())
}

fn archive(payload: &Payload, output: &Path) -> Outcome {
    let name = format!("aspen-{VERSION}-{}", rustc_print("host-tuple")?);
    let prefix = output.join(&name);
    payload.stage(&prefix)?;
    // When root extracts an archive, the files keep their recorded owner and mode.
    exec::run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&prefix))?;
    let owner = if IS_LINUX { ["--owner=0", "--group=0"] } else { ["--uid=0", "--gid=0"] };
    let mut tar = Command::new("tar");
    tar.args(["-czf", &format!("{name}.tar.gz"), "--numeric-owner"]).args(owner).arg(&name);
    exec::run(tar.current_dir(output))?;
    fs::remove_dir_all(&prefix).map_err(failed_at(&prefix))
}

/// Writes `SHA256SUMS` for the files in `directory`, and returns its text.
fn write_checksums(directory: &Path) -> Outcome<String> {
    let mut command = Command::new(SHA256[0]);
    command.args(&SHA256[1..]).args(sorted_names(directory)?).current_dir(directory);
    let sums = output_within(&mut command, QUERY_TIMEOUT)?;
    fs::write(directory.join("SHA256SUMS"), &sums).map_err(failed_at(directory))?;
    Ok(sums)
}

fn rustc_print(item: &str) -> Outcome<String> {
    let mut rustc = Command::new("rustc");
    rustc.args(["--print", item]).current_dir(workspace::root());
    Ok(output_within(&mut rustc, QUERY_TIMEOUT)?.trim().to_owned())
}

fn sorted_names(directory: &Path) -> Outcome<Vec<OsString>> {
    let mut names: Vec<_> = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect())
        .map_err(failed_at(directory))?;
    names.sort();
    Ok(names)
}

/// Empties or creates a directory, so that no file of an earlier run is shipped.
fn recreate(directory: &Path) -> Outcome {
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(failed_at(directory))?;
    }
    fs::create_dir_all(directory).map_err(failed_at(directory))
}

fn failed_at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::of(path.display(), error)
}
