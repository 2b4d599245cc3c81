//! The state file of an import, from which a later run resumes.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use aspen_backup::NewFile;
use aspen_core::ClusterId;
use serde::{Deserialize, Serialize};

use super::{ChosenColumns, Position, WrittenPart};
use crate::ImportError;
use crate::format::Format;
use crate::reader::Tail;
use crate::text;

/// The shortest time between two writes of the state file. After a crash, records of that time are
/// written again, which changes nothing.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(250);

/// The version of the file's format. In version 1, that of Aspen 0.1.0, `tsv` and `csv` were what
/// is now `tsv-raw` and `csv-raw`.
const VERSION: u32 = 2;

/// The content of the file, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    version: u32,
    format: Format,
    prefix_hex: String,
    /// The arguments of `--key-column` and `--value-column`, then the flags for types and reading.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    columns: Option<(Option<String>, Vec<String>)>,
    /// The collection, for an import of documents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    documents: Option<DocumentCheckpoint>,
    /// The cluster that the records are in, in hexadecimal. Version 1 does not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    /// Everything before this is in the store.
    pub(crate) done: Position,
    /// The input's last bytes before it, by which another input is detected.
    tail_hex: String,
    /// The last key or document id before it, by which an emptied store is detected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_hex: Option<String>,
}

/// The settings of an import of documents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DocumentCheckpoint {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) namespace_hex: String,
    /// The collection's path.
    pub(crate) collection: String,
    /// The field of the documents' ids.
    pub(crate) id_field: Option<String>,
    /// The prefix of the ids that are made from line numbers, in hexadecimal: a line that is
    /// written again keeps its id.
    pub(crate) line_ids: String,
}

impl Checkpoint {
    pub(crate) fn new(format: Format, prefix: &[u8]) -> Self {
        Self {
            version: VERSION,
            format,
            prefix_hex: text::hex(prefix),
            columns: None,
            documents: None,
            cluster: None,
            done: Position::default(),
            tail_hex: String::new(),
            last_hex: None,
        }
    }

    /// The same for the store of a cluster.
    pub(crate) fn of_cluster(self, cluster: Option<ClusterId>) -> Self {
        Self { cluster: cluster.map(|cluster| cluster.to_string()), ..self }
    }

    /// The same for these columns of a table.
    pub(crate) fn of_columns(self, ChosenColumns { key, values }: ChosenColumns<'_>) -> Self {
        let is_chosen = key.is_some() || !values.is_empty();
        Self { columns: is_chosen.then(|| (key.map(str::to_owned), values.to_vec())), ..self }
    }

    /// The same for an import of documents.
    pub(crate) fn of_documents(self, documents: DocumentCheckpoint) -> Self {
        Self { documents: Some(documents), ..self }
    }

    /// The settings of an import of documents.
    pub(crate) fn documents(&self) -> Option<&DocumentCheckpoint> {
        self.documents.as_ref()
    }

    /// The last key or document id that is written.
    pub(crate) fn last_name(&self) -> Option<Vec<u8>> {
        self.last_hex.as_ref().and_then(|digits| text::parse_hex(digits.as_bytes()))
    }

    /// Records further progress.
    pub(crate) fn advance(&mut self, written: &WrittenPart) {
        self.done = written.end;
        self.tail_hex = text::hex(written.tail.as_bytes());
        if let Some(name) = &written.last_name {
            self.last_hex = Some(text::hex(name));
        }
    }

    /// Reads the checkpoint of an earlier run, which must have the settings of `fresh`; returns
    /// `fresh` when there is no file.
    pub(crate) fn load(path: &Path, fresh: Self) -> Result<Self, ImportError> {
        let bytes = match std::fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(fresh),
            Err(error) => {
                return Err(ImportError::io(format!("cannot read {}", path.display()))(error));
            }
        };
        let damaged = |detail: String| {
            ImportError::Invalid(format!(
                "{} is not an import's state file ({detail}); remove it to start over",
                path.display()
            ))
        };
        let found: Self = serde_json::from_slice(&bytes).map_err(|e| damaged(e.to_string()))?;
        let found = found.upgraded();
        if found.cluster.is_some() && fresh.cluster.is_some() && found.cluster != fresh.cluster {
            return Err(ImportError::Invalid(format!(
                "{} records an import into another cluster; remove it, or use another state file, \
                 to import everything into this one",
                path.display()
            )));
        }
        let settings = |checkpoint: &Self| {
            let documents = checkpoint.documents.clone();
            let documents = documents.map(|it| (it.namespace_hex, it.collection, it.id_field));
            let Self { version, format, prefix_hex, columns, .. } = checkpoint.clone();
            (version, format, prefix_hex, columns, documents)
        };
        match settings(&found) == settings(&fresh) {
            true => Ok(Self { cluster: fresh.cluster, ..found }),
            false => {
                let what = "different version, --format, --prefix, columns, --namespace, \
                            --collection, --id-field or flags for reading";
                Err(damaged(what.to_owned()))
            }
        }
    }

    /// A file of version 1 in today's terms.
    fn upgraded(self) -> Self {
        let format = match self.format {
            Format::Tsv => Format::TsvRaw,
            Format::Csv => Format::CsvRaw,
            other => other,
        };
        match self.version {
            1 => Self { version: VERSION, format, ..self },
            _ => self,
        }
    }

    /// Replaces the file atomically: a crash leaves the old or the new one.
    pub(crate) fn save(&self, path: &Path) -> Result<(), ImportError> {
        let bytes = serde_json::to_vec(self).map_err(|e| ImportError::Failed(e.to_string()))?;
        let replace = || {
            let new = NewFile::create(path)?.with_old_mode()?;
            new.file().write_all(&bytes)?;
            new.publish_unsynced()
        };
        replace().map_err(ImportError::io(format!("cannot write {}", path.display())))
    }
}

