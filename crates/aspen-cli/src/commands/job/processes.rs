//! Finds a job's processes in Linux's `/proc`, by a variable in their environment.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::ErrorKind;

use rustix::process::Pid;

/// How often one search lists the processes before it gives up.
const LISTINGS_MAX: usize = 16;

/// Returns running processes whose environment contains `mark`. The list is empty only if there
/// are none; `None` means that processes changed too quickly to tell.
pub(super) fn find_marked(mark: &str) -> Option<Vec<Pid>> {
    let mut ruled_out = BTreeSet::new();
    for _ in 0..LISTINGS_MAX {
        let mut marked = Vec::new();
        let mut is_certain = true;
        for id in &process_ids() - &ruled_out {
            match examine(id, mark) {
                State::Marked => marked.extend(Pid::from_raw(id)),
                State::Unmarked => _ = ruled_out.insert(id),
                State::Exited => {
                    ruled_out.insert(id);
                    // It may have started a process that this listing does not have.
                    is_certain = false;
                }
                State::InExec => is_certain = false,
            }
        }
        if is_certain || !marked.is_empty() {
            return Some(marked);
        }
    }
    None
}

fn process_ids() -> BTreeSet<i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

enum State {
    Marked,
    /// It has no mark, or belongs to another user.
    Unmarked,
    /// It is gone, a zombie or a kernel thread.
    Exited,
    /// It is replacing its program, during which its environment reads as empty or truncated.
    InExec,
}

fn examine(id: i32, mark: &str) -> State {
    let read = std::fs::read(format!("/proc/{id}/environ"));
    let is_denied = read.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let environment = read.unwrap_or_default();
    if environment.split(|byte| *byte == 0).any(|variable| variable == mark.as_bytes()) {
        return State::Marked;
    }
    let Some(stat) = Stat::read(id) else { return State::Exited };
    if stat.memory_bytes == 0 {
        // An `exec` in another thread first ends the main thread.
        return if stat.threads > 1 { State::InExec } else { State::Exited };
    }
    // Some sandboxes report a zero for every process.
    let is_loading =
        stat.code_start == 0 && Stat::read("self").is_some_and(|own| own.code_start != 0);
    let is_truncated = (environment.len() as u64) < stat.environment_bytes;
    if !is_denied && (is_loading || is_truncated) { State::InExec } else { State::Unmarked }
}

/// Fields of `/proc/PID/stat`.
struct Stat {
    threads: u64,
    memory_bytes: u64,
    /// Zero until `exec` has set up the new environment.
    code_start: u64,
    environment_bytes: u64,
}

impl Stat {
    fn read(id: impl Display) -> Option<Self> {
        let bytes = std::fs::read(format!("/proc/{id}/stat")).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        // The second field is the program's name, which can contain spaces and parentheses.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        // Numbered as in proc_pid_stat(5).
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Self {
            threads: field(20)?,
            memory_bytes: field(23)?,
            code_start: field(26)?,
            environment_bytes: field(51)?.saturating_sub(field(50)?),
        })
    }
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use std::process::{Command, Stdio};
    use std::time::Duration;

    use aspen_core::runtime;

    use super::*;

    /// Runs a script that restarts itself 300 times, and then lasts as long as a directory.
    async fn assert_found_until_it_ends(restart: &str) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display().to_string();
        let last = r#"touch "$DIR/last"; while [ -d "$DIR" ]; do sleep 0.05; done"#;
        let script = format!("if [ $1 = 0 ]; then {last}; exit; fi; {restart}");
        let mut command = Command::new("sh");
        command.args(["-c", &script, &script, "300"]).env("DIR", &path);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let mark = format!("DIR={path}");
        let restarting = async {
            while !dir.path().join("last").exists() {
                assert_ne!(find_marked(&mark), Some(Vec::new()), "the search missed it");
                tokio::task::yield_now().await;
            }
        };
        runtime::timeout(Duration::from_secs(60), restarting).await.unwrap();
        drop(dir);
        let ending = async {
            while find_marked(&mark) != Some(Vec::new()) {
                runtime::sleep(Duration::from_millis(5)).await;
            }
        };
        runtime::timeout(Duration::from_secs(60), ending).await.unwrap();
        child.wait().unwrap();
    }

    #[tokio::test]
    async fn process_that_replaces_its_program_is_found() {
        assert_found_until_it_ends(r#"exec sh -c "$0" "$0" $(($1 - 1))"#).await;
    }

    #[tokio::test]
    async fn process_that_forks_and_exits_is_found_through_its_child() {
        assert_found_until_it_ends(r#"sh -c "$0" "$0" $(($1 - 1)) &"#).await;
    }

    #[test]
    fn process_without_an_environment_is_ruled_out() {
        let mut child = Command::new("/bin/sleep").arg("1000").env_clear().spawn().unwrap();
        let id = i32::try_from(child.id()).unwrap();
        let mut states = (0..1_000_000).map(|_| examine(id, "NAME=value"));
        let state = states.find(|state| !matches!(state, State::InExec));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(matches!(state, Some(State::Unmarked)));
    }
}
