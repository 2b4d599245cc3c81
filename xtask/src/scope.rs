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

/// Directories that belong to no package: they are checked in every scope, or built separately.
const OUTSIDE: [&str; 3] = ["docs/", "fuzz/", "bench/"];

/// The packages that checks look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All of them.
    Workspace,
    /// These, by name.
    Packages(BTreeSet<String>),
}

impl Scope {
    /// The packages changed since the merge base with `base`, committed or not, and their
    /// dependents.
    pub(crate) fn changed_since(base: &str) -> Outcome<Self> {
        let past = git(&["merge-base", base, "HEAD"])?;
        let mut files = git(&["diff", "--name-only", past.trim()])?;
        files += &git(&["ls-files", "--others", "--exclude-standard"])?;
        files += &including(&files)?;
        let metadata = ["metadata", "--no-deps", "--format-version", "1"];
        let metadata = output_within(&mut cargo(metadata), ANSWERED_WITHIN)?;
        let metadata: Metadata = serde_json::from_str(&metadata)
            .map_err(|error| Failure::of("`cargo metadata` printed something else", error))?;
        Ok(affected(&files.lines().collect::<Vec<_>>(), &metadata.packages, &workspace::root()))
    }

    /// The arguments for cargo: `--workspace`, or `-p` for each package.
    pub(crate) fn arguments(&self) -> Vec<&str> {
        match self {
            Self::Workspace => vec!["--workspace"],
            Self::Packages(names) => names.iter().flat_map(|name| ["-p", name.as_str()]).collect(),
        }
    }

    pub(crate) fn includes(&self, package: &str) -> bool {
        match self {
            Self::Workspace => true,
            Self::Packages(names) => names.contains(package),
        }
    }

    /// The same packages without `package`; the whole workspace stays as it is.
    pub(crate) fn without(&self, package: &str) -> Self {
        let mut scope = self.clone();
        if let Self::Packages(names) = &mut scope {
            names.remove(package);
        }
        scope
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Packages(names) if names.is_empty())
    }
}

/// The sources that include a changed page, whose examples are their tests.
fn including(files: &str) -> Outcome<String> {
    let pages: Vec<_> = files.lines().filter(|file| file.starts_with("docs/guide/")).collect();
    let included = git(&["grep", "--fixed-strings", "docs/guide/", "--", "*.rs"])?;
    let changed = included.lines().filter(|line| pages.iter().any(|page| line.contains(page)));
    let sources = changed.filter_map(|line| line.split_once(':'));
    Ok(sources.map(|(source, _)| format!("{source}\n")).collect())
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

/// The packages with a changed file, and all that depend on them. A file of no package, such as the
/// lock file, affects all.
fn affected(files: &[&str], packages: &[Package], root: &Path) -> Scope {
    let mut names = BTreeSet::new();
    for file in files.iter().filter(|file| !is_outside(file)) {
        let owner = packages.iter().find(|package| package.holds(&root.join(file)));
        match owner {
            Some(package) => names.insert(package.name.clone()),
            None => return Scope::Workspace,
        };
    }
    loop {
        let known = names.len();
        let dependent = |package: &&Package| {
            package.dependencies.iter().any(|dependency| names.contains(&dependency.name))
        };
        let dependents: Vec<_> =
            packages.iter().filter(dependent).map(|package| package.name.clone()).collect();
        names.extend(dependents);
        if names.len() == known {
            return Scope::Packages(names);
        }
    }
}

fn is_outside(file: &str) -> bool {
    let page = !file.contains('/') && (file.ends_with(".md") || file.starts_with("LICENSE"));
    page || OUTSIDE.iter().any(|directory| file.starts_with(directory))
}

impl Package {
    fn holds(&self, file: &Path) -> bool {
        self.manifest_path.parent().is_some_and(|directory| file.starts_with(directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(files: &[&str]) -> Scope {
        let package = |name: &str, dependencies: &[&str]| Package {
            name: name.into(),
            manifest_path: format!("/workspace/crates/{name}/Cargo.toml").into(),
            dependencies: dependencies
                .iter()
                .map(|&name| Dependency { name: name.into() })
                .collect(),
        };
        // In this order a single pass over the packages would miss what depends on `b`.
        let packages = [
            package("c", &["b"]),
            package("b", &["a", "serde"]),
            package("a", &[]),
            package("d", &[]),
        ];
        affected(files, &packages, Path::new("/workspace"))
    }

    fn packages(names: &[&str]) -> Scope {
        Scope::Packages(names.iter().map(|&name| name.into()).collect())
    }

    #[test]
    fn a_change_concerns_its_package_and_all_that_depend_on_it() {
        assert_eq!(scope(&["crates/a/src/lib.rs"]), packages(&["a", "b", "c"]));
        assert_eq!(scope(&["crates/c/src/lib.rs", "crates/d/README.md"]), packages(&["c", "d"]));
    }

    #[test]
    fn documents_concern_no_package_and_the_lock_file_all() {
        assert!(scope(&["docs/testing.md", "README.md", "LICENSE-MIT"]).is_empty());
        assert!(scope(&[]).is_empty());
        assert_eq!(scope(&["crates/a/src/lib.rs", "Cargo.lock"]), Scope::Workspace);
    }

    #[test]
    fn cargo_is_told_the_packages() {
        assert_eq!(packages(&["a", "b"]).arguments(), ["-p", "a", "-p", "b"]);
        assert_eq!(Scope::Workspace.arguments(), ["--workspace"]);
        assert!(Scope::Workspace.includes("a") && !packages(&["b"]).includes("a"));
    }
}