/// Skips what is written already, and checks that the input is the one of the checkpoint.
pub(crate) fn skip_done(source: &mut dyn Read, checkpoint: &Checkpoint) -> Result<(), ImportError> {
    let mut left = checkpoint.done.bytes;
    let mut tail = Tail::default();
    let mut buffer = vec![0; 64 * 1024];
    while left > 0 {
        let wanted = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        match source.read(&mut buffer[..wanted]) {
            Ok(0) => break,
            Ok(read) => {
                left -= read as u64;
                tail.extend(&buffer[..read]);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ImportError::io("cannot read the input")(error)),
        }
    }
    // Aspen 0.1.0 saved no tail when the input ended exactly behind a batch.
    let is_known = !checkpoint.tail_hex.is_empty();
    if left > 0 || (is_known && text::hex(tail.as_bytes()) != checkpoint.tail_hex) {
        return Err(ImportError::Invalid(
            "the input does not match the state file; remove the state file to start over"
                .to_owned(),
        ));
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    fn fresh(prefix: &[u8]) -> Checkpoint {
        Checkpoint::new(Format::Tsv, prefix)
    }

    fn written(bytes: u64, tail: &[u8]) -> WrittenPart {
        let end = Position { bytes, lines: 1, records: 1, skipped: 0 };
        let mut part = WrittenPart { end, last_name: Some("a".into()), ..WrittenPart::default() };
        part.tail.extend(tail);
        part
    }

    #[test]
    fn a_checkpoint_survives_its_file_and_belongs_to_its_settings() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let mut checkpoint = Checkpoint::load(&path, fresh(b"p/")).unwrap();
        assert_eq!(checkpoint.done, Position::default());
        checkpoint.advance(&written(4, b"a\tb\n"));
        checkpoint.save(&path).unwrap();
        assert_eq!(Checkpoint::load(&path, fresh(b"p/")).unwrap(), checkpoint);
        assert_eq!(checkpoint.last_name(), Some(b"a".to_vec()));
        assert!(Checkpoint::load(&path, Checkpoint::new(Format::Csv, b"p/")).is_err());
        assert!(Checkpoint::load(&path, fresh(b"q/")).is_err());
        std::fs::write(&path, "{").unwrap();
        let error = Checkpoint::load(&path, fresh(b"p/")).unwrap_err();
        assert_eq!(error.kind(), aspen_core::ErrorKind::Invalid);
    }

    /// The state file of a finished restore made the next one, into a new cluster, write nothing.
    #[test]
    fn a_checkpoint_belongs_to_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let of = |cluster| fresh(b"").of_cluster(Some(ClusterId::new([cluster; 16])));
        of(1).save(&path).unwrap();
        assert!(Checkpoint::load(&path, of(1)).is_ok());
        let error = Checkpoint::load(&path, of(2)).unwrap_err().to_string();
        assert!(error.contains("another cluster"), "{error}");
    }

    #[test]
    fn a_state_file_of_0_1_0_goes_on_as_a_raw_format() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let done = r#"{"bytes":4,"lines":1,"records":1,"skipped":0}"#;
        let old = |tail| {
            format!(
                r#"{{"version":1,"format":"tsv","prefix_hex":"","done":{done},"tail_hex":"{tail}"}}"#
            )
        };
        std::fs::write(&path, old("6109620a")).unwrap();
        assert!(Checkpoint::load(&path, fresh(b"")).is_err());
        let raw = || Checkpoint::new(Format::TsvRaw, b"");
        let found = Checkpoint::load(&path, raw()).unwrap();
        assert_eq!(found.done.bytes, 4);
        skip_done(&mut &b"a\tb\nc\td\n"[..], &found).unwrap();
        // Its input ended exactly behind a batch.
        std::fs::write(&path, old("")).unwrap();
        skip_done(&mut &b"a\tb\n"[..], &Checkpoint::load(&path, raw()).unwrap()).unwrap();
    }

    #[test]
    fn another_input_is_noticed() {
        let mut checkpoint = Checkpoint::new(Format::Tsv, b"");
        checkpoint.advance(&written(4, b"a\tb\n"));
        let mut rest = &b"a\tb\nc\td\n"[..];
        skip_done(&mut rest, &checkpoint).unwrap();
        assert_eq!(rest, b"c\td\n");
        assert!(skip_done(&mut &b"a\tX\nc\td\n"[..], &checkpoint).is_err());
        assert!(skip_done(&mut &b"a"[..], &checkpoint).is_err());
    }
}
