//! Commands that run under a lock, with the processes that they start.

mod processes;

use std::collections::BTreeSet;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use aspen_core::runtime;
use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::process::{Child, Command};

use super::interrupt::is_in_foreground;

/// The environment variable by which the processes of a job are found: they inherit it.
const JOB_VARIABLE: &str = "ASPEN_LOCK_JOB";

/// The pauses between two looks at the processes that a command has left behind.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// How many inconclusive looks in a row count as finding nothing. Without a limit, an unrelated
/// process that hangs in `exec` would keep the lock held.
const INCONCLUSIVE_LOOKS_MAX: u32 = 100;

/// How long to wait for the end of processes that were killed.
const KILLING_TIMEOUT: Duration = Duration::from_secs(5);

/// A command that runs.
pub(super) struct Job {
    child: Child,
    /// The variable as it stands in the environment of each of its processes.
    mark: String,
    /// The last signal that the command was given.
    signalled: Option<Signal>,
}

impl Job {
    /// Starts a command that is killed when the job is dropped and, on Linux, also when this
    /// process is killed. Call it on the main thread: the kernel watches the thread that starts the
    /// command.
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let id = format!("{}-{:016x}", getpid(), runtime::random_u64());
        command.env(JOB_VARIABLE, &id).kill_on_drop(true);
        #[cfg(target_os = "linux")]
        end_with_parent(&mut command);
        let mark = format!("{JOB_VARIABLE}={id}");
        Ok(Self { child: command.spawn()?, mark, signalled: None })
    }

    /// Waits until the command has ended and, if it was given a signal, all that it has started: a
    /// shell that is told to end does not wait for its commands. Dropping the future loses nothing.
    pub(super) async fn ended(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        if let Some(signal) = self.signalled {
            self.end_rest(signal).await;
        }
        Ok(status)
    }

    /// Gives the command a signal to handle.
    pub(super) fn signal(&mut self, signal: Signal) {
        self.signalled = Some(signal);
        let id = self.child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        id.into_iter().for_each(|id| send(id, signal));
    }

    /// Kills the command and all that it has started.
    pub(super) async fn kill(&mut self) {
        self.signal(Signal::KILL);
        // A process that waits for a disk ends when the disk answers.
        let _ = runtime::timeout(KILLING_TIMEOUT, self.ended()).await;
    }

    /// Gives a signal to all that the ended command has left behind, and waits until nothing is.
    /// Only Linux tells which processes these are.
    async fn end_rest(&self, signal: Signal) {
        let mut signalled = BTreeSet::new();
        let mut inconclusive_looks = 0;
        while inconclusive_looks < INCONCLUSIVE_LOOKS_MAX {
            let mark = self.mark.clone();
            match runtime::spawn_blocking(move || processes::find_marked(&mark)).await {
                Ok(Some(rest)) if rest.is_empty() => return,
                Ok(Some(rest)) => {
                    inconclusive_looks = 0;
                    let new = rest.into_iter().filter(|id| signalled.insert(id.as_raw_nonzero()));
                    new.for_each(|id| send(id, signal));
                }
                Ok(None) | Err(_) => inconclusive_looks += 1,
            }
            runtime::sleep(LOOK_INTERVAL).await;
        }
    }
}

/// Sends a signal, unless the terminal has sent it already.
fn send(id: Pid, signal: Signal) {
    if signal != Signal::INT || !is_in_foreground() {
        // The process may have ended meanwhile.
        let _ = kill_process(id, signal);
    }
}

/// Makes the kernel kill the command when this process ends in whatever way.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "the standard library has no other way to prepare a process")]
fn end_with_parent(command: &mut Command) {
    use rustix::process::{getppid, set_parent_process_death_signal};
    let parent = getpid();
    let prepare = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have ended before the call.
        match getppid() == Some(parent) {
            true => Ok(()),
            false => Err(io::ErrorKind::NotConnected.into()),
        }
    };
    // SAFETY: between fork and exec the closure makes two system calls, and neither allocates nor
    // takes a lock.
    unsafe { command.pre_exec(prepare) };
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    /// As the kernel sees it, a thread that ends is a parent that dies.
    #[test]
    fn process_a_command_does_not_outlive_who_started_it() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let start = || {
            let _context = runtime.enter();
            let mut command = Command::new("sleep");
            command.arg("1000");
            Job::start(command).unwrap()
        };
        let mut job = std::thread::scope(|scope| scope.spawn(start).join().unwrap());
        let ended = runtime.block_on(job.ended()).unwrap();
        assert_eq!(ended.signal(), Some(Signal::KILL.as_raw()));
    }
}
