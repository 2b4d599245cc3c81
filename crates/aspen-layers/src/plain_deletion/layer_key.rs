//! Recognizes the keys of layers by their form, because namespaces are not registered.

use aspen_core::Key;

use crate::subspace::Subspace;
use crate::table::is_entry_key;

/// Returns the layer that a key belongs to, in any namespace. Of a collection, only the header
/// keys can be told from an application's own tuples.
pub(super) fn layer_of(key: &Key) -> Option<&'static str> {
    let bytes = key.as_bytes();
    if is_entry_key(key) {
        Some("a table")
    } else if after(bytes, b"coordination/").any(is_primitive) {
        Some("a queue, lock or other coordination primitive")
    } else if after(bytes, b"timeseries/").any(is_time_series) {
        Some("a time series collection")
    } else if is_collection_header(bytes) || is_directory_node(bytes) {
        Some("a collection or directory")
    } else {
        None
    }
}

/// Returns the catalog keys of the collections that a range's bound could lie inside. A directory's
/// prefix is its namespace and a packed number.
pub(super) fn possible_catalogs(bound: &[u8]) -> impl Iterator<Item = Key> {
    let numbers = bound.iter().enumerate().filter(|(_, code)| matches!(code, 0x14..=0x1c));
    let ends = numbers.map(|(at, code)| at + 1 + usize::from(code - 0x14));
    ends.filter(|end| *end < bound.len()).filter_map(|end| {
        Subspace::new(bound[..end].to_vec()).in_one_partition().pack(&(0, "indexes")).ok()
    })
}

/// Returns what follows each occurrence of a marker.
fn after<'a>(key: &'a [u8], marker: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    (0..key.len()).filter_map(move |at| key[at..].strip_prefix(marker))
}

/// `KIND/NAME 00 SUFFIX`
fn is_primitive(rest: &[u8]) -> bool {
    let kind = rest.iter().take_while(|byte| matches!(byte, b'a'..=b'z' | b'-')).count();
    kind > 0 && rest.get(kind) == Some(&b'/') && rest.contains(&0)
}

/// The partition of the catalog, of a collection's registry, or of a series.
fn is_time_series(rest: &[u8]) -> bool {
    let Some(end) = rest.iter().position(|byte| *byte == 0) else { return false };
    let is_id = |id: &[u8]| id.len() == 16 && id.iter().all(u8::is_ascii_hexdigit);
    end == 0 || rest[..end].split(|byte| *byte == b'/').all(is_id)
}

fn is_collection_header(key: &[u8]) -> bool {
    key.ends_with(b"\x14\x02indexes\0") || key.ends_with(b"\x14\x02documents\0")
}

/// A node's key is the namespace, `0xfe`, and a packed prefix that starts with the namespace again.
fn is_directory_node(key: &[u8]) -> bool {
    (0..key.len()).any(|at| {
        let (namespace, rest) = key.split_at(at);
        rest.strip_prefix(b"\xfe\x01").is_some_and(|packed| {
            // Packing escapes a zero byte.
            packed.starts_with(namespace.split(|byte| *byte == 0).next().unwrap_or_default())
        })
    })
}
