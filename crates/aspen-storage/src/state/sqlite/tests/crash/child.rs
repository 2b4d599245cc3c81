//! The child process of the crash tests, which works on a directory until it is killed.
#![allow(
    clippy::disallowed_methods,
    reason = "a process that kills itself some microseconds from now needs a thread and the clock"
)]

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use aspen_core::codec;
use rustix::process::{Resource, Rlimit, Signal, getpid, kill_process, setrlimit};
use serde::{Deserialize, Serialize};

use super::history::History;
use super::power::capture_files;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::SqliteStateMachine;
use crate::state::sqlite::tests::old_formats::downgrade;
use crate::state::sqlite::tests::support::open;
use crate::state::{AppliedState, StateMachine};

/// The environment variable that names the workspace of a child process.
const WORKSPACE: &str = "ASPEN_TEST_CRASH_WORKSPACE";

/// Entries that one call applies.
const ENTRIES_PER_CALL: u64 = 3;

static HAS_REACHED_KILL_POINT: AtomicBool = AtomicBool::new(false);

/// The plan of a child process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ChildPlan {
    /// The seed of its history.
    pub(super) seed: u64,
    pub(super) entries: usize,
    /// How many calls lie between two flushes, and between two snapshots; 0 for never.
    pub(super) calls_per_flush: u64,
    pub(super) calls_per_snapshot: u64,
    /// Install this snapshot when half of the entries that it covers are applied.
    pub(super) install: Option<(PathBuf, u64)>,
    /// After this many calls, reopen the state as one of an older format; 0 for never.
    pub(super) calls_before_rewrite: u64,
    pub(super) end: Termination,
}

/// The way in which a child process ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Termination {
    /// It comes to the end of its history.
    Normal,
    /// A kill, `after_us` microseconds after it has reached a point for the `nth` time.
    Killed { point: String, nth: u64, after_us: u64 },
    /// A kill some time after its start.
    KilledAfter { after_us: u64 },
    /// The kernel, in the middle of the first write beyond this length of any file.
    FileBytes(u64),
    /// As `Normal`, with copies of its files at every fault point on the way.
    Captured,
}

impl ChildPlan {
    /// Writes and flushes a history.
    pub(super) fn write(seed: u64, end: Termination) -> Self {
        Self {
            seed,
            entries: 120,
            calls_per_flush: 5,
            calls_per_snapshot: 0,
            install: None,
            calls_before_rewrite: 0,
            end,
        }
    }
}

/// The way in which a child process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// It came to the end of its history.
    Finished,
    /// It was killed.
    Killed,
}

/// The progress that a child process reported before it ended, in entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The state up to this entry is durable.
    pub(super) durable: u64,
    /// No entry after this one was applied.
    pub(super) submitted: u64,
}

/// The directory of a child process, with its state, its progress and the copies of its files.
pub(super) struct Workspace {
    dir: tempfile::TempDir,
}

impl Workspace {
    pub(super) fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    pub(super) fn state(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    pub(super) fn captures(&self) -> PathBuf {
        self.dir.path().join("captures")
    }

    fn progress_file(&self) -> PathBuf {
        self.dir.path().join("progress")
    }

    /// Runs a child process to its end.
    pub(super) fn run(&self, plan: &ChildPlan) -> Exit {
        let encoded = codec::encode(plan).unwrap();
        std::fs::write(self.dir.path().join("plan"), encoded).unwrap();
        let name = "state::sqlite::tests::crash::child::work_until_killed";
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", name, "--ignored", "--nocapture"])
            .env(WORKSPACE, self.dir.path())
            .output()
            .unwrap();
        let killed = [Signal::KILL, Signal::XFSZ].map(|signal| Some(signal.as_raw()));
        if killed.contains(&output.status.signal()) {
            return Exit::Killed;
        }
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{plan:?}: {}\n{stderr}", output.status);
        assert!(self.progress() != Progress::default(), "{plan:?}: it did nothing\n{stderr}");
        Exit::Finished
    }

    /// The progress that the processes of this workspace have reported so far.
    pub(super) fn progress(&self) -> Progress {
        parse_progress(&std::fs::read_to_string(self.progress_file()).unwrap_or_default())
    }
}

pub(super) fn parse_progress(text: &str) -> Progress {
    let mut progress = Progress::default();
    // A kill may cut the last line short.
    for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let (word, index) = line.split_once(' ').unwrap();
        let index = index.parse().unwrap();
        match word {
            "durable" => progress.durable = progress.durable.max(index),
            _ => progress.submitted = progress.submitted.max(index),
        }
    }
    progress
}

