//! The packages of the workspace that a run of checks covers.

use crate::exec::{cargo, output_within};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The time limit of git and cargo, which answer from the disk.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// Directories that belong to no package. Their files affect only the tests that read them.
const OUTSIDE: [&str; 3] = ["docs/", "fuzz/", "bench/"];

/// The tests of real clusters, a module for each topic.
const PROCESS_TESTS: &str = "tests/tests/process/";

/// The tests that a run covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All of them.
    Workspace,
    /// Those of some packages.
    Changed {
        packages: BTreeSet<String>,
        /// The modules of [`PROCESS_TESTS`] that were edited, or that read an edited file.
        process_tests: BTreeSet<String>,
    },
}

impl Scope {
    /// The tests that the changes since the merge base with `base` affect, committed or not.
    pub(crate) fn changed_since(base: &str) -> Outcome<Self> {
        let past = git(&["merge-base", base, "HEAD"])?;
        let mut files = git(&["diff", "--name-only", "--no-renames", past.trim()])?;
        files += &git(&["ls-files", "--others", "--exclude-standard"])?;
        let pattern = r#""/?(\.\./)+[^"]*""#;
        let references = git(&["grep", "--untracked", "-oE", pattern, "--", "*.rs"])?;
        let metadata = ["metadata", "--no-deps", "--format-version", "1"];
        let metadata = output_within(&mut cargo(metadata), ANSWERED_WITHIN)?;
        let metadata: Metadata = serde_json::from_str(&metadata)
            .map_err(|error| Failure::of("`cargo metadata` printed something else", error))?;
        let layout = Packages { packages: &metadata.packages, root: &workspace::root() };
        Ok(layout.affected(&files.lines().collect::<Vec<_>>(), &references))
    }

    /// The names of the packages, or `None` for the whole workspace.
    pub(crate) fn packages(&self) -> Option<Vec<&str>> {
        match self {
            Self::Workspace => None,
            Self::Changed { packages, .. } => Some(packages.iter().map(String::as_str).collect()),
        }
    }

    /// Narrows a nextest filter to these packages.
    pub(crate) fn restrict(&self, filter: &str) -> String {
        let Some(packages) = self.packages() else { return filter.to_owned() };
        let packages: Vec<_> = packages.iter().map(|name| format!("package(={name})")).collect();
        format!("({}) and ({filter})", packages.join(" or "))
    }

    pub(crate) fn edited_process_tests(&self) -> impl Iterator<Item = &String> {
        let modules = match self {
            Self::Workspace => None,
            Self::Changed { process_tests, .. } => Some(process_tests),
        };
        modules.into_iter().flatten()
    }

    pub(crate) fn includes(&self, package: &str) -> bool {
        self.packages().is_none_or(|names| names.contains(&package))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.packages().is_some_and(|names| names.is_empty())
    }
}

pub(crate) fn git(arguments: &[&str]) -> Outcome<String> {
    let mut command = Command::new("git");
    output_within(command.args(arguments).current_dir(workspace::root()), ANSWERED_WITHIN)
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
}

struct Packages<'a> {
    packages: &'a [Package],
    root: &'a Path,
}

impl Packages<'_> {
    /// The tests that `files` affect. `references` has a line `source:"path"` for each relative
    /// path in the code. A file of no package, such as the lock file, affects all tests.
    fn affected(&self, files: &[&str], references: &str) -> Scope {
        let (mut rebuilt, mut tested) = (BTreeSet::new(), BTreeSet::new());
        for file in files.iter().filter(|file| !is_outside(file)) {
            let Some(package) = self.owner(file) else { return Scope::Workspace };
            let is_test = self.root.join(file).starts_with(package.directory().join("tests"));
            if is_test { &mut tested } else { &mut rebuilt }.insert(package.name.clone());
        }
        let readers = self.readers(files, references);
        let reading = readers.iter().filter_map(|source| self.owner(source));
        tested.extend(reading.map(|package| package.name.clone()));
        tested.extend(self.with_dependents(rebuilt));
        let module = |file: &&str| {
            Some(file.strip_prefix(PROCESS_TESTS)?.split(['/', '.']).next()?.to_owned())
        };
        let process_tests = files.iter().chain(&readers).filter_map(module).collect();
        Scope::Changed { packages: tested, process_tests }
    }

    /// The sources that name one of `files`, or a directory above it.
    fn readers<'a>(&self, files: &[&str], references: &'a str) -> Vec<&'a str> {
        let reader = |line: &'a str| {
            let (source, literal) = line.split_once(':')?;
            let literal = literal.trim_matches('"').trim_start_matches('/');
            // `include_str!` starts at the source's directory, and tests at their package's.
            let bases = [self.root.join(source).parent()?, self.owner(source)?.directory()]
                .map(|base| resolve(base, literal));
            let is_named = |file: &&str| {
                bases
                    .iter()
                    .any(|named| named != self.root && self.root.join(file).starts_with(named))
            };
            files.iter().any(is_named).then_some(source)
        };
        references.lines().filter_map(reader).collect()
    }

    fn with_dependents(&self, mut names: BTreeSet<String>) -> BTreeSet<String> {
        loop {
            let known = names.len();
            let dependent = |package: &&Package| {
                // The process tests run the command, which is no dependency to cargo.
                (package.name == "aspen-tests" && names.contains("aspen-cli"))
                    || package.dependencies.iter().any(|other| names.contains(&other.name))
            };
            let dependents = self.packages.iter().filter(dependent);
            let dependents: Vec<_> = dependents.map(|package| package.name.clone()).collect();
            names.extend(dependents);
            if names.len() == known {
                return names;
            }
        }
    }

    fn owner(&self, file: &str) -> Option<&Package> {
        self.packages.iter().find(|package| self.root.join(file).starts_with(package.directory()))
    }
}

