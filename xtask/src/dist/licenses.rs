//! The licence texts of the third-party code that is linked into an artifact.

use super::{QUERY_TIMEOUT, failed_at, rustc_print, sorted_names};
use crate::exec::{cargo, output_within};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Aspen's licences, in the workspace's root. Every crate links to them.
pub(super) const OWN_LICENSES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

const INTRODUCTION: &str = "\
Aspen contains the Rust standard library (MIT OR Apache-2.0), SQLite (public domain) and the
crates listed below. Their licence files follow the list. Where a crate does not include the text
of its MIT or Apache-2.0 licence, the standard text at the end applies, and the copyright belongs
to the crate's authors.

";

/// The texts to ship, by file name.
pub(super) struct Licenses(Vec<(&'static str, String)>);

impl Licenses {
    /// Collects the licences of everything that `packages` link on this platform.
    pub(super) fn collect(packages: &[&str], features: &str) -> Outcome<Self> {
        let mut files = vec![("LICENSE-THIRD-PARTY", render(&linked_crates(packages, features)?)?)];
        let rust = Path::new(&rustc_print("sysroot")?).join("share/doc/rust");
        // Toolchains that do not come from rustup may lack this file.
        match read(&rust.join("COPYRIGHT-library.html")) {
            Ok(text) => files.push(("LICENSE-THIRD-PARTY-RUST.html", text)),
            Err(error) => eprintln!("warning: omitting the standard library's notices: {error}"),
        }
        Ok(Self(files))
    }

    pub(super) fn write_to(&self, directory: &Path) -> Outcome {
        let written =
            self.0.iter().try_for_each(|(name, text)| fs::write(directory.join(name), text));
        written.map_err(failed_at(directory))
    }

    pub(super) fn remove_from(&self, directory: &Path) -> Outcome {
        let removed = self.0.iter().try_for_each(|(name, _)| fs::remove_file(directory.join(name)));
        removed.map_err(failed_at(directory))
    }
}

#[derive(serde::Deserialize)]
struct CargoMetadata {
    packages: Vec<CrateMetadata>,
}

#[derive(serde::Deserialize)]
struct CrateMetadata {
    name: String,
    version: String,
    license: Option<String>,
    authors: Vec<String>,
    /// `None` for the workspace's own crates.
    source: Option<String>,
    manifest_path: PathBuf,
}

fn linked_crates(packages: &[&str], features: &str) -> Outcome<Vec<CrateMetadata>> {
    let common = ["--locked", "--color=never", "--features", features];
    // Only `cargo tree` resolves features as a build does, and only `cargo metadata` has paths.
    let mut tree = cargo(["tree", "--edges=normal,no-proc-macro", "--prefix=none"]);
    tree.args(packages.iter().flat_map(|package| ["-p", package]));
    let tree = output_within(tree.args(common), QUERY_TIMEOUT)?;
    let linked: BTreeSet<_> = tree.lines().filter_map(|line| line.split(" (").next()).collect();

    let mut metadata = cargo(["metadata", "--format-version=1", "--filter-platform"]);
    let json = output_within(metadata.arg(rustc_print("host-tuple")?).args(common), QUERY_TIMEOUT)?;
    let CargoMetadata { mut packages } =
        serde_json::from_str(&json).map_err(|error| Failure::of("`cargo metadata`", error))?;
    packages.retain(|CrateMetadata { name, version, source, .. }| {
        source.is_some() && linked.contains(format!("{name} v{version}").as_str())
    });
    Ok(packages)
}

/// Lists the crates, and then each distinct text once, under the names of the files that have it.
fn render(crates: &[CrateMetadata]) -> Outcome<String> {
    let mut page = INTRODUCTION.to_owned();
    let mut sources_by_text = BTreeMap::<String, Vec<String>>::new();
    for CrateMetadata { name, version, license, authors, manifest_path, .. } in crates {
        let license = license.as_deref().unwrap_or("custom licence");
        let directory = manifest_path.with_file_name("");
        let files = license_files(&directory, Path::new(""))?;
        if files.is_empty() && !has_standard_text(license) {
            return Err(Failure::new(format!("{name} {version} ({license}) has no licence file")));
        }
        page += &format!("{name} {version}: {license}\n");
        page.extend(authors.iter().map(|author| format!("    {author}\n")));
        for file in files {
            let sources = sources_by_text.entry(read(&directory.join(&file))?).or_default();
            sources.push(format!("{name} {version}: {}", file.display()));
        }
    }
    page.extend(sources_by_text.iter().map(|(text, sources)| section(&sources.join("\n"), text)));
    for name in OWN_LICENSES {
        let text = read(&workspace::root().join(name))?;
        page +=
            &section("Standard text", &text.replace("The Aspen authors", "The crate's authors"));
    }
    Ok(page)
}

fn section(title: &str, text: &str) -> String {
    let rule = "=".repeat(80);
    format!("\n{rule}\n{title}\n{rule}\n\n{}\n", text.trim_end())
}

/// Returns whether MIT or Apache-2.0 alone satisfies an SPDX expression.
fn has_standard_text(license: &str) -> bool {
    let mut choices = license.split(" OR ").flat_map(|choice| choice.split('/'));
    !license.contains(" AND ") && choices.any(|choice| matches!(choice, "MIT" | "Apache-2.0"))
}

/// Returns paths relative to `root`. Subdirectories hold the licences of vendored code.
fn license_files(root: &Path, directory: &Path) -> Outcome<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in sorted_names(&root.join(directory))? {
        let path = directory.join(name);
        if root.join(&path).is_dir() {
            files.extend(license_files(root, &path)?);
        } else if is_license(&path) {
            files.push(path);
        }
    }
    Ok(files)
}

fn is_license(path: &Path) -> bool {
    const PREFIXES: [&str; 6] =
        ["license", "licence", "unlicense", "copying", "copyright", "notice"];
    let path = path.to_string_lossy().to_lowercase();
    let is_source = [".rs", ".toml", ".yaml", ".yml"].iter().any(|ending| path.ends_with(ending));
    !is_source && path.split('/').any(|part| PREFIXES.iter().any(|start| part.starts_with(start)))
}

fn read(path: &Path) -> Outcome<String> {
    Ok(String::from_utf8_lossy(&fs::read(path).map_err(failed_at(path))?).into_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn render_crate(name: &str, license: &str, files: &[(&str, &str)]) -> Outcome<String> {
        let dir = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        fs::create_dir_all(dir.join("vendor")).unwrap();
        for (file, text) in files {
            fs::write(dir.join(file), text).unwrap();
        }
        let page = render(&[CrateMetadata {
            name: name.into(),
            version: "1.0.0".into(),
            license: Some(license.into()),
            authors: vec!["An Author".into()],
            source: None,
            manifest_path: dir.join("Cargo.toml"),
        }]);
        fs::remove_dir_all(dir).unwrap();
        page
    }

    #[test]
    fn each_text_appears_once_including_those_of_vendored_code() {
        let files = [
            ("LICENSE", "<own>"),
            ("COPYING", "<own>"),
            ("vendor/NOTICE.txt", "<vendored>"),
            ("notice.rs", "<code>"),
        ];
        let page = render_crate("licensed", "ISC", &files).unwrap();
        let counts = ["<own>", "<vendored>", "<code>"].map(|text| page.matches(text).count());
        assert_eq!(counts, [1, 1, 0]);
    }

    #[test]
    fn a_crate_without_a_licence_file_needs_a_standard_licence() {
        let page = render_crate("bare", "Zlib OR MIT", &[]).unwrap();
        assert!(page.contains("An Author") && page.contains("Permission is hereby granted"));
        assert!(!page.contains("Aspen authors"));
        for license in ["ISC", "MIT-0", "(Zlib OR MIT OR ISC) AND Unicode-3.0"] {
            let failure = render_crate("bare", license, &[]).unwrap_err().to_string();
            assert_eq!(failure, format!("bare 1.0.0 ({license}) has no licence file"));
        }
    }

    #[test]
    fn every_crate_of_the_workspace_has_both_licences() {
        let root = workspace::root();
        let crates = fs::read_dir(root.join("crates")).unwrap().map(|entry| entry.unwrap().path());
        for directory in crates.filter(|directory| directory.join("Cargo.toml").exists()) {
            for name in OWN_LICENSES {
                assert_eq!(read(&directory.join(name)).unwrap(), read(&root.join(name)).unwrap());
            }
        }
    }
}
