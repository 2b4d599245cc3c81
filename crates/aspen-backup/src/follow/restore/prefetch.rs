//! Parallel downloads of segments, which are consumed in order.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use aspen_core::runtime;

use crate::follow::layout::segment::SegmentReader;
use crate::{BackupError, Location};

/// How many segments are downloaded at a time.
const DOWNLOADS: usize = 16;

/// How much of each is held in memory. A full upload fits; the rest of a larger one is streamed.
const AHEAD_BYTES: u64 = 6 * 1024 * 1024;

/// A segment, with its reader if its header has been read already.
type Wanted = (Location, Option<SegmentReader>);

/// The result of [`SegmentReader::open`].
pub(crate) type Opened = Result<Option<SegmentReader>, BackupError>;

/// Opens segments ahead of their use. The iterator blocks.
pub(crate) struct Prefetch {
    waiting: VecDeque<Wanted>,
    running: VecDeque<Receiver<Opened>>,
}

impl Prefetch {
    pub(crate) fn new(segments: impl IntoIterator<Item = Wanted>) -> Self {
        Self { waiting: segments.into_iter().collect(), running: VecDeque::new() }
    }

    /// Starts downloads up to the limit. The rest are opened by the caller's thread: local files,
    /// and all under simulation, where waiting for a worker would block it too.
    fn start(&mut self) {
        let is_parallel = |(path, _): &Wanted| path.is_remote() && !cfg!(madsim);
        while self.running.len() < DOWNLOADS
            && self.waiting.front().is_some_and(is_parallel)
            && let Ok(worker) = runtime::spawn_worker("aspen-download", 1, 1, download)
            && let Some(wanted) = self.waiting.pop_front()
        {
            let (done, opened) = sync_channel(1);
            // A failure drops `done`, which the receiver reports.
            let _ = worker.try_send((wanted, done));
            self.running.push_back(opened);
        }
    }
}

impl Iterator for Prefetch {
    type Item = Opened;

    fn next(&mut self) -> Option<Opened> {
        self.start();
        let Some(download) = self.running.pop_front() else {
            return self.waiting.pop_front().map(open);
        };
        Some(
            download
                .recv()
                .unwrap_or_else(|_| Err(BackupError::Bug("a download has stopped".to_owned()))),
        )
    }
}

fn open((path, reader): Wanted) -> Opened {
    if reader.is_some() { Ok(reader) } else { SegmentReader::open(&path) }
}

fn download(jobs: &mut Vec<(Wanted, SyncSender<Opened>)>) {
    for (wanted, done) in jobs.drain(..) {
        let read = |reader: SegmentReader| reader.read_ahead(AHEAD_BYTES);
        // The consumer may have found what it was looking for.
        let _ = done.send(open(wanted).and_then(|reader| reader.map(read).transpose()));
    }
}
