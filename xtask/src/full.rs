//! The record of `cargo xtask test --full`, which lets a run be completed in pieces.

use crate::check::{Check, run_one};
use crate::exec::output_within;
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::skips::SkipPolicy;
use crate::workspace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The steps of a full run that a command asks for.
pub(crate) struct Selection<'a> {
    /// Their ids; empty for all.
    pub(crate) steps: &'a [String],
    /// Whether to leave out those that have passed on the same sources.
    pub(crate) resume: bool,
}

/// The latest result of each step on one version of the sources.
#[derive(Default, Serialize, Deserialize)]
struct Record {
    sources: String,
    steps: BTreeMap<String, StepResult>,
}

#[derive(Serialize, Deserialize)]
struct StepResult {
    passed: bool,
    line: String,
}

/// Runs the selected steps of `all`, and prints a summary that includes earlier runs' results.
pub(crate) fn run(all: &[Check], selection: &Selection<'_>) -> Outcome {
    let target = workspace::target();
    std::fs::create_dir_all(&target).map_err(|error| Failure::of(target.display(), error))?;
    run_recorded(all, selection, &target.join("full-run.json"), || source_tree(&target))
}

fn run_recorded(
    all: &[Check],
    selection: &Selection<'_>,
    path: &Path,
    sources: impl Fn() -> Outcome<String>,
) -> Outcome {
    let mut record = Record::load(path, sources()?);
    let wanted = |check: &&Check| {
        (selection.steps.is_empty() || selection.steps.iter().any(|id| id == check.id))
            && !(selection.resume && record.has_passed(check))
    };
    let selected: Vec<&Check> = all.iter().filter(wanted).collect();
    let mut failed = Vec::new();
    for (index, check) in selected.iter().enumerate() {
        let (verdict, line) =
            run_one(check, index, selected.len(), &Scope::Workspace, SkipPolicy::Full);
        if let Err(cause) = &verdict {
            eprintln!("error: {cause}");
            failed.push(check.id);
        }
        if sources()? != record.sources {
            return Err(Failure::new(
                "a file that git does not ignore changed during the run (see `git status`); start \
                 the run again",
            ));
        }
        record.steps.insert(check.id.to_owned(), StepResult { passed: verdict.is_ok(), line });
        record.save(path)?;
    }
    eprintln!("\n== summary ==\n{}", record.summary(all));
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!("failed steps: {}", failed.join(", "))))
}

impl Record {
    /// Reads the record, or starts a new one if it is missing or is about other sources.
    fn load(path: &Path, sources: String) -> Self {
        let stored = std::fs::read(path).ok();
        let stored = stored.and_then(|bytes| serde_json::from_slice::<Self>(&bytes).ok());
        let current = stored.filter(|record| record.sources == sources);
        current.unwrap_or(Self { sources, ..Self::default() })
    }

    fn save(&self, path: &Path) -> Outcome {
        let json = serde_json::to_vec(self).map_err(|error| Failure::of(path.display(), error))?;
        std::fs::write(path, json).map_err(|error| Failure::of(path.display(), error))
    }

    fn has_passed(&self, check: &Check) -> bool {
        self.steps.get(check.id).is_some_and(|result| result.passed)
    }

    fn summary(&self, all: &[Check]) -> String {
        let line = |check: &Check| match self.steps.get(check.id) {
            Some(result) => format!("{:<15}{}\n", check.id, result.line),
            None => format!("{:<15}not run  {}\n", check.id, check.name),
        };
        let lines: String = all.iter().map(line).collect();
        match all.iter().filter(|check| !self.has_passed(check)).count() {
            0 => format!("{lines}All {} steps have passed on these sources.", all.len()),
            left => format!(
                "{lines}{left} of {} steps are left: `cargo xtask test --full --resume` runs them.",
                all.len()
            ),
        }
    }
}

/// Returns git's hash of the working tree, which a commit does not change.
fn source_tree(target: &Path) -> Outcome<String> {
    let git = |arguments: &[&str]| {
        let mut command = Command::new("git");
        // A separate index leaves the staged changes alone.
        command.env("GIT_INDEX_FILE", target.join("full-run.index"));
        output_within(
            command.args(arguments).current_dir(workspace::root()),
            Duration::from_secs(60),
        )
    };
    git(&["add", "--all"])?;
    git(&["write-tree"])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use crate::check::Verdict;

    const FIRST: Check = Check { id: "first", name: "one", run: |_| Ok(Verdict::Passed) };
    const SECOND: Check = Check { id: "second", name: "two", run: |_| Ok(Verdict::Passed) };
    const FAILS: Check = Check { run: |_| Err(Failure::new("broken")), ..FIRST };
    const RESUME: Selection<'_> = Selection { steps: &[], resume: true };

    fn unreached(check: Check) -> Check {
        Check { run: |_| panic!("this step must not run"), ..check }
    }

    fn record_path(test: &str) -> std::path::PathBuf {
        std::env::temp_dir().join(format!("xtask-{test}-{}.json", std::process::id()))
    }

    #[test]
    fn a_run_is_completed_in_pieces() {
        let (path, sources) = (record_path("pieces"), || Ok("a".to_owned()));
        let summary = || Record::load(&path, "a".into()).summary(&[FIRST, SECOND]);
        let second = Selection { steps: &["second".to_owned()], resume: false };
        run_recorded(&[unreached(FIRST), SECOND], &second, &path, sources).unwrap();
        assert!(summary().contains("1 of 2 steps are left"), "{}", summary());

        let failure = run_recorded(&[FAILS, unreached(SECOND)], &RESUME, &path, sources);
        assert_eq!(failure.unwrap_err().to_string(), "failed steps: first");
        assert!(summary().contains("FAILED   one"), "{}", summary());

        let run = |_: &Scope| crate::skips::append("ipv6\ta: no IPv6\n").map(|()| Verdict::Passed);
        let skips = Check { run, ..FIRST };
        run_recorded(&[skips, unreached(SECOND)], &RESUME, &path, sources).unwrap_err();

        run_recorded(&[FIRST, unreached(SECOND)], &RESUME, &path, sources).unwrap();
        assert!(summary().contains("All 2 steps have passed"), "{}", summary());
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn results_do_not_count_for_other_sources() {
        let path = record_path("sources");
        run_recorded(&[FIRST], &RESUME, &path, || Ok("a".to_owned())).unwrap();
        run_recorded(&[FAILS, SECOND], &RESUME, &path, || Ok("b".to_owned())).unwrap_err();
        assert!(Record::load(&path, "b".into()).has_passed(&SECOND), "a failure ended the run");

        let edits = std::cell::Cell::new(0);
        let edited = || Ok(edits.replace(edits.get() + 1).to_string());
        let failure = run_recorded(&[FIRST], &RESUME, &path, edited).unwrap_err();
        assert!(failure.to_string().contains("changed during the run"), "{failure}");
        std::fs::remove_file(&path).unwrap();
    }
}
