//! Tests of power cuts: any part of what was not synced between two captures may be missing.

use std::fs;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::child::{ChildPlan, Exit, Progress, Termination, Workspace, parse_progress};
use super::history::History;
use super::verify::verify;
use super::wal::{before_seal, header_bytes, salts, valid_bytes};
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::tests::support::options;

const DATABASE: &str = "state-1.db";
const WAL: &str = "state-1.db-wal";
const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;

/// The steps of the flush thread, which alone writes these files.
const CAPTURED: [FaultPoint; 8] = [
    FaultPoint::FlushWritten,
    FaultPoint::FlushCommitted,
    FaultPoint::CompactWritten,
    FaultPoint::CompactCommitted,
    FaultPoint::MergeWritten,
    FaultPoint::MergeCommitted,
    FaultPoint::CheckpointBegun,
    FaultPoint::CheckpointDone,
];

/// Copies the files of a workspace.
pub(super) fn capture_files(workspace: &Path, at: FaultPoint) {
    if !CAPTURED.contains(&at) {
        return;
    }
    let captures = workspace.join("captures");
    fs::create_dir_all(&captures).unwrap();
    let number = fs::read_dir(&captures).unwrap().count();
    let capture = captures.join(format!("{number:04}-{at:?}"));
    fs::create_dir(&capture).unwrap();
    fs::copy(workspace.join("progress"), capture.join("progress")).unwrap();
    for name in [DATABASE, WAL] {
        fs::copy(workspace.join("state").join(name), capture.join(name)).unwrap();
    }
}

/// The files of a process at one moment.
struct Capture {
    dir: PathBuf,
    point: String,
    database: Vec<u8>,
    wal: Vec<u8>,
    submitted: u64,
}

impl Capture {
    fn open(dir: PathBuf) -> Self {
        let name = dir.file_name().unwrap().to_str().unwrap();
        let point = name.split_once('-').unwrap().1.to_owned();
        let reported = parse_progress(&fs::read_to_string(dir.join("progress")).unwrap());
        let (database, wal) =
            (fs::read(dir.join(DATABASE)).unwrap(), fs::read(dir.join(WAL)).unwrap());
        Self { dir, point, database, wal, submitted: reported.submitted }
    }

    fn is(&self, point: FaultPoint) -> bool {
        self.point == format!("{point:?}")
    }

    /// Whether everything in it was synced.
    fn is_durable(&self) -> bool {
        self.is(FaultPoint::FlushCommitted) || self.is(FaultPoint::CheckpointDone)
    }

    /// The last entry in the on-disk state.
    fn applied(&self) -> u64 {
        let copy = tempfile::tempdir().unwrap();
        for name in [DATABASE, WAL] {
            fs::copy(self.dir.join(name), copy.path().join(name)).unwrap();
        }
        let connection =
            schema::open(&copy.path().join(DATABASE), Role::Reader, &options()).unwrap();
        let registers = Registers::load(&connection).unwrap();
        registers.applied.position.map_or(0, |at| at.index.get())
    }
}

/// What a disk keeps of bytes that were written and not synced.
#[derive(Clone, Copy, Debug)]
enum SurvivingBytes {
    /// The file ends somewhere among them.
    Cut(u64),
    /// Some sectors.
    Sectors(u64),
    /// Some sectors; others hold anything.
    Garbage(u64),
}

impl SurvivingBytes {
    fn all(seed: u64) -> [Self; 4] {
        [Self::Cut(seed), Self::Cut(seed + 1), Self::Sectors(seed), Self::Garbage(seed)]
    }

    /// A file whose first `synced` bytes are durable.
    fn file(self, before: &[u8], written: &[u8], synced: usize) -> Vec<u8> {
        let mut image = before[..synced.min(before.len())].to_vec();
        image.resize(synced, 0);
        image.copy_from_slice(&written[..synced]);
        let (Self::Cut(seed) | Self::Sectors(seed) | Self::Garbage(seed)) = self;
        let mut rng = StdRng::seed_from_u64(seed);
        if let Self::Cut(_) = self {
            let end = rng.random_range(synced..=written.len());
            image.extend_from_slice(&written[synced..end]);
            return image;
        }
        for (start, sector) in sectors(written, synced) {
            let old = before.get(start..start + sector.len());
            match (rng.random_range(0..4), self) {
                (0..2, _) => image.extend_from_slice(sector),
                (2, Self::Garbage(_)) => image.extend(sector.iter().map(|_| rng.random::<u8>())),
                _ => match old {
                    Some(old) => image.extend_from_slice(old),
                    None => image.resize(start + sector.len(), 0),
                },
            }
        }
        image
    }
}

/// The sectors of a file from a byte on; the first may be the rest of one.
fn sectors(bytes: &[u8], from: usize) -> impl Iterator<Item = (usize, &[u8])> {
    let mut start = from;
    std::iter::from_fn(move || {
        let end = bytes.len().min((start / SECTOR_BYTES + 1) * SECTOR_BYTES);
        let sector = (start, bytes.get(start..end).filter(|sector| !sector.is_empty())?);
        start = end;
        Some(sector)
    })
}

/// The time between a capture in which everything is synced and a later one.
struct CrashWindow<'p> {
    synced: &'p Capture,
    written: &'p Capture,
}