fn index(applied: &AppliedState) -> u64 {
    applied.position.as_ref().map_or(0, |at| at.index.get())
}

/// The file to which a child process appends its progress, and which survives it.
struct ProgressFile(File);

impl ProgressFile {
    fn report(&mut self, word: &str, index: u64) {
        self.0.write_all(format!("{word} {index}\n").as_bytes()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the process that other tests start and kill"]
async fn work_until_killed() {
    let Some(dir) = std::env::var_os(WORKSPACE).map(PathBuf::from) else { return };
    let plan: ChildPlan = codec::decode(&std::fs::read(dir.join("plan")).unwrap()).unwrap();
    let file = OpenOptions::new().create(true).append(true).open(dir.join("progress")).unwrap();
    prepare_end(&dir, &plan.end);
    let history = History::new(plan.seed, plan.entries);
    work(&dir.join("state"), &plan, &history, ProgressFile(file)).await;
    // On a busy machine, the killing thread may not have run yet.
    if HAS_REACHED_KILL_POINT.load(Ordering::SeqCst) {
        std::future::pending::<()>().await;
    }
}

async fn work(dir: &Path, plan: &ChildPlan, history: &History, mut progress: ProgressFile) {
    let mut machine = open(dir);
    let mut next = index(&machine.applied());
    let mut calls = 0;
    while next < history.end() {
        if let Some((file, covers)) = plan.install.as_ref().filter(|(_, upto)| next < *upto)
            && next >= covers / 2
        {
            next = install(&machine, file, *covers, &mut progress).await;
            continue;
        }
        let upto = history.end().min(next + ENTRIES_PER_CALL);
        progress.report("submitted", upto);
        machine.apply(history.between(next, upto).to_vec()).await.unwrap();
        (next, calls) = (upto, calls + 1);
        if calls == plan.calls_before_rewrite {
            machine.close().await.unwrap();
            progress.report("durable", next);
            downgrade(dir, 5);
            machine = open(dir);
        }
        if is_due(calls, plan.calls_per_flush) {
            progress.report("durable", index(&machine.flush().await.unwrap()));
        }
        if is_due(calls, plan.calls_per_snapshot) {
            progress.report(
                "durable",
                index(&machine.snapshots().build_snapshot().await.unwrap().applied),
            );
        }
    }
    machine.close().await.unwrap();
    progress.report("durable", history.end());
}

fn is_due(calls: u64, every: u64) -> bool {
    every != 0 && calls.is_multiple_of(every)
}

async fn install(
    machine: &SqliteStateMachine,
    file: &Path,
    covers: u64,
    progress: &mut ProgressFile,
) -> u64 {
    let incoming = machine.snapshots().incoming_path();
    std::fs::copy(file, &incoming).unwrap();
    progress.report("submitted", covers);
    let installed = index(&machine.snapshots().install_snapshot(incoming).await.unwrap());
    progress.report("durable", installed);
    installed
}

fn prepare_end(dir: &Path, end: &Termination) {
    match end.clone() {
        Termination::Normal => {}
        Termination::Killed { point, nth, after_us } => {
            let reached = AtomicU64::new(0);
            FaultPoint::arm(move |at| {
                let matches = format!("{at:?}") == point;
                if matches && reached.fetch_add(1, Ordering::SeqCst) + 1 == nth {
                    HAS_REACHED_KILL_POINT.store(true, Ordering::SeqCst);
                    kill_after(after_us);
                }
            });
        }
        Termination::KilledAfter { after_us } => kill_after(after_us.max(1)),
        Termination::FileBytes(bytes) => {
            let limit = |bytes| Rlimit { current: Some(bytes), maximum: Some(bytes) };
            setrlimit(Resource::Core, limit(0)).unwrap();
            setrlimit(Resource::Fsize, limit(bytes)).unwrap();
        }
        Termination::Captured => {
            let dir = dir.to_owned();
            FaultPoint::arm(move |at| capture_files(&dir, at));
        }
    }
}

/// Kills this process, immediately or while it continues.
fn kill_after(after_us: u64) {
    let kill = move || {
        // A sleep would end a scheduler's tick late; this ends within a microsecond.
        let start = Instant::now();
        while start.elapsed() < Duration::from_micros(after_us) {
            std::hint::spin_loop();
        }
        kill_process(getpid(), Signal::KILL).unwrap();
    };
    match after_us {
        0 => {
            kill();
            // The signal is on its way; nothing more may happen here.
            loop {
                std::thread::park();
            }
        }
        _ => drop(std::thread::spawn(kill)),
    }
}
