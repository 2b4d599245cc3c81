//! Segments: files of changes, to which frames are appended.
//!
//! Integers are little-endian:
//!
//! | bytes | what |
//! |---|---|
//! | 8 | magic `ASPENCHG` |
//! | 4 | format version: 1, or 2 if it may hold the etcd keyspace or credentials |
//! | frames | a [`SegmentHeader`], then sequences of [`ChangeRecord`]s (see `frame.rs`) |
//!
//! A crash may cut the last frame off, which is harmless. Anything else that does not parse is
//! damage.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read, Seek, SeekFrom, Take};
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{LOAD_ENTRIES_MAX, LoadEntry, Revision, ShardId, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::frame::{self, FrameRead};
use crate::{BackupError, Location};

const MAGIC: &[u8; 8] = b"ASPENCHG";

/// The format of segments that hold only shards.
pub(crate) const SHARDS_FORMAT: u32 = 1;

/// The format of segments that hold a whole cluster. Earlier releases refuse it.
pub(crate) const CLUSTER_FORMAT: u32 = 2;

/// How many bytes the recorder writes before it syncs, at the latest.
pub(crate) const UNSYNCED_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// What a crash may leave unfinished, at most: more than that is damage of another kind.
pub(crate) const TORN_BYTES_MAX: u64 = 4 * UNSYNCED_BYTES_MAX;

aspen_core::codec::bounded::bounded_by!(entries_bound, LOAD_ENTRIES_MAX);

/// A revision of each shard.
pub(crate) type Revisions = BTreeMap<ShardId, Revision>;

/// The identity of a store, for instance that of its cluster.
pub(crate) type StoreIdentity = [u8; 16];

/// Where a segment goes on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentHeader {
    /// The store whose changes it holds.
    pub(crate) origin: StoreIdentity,
    /// The chain that it belongs to, drawn at random.
    pub(crate) chain: [u8; 16],
    /// When it was begun, in Unix milliseconds. No cut in it is earlier.
    pub(crate) begun_ms: u64,
    /// Earlier segments of the chain, and its first base, hold all changes up to these.
    pub(crate) revisions: Revisions,
}

/// One step of the history of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChangeRecord {
    /// Changes of a shard, in the order of their revisions.
    Changes {
        /// The shard.
        shard: ShardId,
        /// With these, all changes up to this revision are recorded.
        through: Revision,
        /// What changed.
        #[serde(with = "entries_bound")]
        entries: Vec<LoadEntry>,
    },
    /// A consistent state. All of its changes are before this record; later ones may be too.
    Cut {
        /// When it was the state, in Unix milliseconds.
        time_ms: u64,
        /// The revisions that it consists of.
        revisions: Revisions,
    },
    /// The credentials at the following cuts of this segment; `None` if they are omitted.
    Credentials(Option<Arc<Credentials>>),
}

/// The bytes with which a segment begins.
pub(crate) fn beginning(header: &SegmentHeader, format: u32) -> Result<Vec<u8>, BackupError> {
    let header = frame::encode(header)?;
    Ok([&MAGIC[..], &format.to_le_bytes(), &header].concat())
}

/// How a segment ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// With an intact frame.
    Clean,
    /// With a frame that is cut off, as a crash leaves it.
    Torn,
    /// With damage, which hides what was recorded after it.
    Damaged(String),
}

/// The limit counts down from `u64::MAX`, and so tells the position.
type Counted = Take<BufReader<Box<dyn Read + Send>>>;

/// Reads a segment.
pub(crate) struct SegmentReader {
    source: Counted,
    pub(crate) format: u32,
    path: Location,
    pub(crate) header: SegmentHeader,
    /// How long the part is that was read and found whole, in bytes.
    pub(crate) whole_bytes: u64,
    /// All changes up to these revisions were read, or are in earlier files.
    pub(crate) position: Revisions,
    /// Known once [`SegmentReader::next_records`] has returned `None`.
    pub(crate) tail: Tail,
}

impl SegmentReader {
    /// Opens a segment; `None` when a crash has left less than its header.
    pub(crate) fn open(path: &Location) -> Result<Option<Self>, BackupError> {
        let mut source = BufReader::new(path.open()?.0).take(u64::MAX);
        let mut fixed = [0; 12];
        if frame::fill(&mut source, &mut fixed)? < fixed.len() {
            return Ok(None);
        }
        let [.., a, b, c, d] = fixed;
        let format = u32::from_le_bytes([a, b, c, d]);
        if fixed[..8] != MAGIC[..] || ![SHARDS_FORMAT, CLUSTER_FORMAT].contains(&format) {
            return Err(damaged(path, "it is not a segment in a format that this version reads"));
        }
        let header: SegmentHeader = match next_frame(&mut source, fixed.len() as u64, path)? {
            Ok(header) => header,
            Err(Tail::Clean | Tail::Torn) => return Ok(None),
            Err(Tail::Damaged(what)) => return Err(damaged(path, &what)),
        };
        let whole_bytes = u64::MAX - source.limit();
        let (path, position) = (path.to_owned(), header.revisions.clone());
        Ok(Some(Self { source, format, path, header, whole_bytes, position, tail: Tail::Clean }))
    }

