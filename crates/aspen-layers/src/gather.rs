//! Answers a [`GatherRequest`] by ordinary reads, in the process that has the data.

use aspen_core::{
    Consistency, GatherReply, GatherRequest, Key, KeyRange, KeyValue, Pointer, READ_KEYS_MAX,
    ReadError, ReadReply, ReadRequest, Revision, ScanPage, ScanRequest, Targets,
};

use crate::tuple::{self, Element, UnpackElement, Unpacker};

/// Once a reply has this size, the rest is left out.
const GATHER_BYTES_MAX: usize = 1024 * 1024;

/// The targets in one read. Their size is unknown, so more could be read in vain.
const TARGETS_READ_MAX: usize = 32;

/// Reads at a revision that is a state of the request's range.
///
/// # Errors
/// If the request is invalid, or a read fails.
pub async fn answer<R, S>(
    request: &GatherRequest,
    revision: Revision,
    read: impl Fn(ReadRequest) -> R,
    scan: impl Fn(ScanRequest) -> S,
) -> Result<GatherReply, ReadError>
where
    R: Future<Output = Result<ReadReply, ReadError>>,
    S: Future<Output = Result<ScanPage, ReadError>>,
{
    request.validate()?;
    let consistency = Consistency::AtRevision(revision);
    let read = |keys: &[Key]| read(ReadRequest { keys: keys.to_vec(), consistency });
    let reply = GatherReply { revision, found: Vec::new(), absent: Vec::new(), pages: Vec::new() };
    let mut gathering = Gathering { reply, room: GATHER_BYTES_MAX };
    if !request.keys.is_empty() {
        gathering.add(&request.keys, read(&request.keys).await)?;
    }
    for wanted in &request.scans {
        if gathering.room == 0 {
            break;
        }
        let page = scan(ScanRequest { bytes_max: gathering.room, ..wanted.at(revision) }).await?;
        gathering.charge(page.entries.iter().map(KeyValue::len_bytes).sum());
        let keys = wanted.targets.as_ref().map(|it| keys_of(it, &page.entries, &request.within));
        for keys in keys.unwrap_or_default().chunks(TARGETS_READ_MAX) {
            if gathering.room > 0 {
                gathering.add(keys, read(keys).await)?;
            }
        }
        gathering.reply.pages.push(page);
    }
    Ok(gathering.reply)
}

struct Gathering {
    reply: GatherReply,
    /// In bytes.
    room: usize,
}

impl Gathering {
    fn charge(&mut self, bytes: usize) {
        self.room = self.room.saturating_sub(bytes);
    }

    fn add(&mut self, keys: &[Key], read: Result<ReadReply, ReadError>) -> Result<(), ReadError> {
        let values = match read {
            // The values are too large for one read.
            Err(ReadError::Invalid(_)) => {
                self.room = 0;
                return Ok(());
            }
            read => read?.values,
        };
        for (key, entry) in keys.iter().zip(values) {
            if self.room == 0
                || self.reply.found.len().max(self.reply.absent.len()) == READ_KEYS_MAX
            {
                self.room = 0;
                break;
            }
            self.charge(entry.as_ref().map_or(key.as_bytes().len(), KeyValue::len_bytes));
            match entry {
                Some(entry) => self.reply.found.push(entry),
                None => self.reply.absent.push(key.clone()),
            }
        }
        Ok(())
    }
}

/// Returns the targets of some entries. The caller's rights were checked only for `within`.
fn keys_of(targets: &Targets, entries: &[KeyValue], within: &KeyRange) -> Vec<Key> {
    let key = |entry| Key::new([&targets.prefix[..], &rest(targets.pointer, entry)?].concat()).ok();
    let keys = entries.iter().take(targets.limit as usize).filter_map(key);
    keys.filter(|key| within.contains(key.as_bytes())).collect()
}

fn rest(pointer: Pointer, entry: &KeyValue) -> Option<Vec<u8>> {
    let value = entry.value.as_bytes();
    match pointer {
        Pointer::InKey { after_bytes, after_elements } => {
            let key = entry.key.as_bytes().get(after_bytes as usize..)?;
            let mut unpacker = Unpacker::new(key, 0);
            for _ in 0..after_elements {
                Element::unpack_element(&mut unpacker).ok()?;
            }
            Some(key.get(unpacker.offset()..)?.to_vec())
        }
        Pointer::Value => Some(value.to_vec()),
        Pointer::NestedInValue => match Element::unpack_element(&mut Unpacker::new(value, 0)) {
            Ok(Element::Tuple(nested)) => tuple::pack(&nested).ok(),
            _ => None,
        },
    }
}
