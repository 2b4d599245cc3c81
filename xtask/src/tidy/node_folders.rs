//! Imports that point upwards between the folders of `aspen-node`.

use super::Finding;
use super::syntax::is_test_path;
use super::tree::Tree;

/// From the bottom up. `process` stands above them all, and may import anything.
const FOLDERS: [&str; 6] = ["disk", "base", "replicas", "cluster", "service", "compose"];

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.with_extension("rs").filter(|(path, _)| !is_test_path(path)) {
        let Some(floor) = path.strip_prefix("crates/aspen-node/src/").and_then(floor_of) else {
            continue;
        };
        let code = text.lines().zip(1..).take_while(|(line, _)| !line.ends_with("mod tests {"));
        for (line, number) in code.filter(|(line, _)| !line.trim_start().starts_with("//")) {
            let mut imports = line.split("crate::").skip(1);
            if imports.any(|import| floor_of(import).is_none_or(|other| other > floor)) {
                let message = format!("may import only from {}", FOLDERS[..=floor].join(", "));
                findings.push(Finding::error(format!("{path}:{number}"), message));
            }
        }
    }
    findings
}

/// Returns the position of the folder with which a file's or a module's path begins.
fn floor_of(path: &str) -> Option<usize> {
    let first = path.split(|c: char| !c.is_alphanumeric() && c != '_').next()?;
    FOLDERS.iter().position(|folder| *folder == first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_imports_from_above_are_found() {
        let findings =
            |text| check(&Tree::of([("crates/aspen-node/src/cluster/a.rs", text)])).len();
        assert_eq!(findings("use crate::base::A;\nuse crate::cluster::B;"), 0);
        assert_eq!(findings("use crate::service::A;\nuse crate::Config;"), 2);
    }
}
