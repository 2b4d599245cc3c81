//! `cargo xtask documented`: the last release's documented programs must compile with this tree.
//!
//! The programs come from git history. rustc checks each of them against the libraries that the
//! tests are built with, so no dependency is compiled for this check.

mod compiler;
mod programs;

use std::collections::BTreeSet;

use self::compiler::Compiler;
use crate::check::{Check, Verdict};
use crate::failure::{Failure, Outcome};
use crate::releases::{LAST_RELEASE, require_history};

/// The programs that are broken on purpose: the place that the check prints, and what users gain.
/// Each needs an upgrade step in the changelog. A new release starts with an empty list.
const DELIBERATE_BREAKS: &[(&str, &str)] = &[(
    "crates/aspen-storage/examples/state_speed.rs",
    "`StateFormat::Checksummed` is gone, so every state gets the fastest format",
)];

pub(crate) const DOCUMENTED: Check = Check {
    id: "documented",
    name: "documented programs of the last release",
    run: |scope| {
        if scope.is_empty() {
            return Ok(Verdict::Unaffected("no package has changed"));
        }
        run().map(|()| Verdict::Passed)
    },
};

pub(crate) fn run() -> Outcome {
    require_history(LAST_RELEASE)?;
    let programs = programs::of_commit(LAST_RELEASE)?;
    let errors = Compiler::with_libraries_of_tests()?.check_all(&programs)?;
    let broken: BTreeSet<&str> = errors.keys().copied().collect();
    for (place, error) in errors {
        match DELIBERATE_BREAKS.iter().find(|(listed, _)| *listed == place) {
            Some((_, reason)) => eprintln!("{place} is broken on purpose: {reason}"),
            None => eprintln!("{place} does not compile:\n{error}"),
        }
    }
    let (total, compiled) = (programs.len(), programs.len() - broken.len());
    eprintln!("{compiled} of the {total} documented programs of {LAST_RELEASE} compile");
    judge(&broken, &DELIBERATE_BREAKS.iter().map(|(place, _)| *place).collect())
}

/// Fails unless exactly the listed programs are broken.
fn judge(broken: &BTreeSet<&str>, listed: &BTreeSet<&str>) -> Outcome {
    let unlisted = broken.difference(listed).map(|place| {
        format!("{place} no longer compiles; repair the API, or list the break in {}", file!())
    });
    let stale = listed.difference(broken).map(|place| {
        format!("{place} is not a broken program; remove it from the list in {}", file!())
    });
    let problems: Vec<String> = unlisted.chain(stale).collect();
    if problems.is_empty() { Ok(()) } else { Err(Failure::new(problems.join("\n"))) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn exactly_the_listed_programs_may_be_broken() {
        judge(&[].into(), &[].into()).unwrap();
        judge(&["a.md:1"].into(), &["a.md:1"].into()).unwrap();
        let unlisted = judge(&["a.md:1", "a.md:9"].into(), &["a.md:1"].into()).unwrap_err();
        assert!(unlisted.to_string().starts_with("a.md:9 no longer compiles"), "{unlisted}");
        let stale = judge(&[].into(), &["a.md:1"].into()).unwrap_err();
        assert!(stale.to_string().starts_with("a.md:1 is not a broken program"), "{stale}");
    }
}
