//! Backups as sources: a file or standard input, and the directories that one holds.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use aspen_backup::{BackupReader, FileBlock};
use aspen_core::{
    KeyValueStore, LoadEntry, MemoryStore, Operation, TRANSACTION_OPERATIONS_MAX, WriteCommand,
    runtime,
};
use aspen_layers::Namespace;

use crate::commands::backup::failed;
use crate::exit::CliError;

/// The first byte of the keys in which the directory layer keeps its directories.
const DIRECTORIES: u8 = 0xfe;

/// Where a backup is read from.
pub(in crate::commands) type Source = Box<dyn Read + Send>;

/// An open backup.
pub(in crate::commands) struct OpenBackup {
    pub(in crate::commands) reader: BackupReader<Source>,
    /// The length of a regular file.
    pub(in crate::commands) total_bytes: Option<u64>,
}

/// Opens a file, or standard input for `-`.
pub(in crate::commands) fn open(path: &Path) -> Result<OpenBackup, CliError> {
    let failed_to_open = || CliError::io(format!("cannot open {}", path.display()));
    let (source, total_bytes): (Source, _) = match path.as_os_str() == "-" {
        true => (Box::new(std::io::stdin()), None),
        false => {
            let file = File::open(path).map_err(failed_to_open())?;
            let metadata = file.metadata().map_err(failed_to_open())?;
            if metadata.is_dir() {
                let path = path.display();
                let detail = format!("{path} is a directory: specify one of the backups in it");
                return Err(CliError::Invalid(detail));
            }
            let total = metadata.is_file().then_some(metadata.len());
            (Box::new(file), total)
        }
    };
    let reader = BackupReader::open(source);
    let reader = reader.map_err(|error| failed(error).at(path.display().to_string()))?;
    Ok(OpenBackup { reader, total_bytes })
}

/// Reads a whole backup, which verifies it; returns its length in bytes.
pub(in crate::commands) async fn read_all(
    backup: OpenBackup,
    mut see: impl FnMut(&FileBlock),
) -> Result<u64, CliError> {
    let mut reader = backup.reader;
    loop {
        let read = runtime::spawn_blocking(move || {
            let block = reader.next_block();
            (reader, block)
        });
        let (next, block) = read.await.map_err(CliError::io("cannot read the backup"))?;
        reader = next;
        match block.map_err(failed)? {
            Some(block) => see(&block),
            None => return Ok(reader.len_bytes()),
        }
    }
}

/// The keys of a backup by which the directory layer finds its directories.
#[derive(Default)]
pub(in crate::commands) struct Directories {
    namespace: Namespace,
    puts: Vec<Operation>,
}

impl Directories {
    pub(super) fn of(namespace: &Namespace) -> Self {
        Self { namespace: namespace.clone(), puts: Vec::new() }
    }

    pub(in crate::commands) fn add(&mut self, block: &FileBlock) {
        let entries = match block {
            FileBlock::Keys { entries, .. } if !block.has_etcd_keys() => entries,
            _ => return,
        };
        let nodes = self.namespace.join([DIRECTORIES]);
        self.puts.extend(entries.iter().filter_map(|loaded| match loaded {
            LoadEntry::Put { entry, .. } if entry.key.as_bytes().starts_with(&nodes) => {
                Some(Operation::put(entry.key.clone(), entry.value.clone()))
            }
            _ => None,
        }));
    }

    /// A store that holds them and nothing else.
    pub(in crate::commands) async fn into_store(self) -> Result<MemoryStore, CliError> {
        let store = MemoryStore::new();
        for operations in self.puts.chunks(TRANSACTION_OPERATIONS_MAX) {
            let operations = operations.to_vec();
            store.write(WriteCommand::Batch { operations }).await?;
        }
        Ok(store)
    }
}
