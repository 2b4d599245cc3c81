//! Checks of a data directory and its disk. `aspen-node check` reads the databases.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use aspen_core::{runtime, wording};

use super::finding::Severity::{Critical, Note, Warning};
use super::finding::{Finding, judge_disk, judge_syncs};

/// How many syncs are timed, unless they take longer than [`SYNCS_TIME_MAX`].
const SYNCS: usize = 200;
const SYNCS_TIME_MAX: Duration = Duration::from_secs(3);

/// The files without which a node cannot go on.
const ESSENTIAL: [&str; 3] = ["identity.json", "secret.key", "log.redb"];

pub(super) fn examine(dir: &Path) -> io::Result<Vec<Finding>> {
    let name = dir.display().to_string();
    let mut findings = files(dir)?.map_or_else(|| contents(dir), |finding| vec![finding]);
    findings.extend(failed_sync(dir));
    findings.extend(children(dir.into()).filter_map(|group| quarantine(&group)));
    findings.extend(["secret.key", "ticket"].iter().filter_map(|it| exposed(&dir.join(it))));
    findings.extend(file_system(dir)?);
    findings.extend(judge_disk(&name, used_percent(dir)?));
    findings.extend(match sync_p99(dir) {
        Ok(p99) => judge_syncs(&name, p99),
        Err(error) => {
            let action = "run this as the node's user; if you already are, repair the disk";
            Some(Critical.of("unwritable", format!("{name} is not writable: {error}"), action))
        }
    });
    Ok(findings)
}

/// Returns a finding unless all the files of a node are there.
fn files(dir: &Path) -> io::Result<Option<Finding>> {
    fs::read_dir(dir)?;
    let missing: Vec<&str> = ESSENTIAL.into_iter().filter(|it| !dir.join(it).exists()).collect();
    let is_json = |text: Vec<u8>| serde_json::from_slice::<serde_json::Value>(&text).is_ok();
    let replace = "remove the node from the cluster, and join a new one with a new id";
    Ok(Some(if missing == ESSENTIAL {
        Note.of("no_node", "this directory contains no node data", "only the disk was examined")
    } else if !missing.is_empty() {
        Critical.of("files", format!("files are missing: {}", missing.join(", ")), replace)
    } else if !is_json(fs::read(dir.join("identity.json"))?) {
        Critical.of("files", "identity.json is damaged", replace)
    } else if fs::metadata(dir.join("log.redb"))?.len() == 0 {
        Critical.of("files", "log.redb is empty", replace)
    } else if !children(dir.join("meta")).any(|path| path.extension().is_some_and(|it| it == "db"))
    {
        let action =
            "start the node: it rebuilds the state if its log or another node has the data";
        Critical.of("files", "the meta group has no state", action)
    } else {
        return Ok(None);
    }))
}

fn contents(dir: &Path) -> Vec<Finding> {
    let Some(report) = run_check(dir) else {
        let action = "stop the node, and run this or `aspen-node check --dir` as the node's user";
        let problem = "the contents of the log and the state were not read";
        return vec![Note.of("not_verified", problem, action)];
    };
    let action = "a node rebuilds a damaged state from another replica when it reads the damage; \
                  if the log is damaged, replace the node";
    let problems = report.lines().filter_map(|line| line.strip_prefix("problem: "));
    // A quarantined state has a finding of its own.
    let problems = problems.filter(|problem| !wording::is_quarantined(problem));
    let finding = |problem: &str| {
        if wording::is_disputed(problem) {
            Critical.of("disputed", problem, "keep its files until you have chosen a side")
        } else {
            Critical.of("damaged", problem, action)
        }
    };
    problems.map(finding).collect()
}

/// Returns the report of the `aspen-node` next to this program, unless the node is running.
fn run_check(dir: &Path) -> Option<String> {
    // Another user would leave files behind that the node cannot open.
    if fs::metadata(dir.join("identity.json")).ok()?.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }
    let program = std::env::current_exe().ok()?.with_file_name("aspen-node");
    let output = Command::new(program).args(["check", "--dir"]).arg(dir).output().ok()?;
    (!output.stdout.is_empty()).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn children(dir: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn failed_sync(dir: &Path) -> Option<Finding> {
    let mut paths = children(dir.into()).chain(children(dir.into()).flat_map(children));
    let mark = paths.find(|path| path.extension().is_some_and(|it| it == "unsynced"))?;
    let action = "the next start rewrites the data; check the kernel log for disk errors";
    Some(Warning.of("failed_sync", format!("a sync has failed: {}", mark.display()), action))
}

fn quarantine(group_dir: &Path) -> Option<Finding> {
    let reason = fs::read_to_string(group_dir.join("damaged")).ok()?;
    let problem = format!("{} is damaged: {reason}", group_dir.display());
    let action = "a running node rebuilds it from another replica; without one, restore a backup";
    Some(Critical.of("quarantine", problem, action))
}

fn exposed(secret: &Path) -> Option<Finding> {
    let problem = format!("other users may read {}", secret.display());
    let is_open = fs::metadata(secret).ok()?.mode() & 0o004 != 0;
    is_open.then(|| Warning.of("secrets", problem, "it contains a secret; set its mode to 600"))
}

/// Judges the type of the file system, by the numbers of statfs(2) on Linux.
fn file_system(dir: &Path) -> io::Result<Option<Finding>> {
    let (severity, kind) = match rustix::fs::statfs(dir)?.f_type {
        0x0102_1994 => (Critical, "in memory (tmpfs), and will be lost on reboot"),
        0x6969 => (Warning, "on NFS, where locks and syncs may be unreliable"),
        0x794c_7630 => (Warning, "on an overlay file system, and will be lost with its container"),
        _ => return Ok(None),
    };
    Ok(Some(severity.of(
        "file_system",
        format!("the directory is {kind}"),
        "move it to a local disk",
    )))
}

fn used_percent(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    let used = disk.f_blocks.saturating_sub(disk.f_bfree);
    Ok(used.saturating_mul(100).div_ceil(used.saturating_add(disk.f_bavail).max(1)))
}

/// Times small writes with their syncs, in a file that has no name meanwhile.
fn sync_p99(dir: &Path) -> io::Result<Duration> {
    let path = dir.join(format!("doctor-{:x}", runtime::random_u64()));
    let file = File::create_new(&path)?;
    fs::remove_file(path)?;
    let (mut times, began) = (Vec::new(), runtime::now());
    while times.len() < SYNCS && runtime::elapsed(began) < SYNCS_TIME_MAX {
        let start = runtime::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        times.push(runtime::elapsed(start));
    }
    times.sort_unstable();
    Ok(times.get(times.len() * 99 / 100).copied().unwrap_or_default())
}
