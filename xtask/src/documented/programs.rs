//! The Rust programs in a commit's user documentation: its pages, guides and examples.

use crate::failure::{Failure, Outcome};
use crate::scope::git;

/// The tags of a code block that is meant to compile.
const COMPILED_TAGS: [&str; 3] = ["rust", "no_run", "should_panic"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct DocumentedProgram {
    /// The file's path, followed by `:line` for a code block.
    pub(super) place: String,
    pub(super) source: String,
}

/// A kind of file that users take programs from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Documentation {
    /// Markdown.
    Page,
    /// A module that consists of documentation comments.
    Guide,
    /// A whole program.
    Example,
}

pub(super) fn of_commit(commit: &str) -> Outcome<Vec<DocumentedProgram>> {
    let mut programs = Vec::new();
    for path in git(&["ls-tree", "-r", "--name-only", commit])?.lines() {
        if let Some(kind) = Documentation::at(path) {
            programs.extend(kind.programs(path, &git(&["show", &format!("{commit}:{path}")])?));
        }
    }
    if programs.is_empty() {
        return Err(Failure::new(format!("found no documented program in {commit}")));
    }
    Ok(programs)
}

impl Documentation {
    fn at(path: &str) -> Option<Self> {
        match Vec::from_iter(path.split('/'))[..] {
            ["README.md"] | ["crates", _, "README.md"] => Some(Self::Page),
            ["docs", ..] if path.ends_with(".md") => Some(Self::Page),
            ["crates", _, "src", "guide.rs" | "guide", ..] => Some(Self::Guide),
            ["crates", _, "examples", name] if name.ends_with(".rs") => Some(Self::Example),
            _ => None,
        }
    }

    fn programs(self, path: &str, text: &str) -> Vec<DocumentedProgram> {
        if self == Self::Example {
            return vec![DocumentedProgram { place: path.to_owned(), source: text.to_owned() }];
        }
        let mut lines = (1..).zip(text.lines().map(|line| self.markdown(line)));
        let mut programs = Vec::new();
        while let Some((number, tags)) = lines.find_map(|(n, line)| Some((n, fence(line)?))) {
            let block = lines.by_ref().map(|(_, line)| line);
            let block: Vec<&str> = block.take_while(|line| fence(line).is_none()).collect();
            if self.is_compiled(tags) {
                let (place, source) = (format!("{path}:{number}"), complete(&block));
                programs.push(DocumentedProgram { place, source });
            }
        }
        programs
    }

    fn markdown(self, line: &str) -> &str {
        let comment = ["//!", "///"].iter().find_map(|mark| line.trim_start().strip_prefix(mark));
        comment.filter(|_| self == Self::Guide).unwrap_or(line)
    }

    /// Only rustdoc takes a block without a language for Rust.
    fn is_compiled(self, tags: &str) -> bool {
        let tags: Vec<&str> = tags.split([',', ' ']).filter(|tag| !tag.is_empty()).collect();
        (self == Self::Guide || tags.contains(&"rust"))
            && tags.iter().all(|tag| COMPILED_TAGS.contains(tag))
    }
}

/// Returns the tags of a line that opens or closes a code block.
fn fence(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix("```")
}

/// Completes a block as rustdoc does. The closure gives `?` and a final `Ok` a function.
fn complete(block: &[&str]) -> String {
    let text = Vec::from_iter(block.iter().copied().map(unhide)).join("\n");
    if text.contains("fn main(") {
        return text;
    }
    format!("fn main() {{ let _ = || {{ {text}\n}}; }}")
}

fn unhide(line: &str) -> &str {
    match line.trim_start() {
        "#" => "",
        trimmed => trimmed.strip_prefix("# ").unwrap_or(line),
    }
}

#[cfg(test)]
mod tests {
    use super::Documentation::{Example, Guide, Page};
    use super::*;

    fn found(kind: Documentation, text: &str) -> Vec<(String, String)> {
        kind.programs("a", text).into_iter().map(|it| (it.place, it.source)).collect()
    }

    #[test]
    fn only_what_users_read_is_documentation() {
        for (path, kind) in [
            ("README.md", Some(Page)),
            ("docs/guide/sql.md", Some(Page)),
            ("crates/a/README.md", Some(Page)),
            ("crates/a/src/guide.rs", Some(Guide)),
            ("crates/a/src/guide/leases.rs", Some(Guide)),
            ("crates/a/examples/b.rs", Some(Example)),
            ("crates/a/examples/b.py", None),
            ("crates/a/src/lib.rs", None),
            ("docs/monitoring/alerts.yml", None),
        ] {
            assert_eq!(Documentation::at(path), kind, "{path}");
        }
    }

    #[test]
    fn a_page_has_programs_only_in_blocks_of_rust() {
        let page = "```\nls\n```\n```rust,ignore\nx\n```\n```rust,no_run\nfn main() {}\n```\n";
        assert_eq!(found(Page, page), [("a:7".into(), "fn main() {}".into())]);
    }

    #[test]
    fn a_fragment_of_a_guide_gets_its_hidden_lines_and_a_main_function() {
        let guide =
            "//! ```\n//! # let a = 1;\n//! #[cfg(unix)] b(a);\n//! ```\n//! ```sh\n//! ```";
        let source = "fn main() { let _ = || { let a = 1;\n #[cfg(unix)] b(a);\n}; }";
        assert_eq!(found(Guide, guide), [("a:1".into(), source.into())]);
    }
}
