//! rustc, with the libraries that cargo has built for the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::programs::DocumentedProgram;
use crate::exec::{cargo, printable};
use crate::failure::{Failure, Outcome};
use crate::test::TARGETS;
use crate::workspace;

pub(super) struct Compiler {
    /// The flags that make the libraries available.
    flags: Vec<OsString>,
    /// Where programs are written.
    directory: PathBuf,
}

/// A message of cargo about a target that is built.
#[derive(Deserialize)]
struct Artifact {
    package_id: String,
    target: ArtifactTarget,
    profile: ArtifactProfile,
    features: Vec<String>,
    filenames: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct ArtifactTarget {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct ArtifactProfile {
    test: bool,
}

#[derive(Deserialize)]
struct WorkspaceMetadata {
    workspace_members: BTreeSet<String>,
    resolve: DependencyGraph,
}

#[derive(Deserialize)]
struct DependencyGraph {
    nodes: Vec<ResolvedPackage>,
}

#[derive(Deserialize)]
struct ResolvedPackage {
    id: String,
    dependencies: Vec<String>,
}

impl Compiler {
    /// Builds the tests, unless they are up to date.
    pub(super) fn with_libraries_of_tests() -> Outcome<Self> {
        let mut build = cargo(["test", "--no-run", "--quiet"]);
        let messages = stdout(build.args(TARGETS).arg("--message-format=json-render-diagnostics"))?;
        let artifacts = messages.lines().filter_map(|line| serde_json::from_str(line).ok());
        let libraries: Vec<Artifact> = artifacts.filter(Artifact::is_library).collect();
        let directory = workspace::target().join("documented");
        std::fs::create_dir_all(&directory)
            .map_err(|error| Failure::of(directory.display(), error))?;
        Ok(Self { flags: flags(&libraries, &nameable_packages()?), directory })
    }

    /// Returns the errors of the programs that do not compile, by their places.
    pub(super) fn check_all<'a>(
        &self,
        programs: &'a [DocumentedProgram],
    ) -> Outcome<BTreeMap<&'a str, String>> {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        let check_share = |first: usize| -> Outcome<Vec<_>> {
            let share = programs.iter().skip(first).step_by(threads);
            share.map(|program| Ok((program.place.as_str(), self.check(program)?))).collect()
        };
        std::thread::scope(|scope| {
            let spawn = |first| scope.spawn(move || check_share(first));
            let mut errors = BTreeMap::new();
            for thread in Vec::from_iter((0..threads).map(spawn)) {
                let share = thread.join().map_err(|_| Failure::new("a check panicked"))??;
                errors.extend(share.into_iter().filter_map(|(place, it)| Some((place, it?))));
            }
            Ok(errors)
        })
    }

    /// Returns the compiler's errors, if it rejects the program.
    fn check(&self, program: &DocumentedProgram) -> Outcome<Option<String>> {
        let name = program.place.replace(|letter: char| !letter.is_alphanumeric(), "_");
        let path = self.directory.join(name).with_extension("rs");
        let failed = |error| Failure::of(format!("checking {}", path.display()), error);
        std::fs::write(&path, &program.source).map_err(failed)?;
        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        rustc.args(["--edition=2024", "--emit=metadata", "--allow=warnings"]).args(&self.flags);
        rustc.arg("--out-dir").args([&self.directory, &path]).current_dir(workspace::root());
        let output = rustc.output().map_err(failed)?;
        Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

impl Artifact {
    fn is_library(&self) -> bool {
        let is_linkable = |kind: &String| ["lib", "rlib", "proc-macro"].contains(&kind.as_str());
        !self.profile.test && self.target.kind.iter().any(is_linkable)
    }
}

/// Returns the packages that a program may name: the workspace's, and their direct dependencies.
fn nameable_packages() -> Outcome<BTreeSet<String>> {
    let arguments = ["metadata", "--format-version=1", "--filter-platform=host-tuple"];
    let WorkspaceMetadata { workspace_members: members, resolve } =
        serde_json::from_str(&stdout(&mut cargo(arguments))?)
            .map_err(|error| Failure::of("the output of `cargo metadata`", error))?;
    let own = resolve.nodes.into_iter().filter(|package| members.contains(&package.id));
    Ok(own.flat_map(|package| package.dependencies.into_iter().chain([package.id])).collect())
}

fn flags(libraries: &[Artifact], nameable: &BTreeSet<String>) -> Vec<OsString> {
    let flag = |start: &str, path: &Path| OsString::from_iter([start.as_ref(), path.as_os_str()]);
    let files = libraries.iter().flat_map(|library| &library.filenames);
    let directories: BTreeSet<&Path> = files.filter_map(|file| file.parent()).collect();
    let mut flags = Vec::from_iter(directories.into_iter().map(|it| flag("-Ldependency=", it)));

    // A library that build scripts or macros use is built twice, for them with fewer features.
    let mut named = Vec::from_iter(libraries.iter().filter(|it| nameable.contains(&it.package_id)));
    named.sort_by_key(|library| library.features.len());
    let by_name = BTreeMap::from_iter(named.into_iter().map(|it| (&it.target.name, &it.filenames)));
    for (name, files) in by_name {
        flags.extend(files.iter().map(|file| flag(&format!("--extern={name}="), file)));
    }
    flags
}

/// Runs a command without a time limit, with its diagnostics on the terminal.
fn stdout(command: &mut Command) -> Outcome<String> {
    let line = printable(command);
    eprintln!("$ {line}");
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| Failure::of(format!("`{line}`"), error))?;
    if !output.status.success() {
        return Err(Failure::new(format!("`{line}` ended: {}", output.status)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