    /// Opens a segment that is known to have a header.
    pub(crate) fn reopen(path: &Location) -> Result<Self, BackupError> {
        Self::open(path)?.ok_or_else(|| damaged(path, frame::ENDS_EARLY))
    }

    /// Downloads up to `len_bytes` bytes into memory, where later reads find them.
    pub(crate) fn read_ahead(self, len_bytes: u64) -> Result<Self, BackupError> {
        let (limit, mut ahead) = (self.source.limit(), Vec::new());
        let mut rest = self.source.into_inner();
        (&mut rest).take(len_bytes).read_to_end(&mut ahead).map_err(self.path.failed("read"))?;
        let is_whole = (ahead.len() as u64) < len_bytes;
        let ahead = std::io::Cursor::new(ahead);
        let source: Box<dyn Read + Send> =
            if is_whole { Box::new(ahead) } else { Box::new(ahead.chain(rest)) };
        Ok(Self { source: BufReader::new(source).take(limit), ..self })
    }

    /// The next records; `None` after the last whole frame.
    pub(crate) fn next_records(&mut self) -> Result<Option<Vec<ChangeRecord>>, BackupError> {
        let records: Vec<ChangeRecord> =
            match next_frame(&mut self.source, self.whole_bytes, &self.path)? {
                Ok(records) => records,
                Err(tail) => {
                    self.tail = tail;
                    return Ok(None);
                }
            };
        self.whole_bytes = u64::MAX - self.source.limit();
        records.iter().for_each(|record| record.advance(&mut self.position));
        Ok(Some(records))
    }

    /// The next records of the first `len_bytes` bytes, which were intact when they were last read.
    pub(crate) fn next_records_within(
        &mut self,
        len_bytes: u64,
    ) -> Result<Option<Vec<ChangeRecord>>, BackupError> {
        if self.whole_bytes >= len_bytes {
            return Ok(None);
        }
        let records = self.next_records()?;
        records.ok_or_else(|| damaged(&self.path, "it has changed since it was verified")).map(Some)
    }
}

impl ChangeRecord {
    /// Moves `position` past this record.
    pub(crate) fn advance(&self, position: &mut Revisions) {
        let mut reach = |shard: &ShardId, revision: &Revision| {
            let known = position.entry(*shard).or_default();
            *known = (*known).max(*revision);
        };
        match self {
            Self::Changes { shard, through, .. } => reach(shard, through),
            Self::Cut { revisions, .. } => revisions.iter().for_each(|(it, at)| reach(it, at)),
            Self::Credentials(_) => {}
        }
    }
}

/// Reads the frame at `offset`, where `source` is; or finds out how the segment ends there.
fn next_frame<T: DeserializeOwned>(
    source: &mut Counted,
    offset: u64,
    path: &Location,
) -> Result<Result<T, Tail>, BackupError> {
    // Taken first: whatever a running backup appends from now on says nothing about this frame.
    let local = (!path.is_remote()).then(|| fs::metadata(path.path()));
    let damage = |what: &str| Ok(Err(Tail::Damaged(format!("{what} at byte {offset}"))));
    let reason = match frame::read(source)? {
        FrameRead::Content(content) => {
            return codec::decode(&content)
                .map_or_else(|it| damage(&it.to_string()), |it| Ok(Ok(it)));
        }
        FrameRead::Nothing => return Ok(Err(Tail::Clean)),
        FrameRead::End => "a frame is blank",
        FrameRead::Damaged(reason) => reason,
    };
    // An object is published whole, so no crash tears it.
    let Some(metadata) = local else { return damage(reason) };
    let rest_bytes = metadata.map_err(path.failed("read"))?.len().saturating_sub(offset);
    if rest_bytes > TORN_BYTES_MAX {
        return damage(reason);
    }
    let mut rest = Vec::new();
    let mut file = File::open(path.path()).map_err(path.failed("read"))?;
    file.seek(SeekFrom::Start(offset)).map_err(path.failed("read"))?;
    file.take(rest_bytes).read_to_end(&mut rest).map_err(path.failed("read"))?;
    // After a power failure, a file may have its new length but zeros instead of its new bytes.
    let is_cut_off = frame::ends_early(reason) || rest.iter().all(|byte| *byte == 0);
    if is_cut_off && !frame::may_contain_frame(&rest) {
        Ok(Err(Tail::Torn))
    } else {
        damage(reason)
    }
}

fn damaged(path: &Location, what: &str) -> BackupError {
    BackupError::Damaged(format!("{}: {what}", path.display()))
}

/// Whether every shard of `later` is at least as far as in `earlier`, and both have the same.
pub(crate) fn includes(later: &Revisions, earlier: &Revisions) -> bool {
    later.len() == earlier.len()
        && earlier.iter().all(|(shard, revision)| later.get(shard) >= Some(revision))
}
