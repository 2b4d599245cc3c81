//! `cargo xtask install`: builds both programs together and installs them.
//!
//! `cargo install` builds one package at a time, so it compiles their common dependencies twice.

use crate::cluster::{Binaries, Profile};
use crate::failure::{Failure, Outcome};
use rustix::fs::{Access, access};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Arguments of `cargo xtask install`.
#[derive(clap::Args)]
pub(crate) struct InstallArguments {
    /// Install into DIR/bin [default: CARGO_INSTALL_ROOT, CARGO_HOME or ~/.cargo].
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// Comma-separated features to enable, such as `otlp`.
    #[arg(long, short = 'F')]
    features: Option<String>,
}

pub(crate) fn run(arguments: &InstallArguments) -> Outcome {
    let root = arguments.root.clone().or_else(|| default_root(env::var_os));
    let bin = root.ok_or_else(|| Failure::new("HOME is not set; pass --root"))?.join("bin");
    let failed = |error| Failure::of(format!("cannot install into {}", bin.display()), error);
    let bin = writable_directory(&bin).map_err(failed)?;
    let built = match &arguments.features {
        Some(features) => Binaries::build_with(features, Profile::Release)?,
        None => Binaries::build(Profile::Release)?,
    };
    let installed = Binaries::in_directory(&bin);
    for (program, destination) in [(built.node, installed.node), (built.cli, installed.cli)] {
        replace(&program, &destination).map_err(failed)?;
        println!("installed {}", destination.display());
    }
    if !is_on_path(&bin, &env::var_os("PATH").unwrap_or_default()) {
        let bin = bin.display();
        eprintln!("hint: {bin} is not on the PATH; add it with `export PATH=\"{bin}:$PATH\"`");
    }
    Ok(())
}

fn default_root(variable: impl Fn(&'static str) -> Option<OsString>) -> Option<PathBuf> {
    let path = |name| variable(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    path("CARGO_INSTALL_ROOT")
        .or_else(|| path("CARGO_HOME"))
        .or_else(|| Some(path("HOME")?.join(".cargo")))
}

/// Creates the directory if needed, and returns its canonical path.
fn writable_directory(directory: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(directory)?;
    access(directory, Access::WRITE_OK)?;
    directory.canonicalize()
}

/// Renames a complete copy into place, so a running process keeps its old file.
fn replace(program: &Path, destination: &Path) -> io::Result<()> {
    let copy = destination.with_extension(format!("{}.tmp", std::process::id()));
    fs::copy(program, &copy)
        .and_then(|_| fs::File::open(&copy)?.sync_all())
        .and_then(|()| fs::rename(&copy, destination))
        .inspect_err(|_| drop(fs::remove_file(&copy)))
}

fn is_on_path(canonical: &Path, path: &OsStr) -> bool {
    env::split_paths(path).any(|entry| entry.canonicalize().is_ok_and(|entry| entry == canonical))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn variables_have_the_same_precedence_as_in_cargo() {
        let root = |set: &[&str]| default_root(|name| set.contains(&name).then(|| name.into()));
        let all = ["CARGO_INSTALL_ROOT", "CARGO_HOME", "HOME"];
        assert_eq!(root(&all), Some("CARGO_INSTALL_ROOT".into()));
        assert_eq!(root(&all[1..]), Some("CARGO_HOME".into()));
        assert_eq!(root(&all[2..]), Some("HOME/.cargo".into()));
        assert_eq!(default_root(|_| Some(OsString::new())), None);
    }

    #[test]
    fn replacing_a_program_leaves_the_open_file_intact() {
        let dir = env::temp_dir().join(format!("xtask-install-{}", std::process::id()));
        let (built, installed) = (dir.join("built"), dir.join("installed"));
        fs::create_dir_all(&dir).unwrap();
        fs::write(&built, "new").unwrap();
        fs::write(&installed, "old").unwrap();
        let running = fs::File::open(&installed).unwrap();
        replace(&built, &installed).unwrap();
        assert_eq!(io::read_to_string(running).unwrap(), "old");
        assert_eq!(fs::read_to_string(&installed).unwrap(), "new");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
        fs::remove_dir_all(dir).unwrap();
    }
}