impl CrashWindow<'_> {
    /// The files that a power cut may leave: database and write-ahead log.
    fn images(&self, seed: u64) -> Vec<(String, Vec<u8>, Vec<u8>)> {
        let (synced, written) = (self.synced, self.written);
        let mut images = Vec::new();
        let mut add = |what: String, database: Vec<u8>, wal: Vec<u8>| {
            images.push((
                format!("{} to {}, {what}", self.label(synced), self.label(written)),
                database,
                wal,
            ));
        };
        // A seal is written only once everything before it is synced.
        let sealed =
            if written.is(FaultPoint::CheckpointDone) { before_seal(&written.wal) } else { 0 };
        if salts(&synced.wal) == salts(&written.wal) {
            for kept in SurvivingBytes::all(seed) {
                let wal =
                    kept.file(&synced.wal, &written.wal, valid_bytes(&synced.wal).max(sealed));
                add(format!("log {kept:?}"), synced.database.clone(), wal);
            }
        } else {
            // The log has started again, which only follows a whole checkpoint. Its new header is
            // synced before anything behind it is written.
            add("no log".into(), written.database.clone(), synced.wal.clone());
            for kept in SurvivingBytes::all(seed) {
                let wal =
                    kept.file(&synced.wal, &written.wal, header_bytes(&written.wal).max(sealed));
                add(format!("new log {kept:?}"), written.database.clone(), wal);
            }
        }
        if written.is(FaultPoint::CheckpointDone) {
            // The log is synced before its pages are copied.
            for round in 0..4 {
                let mixed = mixed_pages(&synced.database, &written.database, seed + round);
                add(format!("pages {round}"), mixed, written.wal.clone());
            }
        }
        images
    }

    fn label(&self, capture: &Capture) -> String {
        capture.dir.file_name().unwrap().to_string_lossy().into_owned()
    }
}

/// Some pages as they were, some as they are, some torn.
fn mixed_pages(before: &[u8], after: &[u8], seed: u64) -> Vec<u8> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut image = after.to_vec();
    for start in (0..before.len().min(after.len())).step_by(PAGE_BYTES) {
        let torn = start + SECTOR_BYTES * rng.random_range(0..PAGE_BYTES / SECTOR_BYTES);
        match rng.random_range(0..3) {
            0 => {}
            1 => {
                image[start..start + PAGE_BYTES].copy_from_slice(&before[start..start + PAGE_BYTES])
            }
            _ => image[start..torn].copy_from_slice(&before[start..torn]),
        }
    }
    if rng.random() {
        image.truncate(before.len().min(after.len()));
    }
    image
}

/// Runs a process to its end and returns its captures, in order.
fn captures(workspace: &Workspace, plan: &ChildPlan) -> Vec<Capture> {
    assert_eq!(workspace.run(plan), Exit::Finished);
    let dirs = fs::read_dir(workspace.captures()).unwrap().map(|entry| entry.unwrap().path());
    let mut dirs: Vec<_> = dirs.collect();
    dirs.sort();
    dirs.into_iter().map(Capture::open).collect()
}

async fn verify_image(
    database: &[u8],
    wal: &[u8],
    history: &History,
    reported: Progress,
) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(DATABASE), database).unwrap();
    fs::write(dir.path().join(WAL), wal).unwrap();
    verify(dir.path(), history, reported).await
}

/// Cuts the power between the captures of a process.
async fn cut_power(seed: u64, every: usize) -> usize {
    let workspace = Workspace::new();
    let plan = ChildPlan::write(seed, Termination::Captured);
    let captures = captures(&workspace, &plan);
    for point in CAPTURED {
        assert!(captures.iter().any(|capture| capture.is(point)), "no capture at {point:?}");
    }
    let history = History::new(seed, plan.entries);
    let (mut number, mut verified) = (0usize, 0);
    for (at, written) in captures.iter().enumerate() {
        let Some(synced) = captures[..at].iter().rev().find(|capture| capture.is_durable()) else {
            continue;
        };
        let reported = Progress { durable: synced.applied(), submitted: written.submitted };
        for (label, database, wal) in (CrashWindow { synced, written }).images(at as u64) {
            number += 1;
            if number.is_multiple_of(every) {
                let found = verify_image(&database, &wal, &history, reported).await;
                found.unwrap_or_else(|wrong| panic!("seed {seed}, {label}: {wrong}"));
                verified += 1;
            }
        }
    }
    verified
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_loses_nothing_flushed() {
    let verified = cut_power(11, 7).await;
    assert!(verified > 10, "only {verified} images");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a soak test"]
async fn soak_a_power_cut_loses_nothing_flushed() {
    for seed in 11..13 {
        let verified = cut_power(seed, 1).await;
        assert!(verified > 70, "only {verified} images");
    }
}

/// The verification must notice missing synced bytes, or the images prove nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_cut_too_short_is_noticed() {
    let workspace = Workspace::new();
    let plan = ChildPlan::write(12, Termination::Captured);
    let captures = captures(&workspace, &plan);
    let history = History::new(plan.seed, plan.entries);
    let is_flush = |capture: &&Capture| capture.is(FaultPoint::FlushCommitted);
    let flushed = captures.iter().filter(is_flush).nth(3).unwrap();
    let reported = Progress { durable: flushed.applied(), submitted: flushed.submitted };
    let whole = verify_image(&flushed.database, &flushed.wal, &history, reported).await;
    assert_eq!(whole, Ok(()));
    let short = &flushed.wal[..valid_bytes(&flushed.wal) - 1];
    assert!(verify_image(&flushed.database, short, &history, reported).await.is_err());
}
