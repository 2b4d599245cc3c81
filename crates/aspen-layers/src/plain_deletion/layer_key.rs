//! Recognizes the keys of layers by their form, because namespaces are not registered.

use aspen_core::{InvalidRequest, Key};

use crate::subspace::Subspace;
use crate::table::is_entry_key;

/// Returns the layer that a key belongs to, in any namespace. Of a collection, only the header
/// keys can be told from an application's own tuples.
pub(super) fn layer_of(key: &Key) -> Option<&'static str> {
    if is_entry_key(key) {
        return Some("a table");
    }
    let bytes = key.as_bytes();
    private_layer_of(bytes).or(is_directory_node(bytes).then_some("a collection or directory"))
}

/// Checks that a plain write of a key cannot damage a layer. A table's entries are open to it.
///
/// # Errors
/// If the key has the form of a layer's own keys.
pub fn check_plain_write(key: &Key) -> Result<(), InvalidRequest> {
    match private_layer_of(key.as_bytes()).filter(|_| !is_entry_key(key)) {
        None => Ok(()),
        Some(layer) => Err(InvalidRequest::new(format!(
            "nothing was written, because the key \"{}\" belongs to {layer}; use that layer's own \
             calls, or another key",
            key.as_bytes().escape_ascii()
        ))),
    }
}

/// Knows only the forms that an application's keys do not have by chance.
fn private_layer_of(key: &[u8]) -> Option<&'static str> {
    if !key.contains(&0) {
        None
    } else if after(key, b"coordination/").any(is_primitive) {
        Some("a queue, lock or other coordination primitive")
    } else if after(key, b"timeseries/").any(is_time_series) {
        Some("a time series collection")
    } else {
        is_collection_header(key).then_some("a collection or directory")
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
    matches!(rest, [0, b'n' | b'd', ..]) || rest[..end].split(|byte| *byte == b'/').all(is_id)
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
