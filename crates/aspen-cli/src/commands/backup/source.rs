//! Backups as sources: a file or standard input, and the directories that one holds.

use std::collections::BTreeMap;
use std::io::Read;

use aspen_backup::{BackupReader, FileBlock, Location};
use aspen_core::{
    KeyValueStore, LoadEntry, MemoryStore, Operation, TRANSACTION_OPERATIONS_MAX, WriteCommand,
    runtime,
};
use aspen_layers::Namespace;

use crate::commands::backup::{blocking, failed};
use crate::exit::CliError;

/// The first byte of the keys in which the directory layer keeps its directories.
const DIRECTORIES: u8 = 0xfe;

/// Where a backup is read from.
pub(super) type Source = Box<dyn Read + Send>;

/// Opens a file, or standard input for `-`.
pub(super) async fn open(file: &Location) -> Result<BackupReader<Source>, CliError> {
    let opened = blocking(file, |file| {
        let is_stdin = file.path().as_os_str() == "-";
        let source = if is_stdin { Box::new(std::io::stdin()) as Source } else { file.open()?.0 };
        Ok(BackupReader::open(source))
    });
    opened.await?.map_err(|error| failed(error).at(file.display().to_string()))
}

/// Reads a whole backup, which verifies it; returns its length in bytes.
pub(super) async fn read_all(
    mut reader: BackupReader<Source>,
    mut see: impl FnMut(&FileBlock),
) -> Result<u64, CliError> {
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
pub(super) struct Directories {
    by_namespace: BTreeMap<Vec<u8>, Vec<Operation>>,
}

impl Directories {
    pub(super) fn add(&mut self, block: &FileBlock) {
        let entries = match block {
            FileBlock::Keys { entries, .. } if !block.has_etcd_keys() => entries,
            _ => return,
        };
        for loaded in entries {
            let LoadEntry::Put { entry, .. } = loaded else { continue };
            for namespace in namespaces_of(entry.key.as_bytes()) {
                let put = Operation::put(entry.key.clone(), entry.value.clone());
                self.by_namespace.entry(namespace.to_vec()).or_default().push(put);
            }
        }
    }

    /// Returns the namespaces that have directories, the default one first.
    pub(super) fn namespaces(&self) -> impl Iterator<Item = Namespace> {
        self.by_namespace.keys().filter_map(|prefix| Namespace::new(prefix.clone()).ok())
    }

    /// Returns a store that holds the directories of a namespace and nothing else.
    pub(super) async fn store(&self, namespace: &Namespace) -> Result<MemoryStore, CliError> {
        let store = MemoryStore::new();
        let puts = self.by_namespace.get(&namespace.join("")[..]).map_or(&[][..], Vec::as_slice);
        for operations in puts.chunks(TRANSACTION_OPERATIONS_MAX) {
            let operations = operations.to_vec();
            store.write(WriteCommand::Batch { operations }).await?;
        }
        Ok(store)
    }
}

/// Returns the namespaces in which a key would be a directory's node. Such a key is the namespace,
/// [`DIRECTORIES`], and a tuple whose first byte string begins with the namespace again.
fn namespaces_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let places = (0..key.len()).filter(|at| key[*at] == DIRECTORIES);
    places.map(|at| key.split_at(at)).filter_map(|(namespace, rest)| {
        let escaped = namespace.split(|byte| *byte == 0).collect::<Vec<_>>().join(&[0, 0xff][..]);
        rest.strip_prefix(&[DIRECTORIES, 1])?.starts_with(&escaped).then_some(namespace)
    })
}
