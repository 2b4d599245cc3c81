//! An external merge sort. Aspen reads in the order of keys, and etcd stores in that of revisions.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use aspen_core::Revision;

/// A revision and an encoded key. In the file, the revision and a length precede the bytes.
type Record = (Revision, Vec<u8>);

pub(super) struct Spool {
    file: File,
    run_bytes: usize,
    /// The offset and the number of records of each sorted run in the file.
    runs: Vec<(u64, usize)>,
    unsorted: Vec<Record>,
    unsorted_bytes: usize,
}

impl Spool {
    /// Creates a spool that sorts `run_bytes` in memory at a time.
    pub(super) fn new(file: File, run_bytes: usize) -> Self {
        Self { file, run_bytes, runs: Vec::new(), unsorted: Vec::new(), unsorted_bytes: 0 }
    }

    pub(super) fn push(&mut self, record: Record) -> io::Result<()> {
        self.unsorted_bytes += size_of::<Record>() + record.1.len();
        self.unsorted.push(record);
        if self.unsorted_bytes < self.run_bytes { Ok(()) } else { self.flush() }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.runs.push((self.file.seek(SeekFrom::End(0))?, self.unsorted.len()));
        self.unsorted.sort_by_key(|(revision, _)| *revision);
        self.unsorted_bytes = 0;
        let mut out = BufWriter::new(&self.file);
        for (revision, bytes) in std::mem::take(&mut self.unsorted) {
            out.write_all(
                [revision.get(), bytes.len() as u64].map(u64::to_le_bytes).as_flattened(),
            )?;
            out.write_all(&bytes)?;
        }
        out.flush()
    }

    /// Returns the flushed records by revision, and otherwise in the order in which they came.
    pub(super) fn sorted(&self) -> io::Result<impl Iterator<Item = io::Result<Record>>> {
        let mut merge = Merge { runs: Vec::new(), heads: BTreeSet::new() };
        for (run, &(offset, records)) in self.runs.iter().enumerate() {
            merge.runs.push((BufReader::new(FileCursor { file: &self.file, offset }), records));
            merge.read_head(run)?;
        }
        Ok(std::iter::from_fn(move || merge.next().transpose()))
    }
}

struct Merge<'a> {
    /// With the number of records whose heads have not been read.
    runs: Vec<(BufReader<FileCursor<'a>>, usize)>,
    /// The revision, the run and the length of each run's next record.
    heads: BTreeSet<(Revision, usize, usize)>,
}

impl Merge<'_> {
    fn next(&mut self) -> io::Result<Option<Record>> {
        let Some((revision, run, len)) = self.heads.pop_first() else { return Ok(None) };
        let mut bytes = vec![0; len];
        self.runs[run].0.read_exact(&mut bytes)?;
        self.read_head(run).map(|()| Some((revision, bytes)))
    }

    fn read_head(&mut self, run: usize) -> io::Result<()> {
        let ((reader, left), mut head) = (&mut self.runs[run], [[0; 8]; 2]);
        if *left > 0 {
            *left -= 1;
            reader.read_exact(head.as_flattened_mut())?;
            let [revision, len] = head.map(u64::from_le_bytes);
            self.heads.insert((Revision::new(revision), run, len as usize));
        }
        Ok(())
    }
}

/// One of several readers of a file.
struct FileCursor<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for FileCursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.seek(SeekFrom::Start(self.offset))?;
        self.file.read(buffer).inspect(|len| self.offset += *len as u64)
    }
}