/// Appends a relative path to `base`, without `..` in the result.
fn resolve(base: &Path, relative: &str) -> PathBuf {
    let mut path = base.to_owned();
    for part in relative.split('/') {
        if part == ".." {
            path.pop();
        } else {
            path.push(part);
        }
    }
    path
}

fn is_outside(file: &str) -> bool {
    let page = !file.contains('/') && (file.ends_with(".md") || file.starts_with("LICENSE"));
    page || OUTSIDE.iter().any(|directory| file.starts_with(directory))
}

impl Package {
    fn directory(&self) -> &Path {
        self.manifest_path.parent().unwrap_or(&self.manifest_path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFERENCES: &str = r#"crates/a/src/lib.rs:"../../../docs/a.md"
crates/b/src/lib.rs:"../README.md"
crates/d/src/lib.rs:"../../../README.md"
tests/tests/process/alerts.rs:"/../docs/monitoring""#;

    fn scope(files: &[&str]) -> Scope {
        let package = |name: &str, directory: &str, dependencies: &[&str]| Package {
            name: name.into(),
            manifest_path: format!("/workspace/{directory}/Cargo.toml").into(),
            dependencies: dependencies
                .iter()
                .map(|&name| Dependency { name: name.into() })
                .collect(),
        };
        // In this order a single pass over the packages would miss what depends on `b`.
        let packages = &[
            package("c", "crates/c", &["b"]),
            package("b", "crates/b", &["a", "serde"]),
            package("a", "crates/a", &[]),
            package("d", "crates/d", &[]),
            package("aspen-tests", "tests", &[]),
            package("aspen-cli", "crates/aspen-cli", &[]),
        ];
        Packages { packages, root: Path::new("/workspace") }.affected(files, REFERENCES)
    }

    fn packages(names: &[&str]) -> Scope {
        let packages = names.iter().map(|&name| name.into()).collect();
        Scope::Changed { packages, process_tests: BTreeSet::new() }
    }

    #[test]
    fn a_change_concerns_its_package_and_all_that_depend_on_it() {
        assert_eq!(scope(&["crates/a/src/lib.rs"]), packages(&["a", "b", "c"]));
        assert_eq!(scope(&["crates/c/src/lib.rs", "crates/d/README.md"]), packages(&["c", "d"]));
        assert_eq!(scope(&["crates/a/tests/a.rs"]), packages(&["a"]));
        let command = scope(&["crates/aspen-cli/src/lib.rs"]);
        assert_eq!(command, packages(&["aspen-cli", "aspen-tests"]));
    }

    #[test]
    fn documents_concern_no_package_and_the_lock_file_all() {
        assert!(scope(&["docs/testing.md", "CHANGELOG.md", "LICENSE-MIT"]).is_empty());
        assert!(scope(&[]).is_empty());
        assert_eq!(scope(&["crates/a/src/lib.rs", "Cargo.lock"]), Scope::Workspace);
    }

    #[test]
    fn a_page_concerns_the_tests_that_read_it() {
        assert_eq!(scope(&["docs/a.md"]), packages(&["a"]));
        assert_eq!(scope(&["README.md"]), packages(&["d"]));
        let edited = scope(&["docs/monitoring/alerts.yml", "tests/tests/process/etcd/auth.rs"]);
        assert_eq!(edited.packages(), Some(vec!["aspen-tests"]));
        assert_eq!(edited.edited_process_tests().collect::<Vec<_>>(), ["alerts", "etcd"]);
    }

    #[test]
    fn nextest_is_told_the_packages() {
        let filter = packages(&["a", "b"]).restrict("x or y");
        assert_eq!(filter, "(package(=a) or package(=b)) and (x or y)");
        assert_eq!(Scope::Workspace.restrict("x"), "x");
        assert!(Scope::Workspace.includes("a") && !packages(&["b"]).includes("a"));
    }
}
