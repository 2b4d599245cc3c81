//! Recognizes the keys of layers by their form, because namespaces are not registered.

use aspen_core::Key;

use crate::subspace::Subspace;
use crate::table::is_entry_key;
use crate::tuple::{Element, Tuple, unpack};

/// Returns the layer that a key belongs to, in any namespace. Of a collection, only the header
/// keys can be told from an application's own tuples.
pub(super) fn layer_of(key: &Key) -> Option<&'static str> {
    if is_entry_key(key) {
        return Some("a table");
    }
    let bytes = key.as_bytes();
    let is_collection = is_collection_header(bytes) || directory_nodes(bytes).next().is_some();
    private_layer_of(bytes).or(is_collection.then_some("a collection or directory"))
}

/// Knows only the forms that an application's keys do not have by chance.
pub(super) fn private_layer_of(key: &[u8]) -> Option<&'static str> {
    if is_directory_key(key) {
        Some("a collection or directory")
    } else if !key.contains(&0) {
        None
    } else if after(key, b"coordination/").any(is_primitive) {
        Some("a queue, lock or other coordination primitive")
    } else {
        after(key, b"timeseries/").any(is_time_series).then_some("a time series collection")
    }
}

/// Returns the catalog keys of the collections that a range's bound could lie inside. A directory's
/// prefix is its namespace and a packed number.
pub(super) fn possible_catalogs(bound: &[u8]) -> impl Iterator<Item = Key> {
    number_ends(bound).filter_map(|end| catalog_of(&bound[..end]))
}

/// Returns the catalog keys of the collections in which a key would be a record or an index entry.
pub(super) fn possible_owners(key: &[u8]) -> impl Iterator<Item = Key> {
    let is_in_area = |end: &usize| match &key[*end..] {
        [0, area @ ..] | [_, 0, area @ ..] if is_area(area) => true,
        area => is_area(area),
    };
    number_ends(key).filter(is_in_area).filter_map(|end| catalog_of(&key[..end]))
}

fn is_area(rest: &[u8]) -> bool {
    matches!(rest, [0x14, 0x02, ..] | [0x15, 1..=3, _, ..]) && unpack::<Tuple>(rest).is_ok()
}

/// Returns the end of each packed number that more bytes follow.
fn number_ends(key: &[u8]) -> impl Iterator<Item = usize> {
    let numbers = key.iter().enumerate().filter(|(_, code)| matches!(code, 0x14..=0x1c));
    numbers.map(|(at, code)| at + 1 + usize::from(code - 0x14)).filter(|end| *end < key.len())
}

fn catalog_of(prefix: &[u8]) -> Option<Key> {
    Subspace::new(prefix.to_vec()).in_one_partition().pack(&(0, "indexes")).ok()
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

fn is_directory_key(key: &[u8]) -> bool {
    directory_nodes(key).filter_map(|node| unpack::<Tuple>(node).ok()).any(|tuple| {
        match tuple.elements() {
            [_, Element::Integer(_), Element::String(_)] => true,
            [_, Element::Bytes(name), ..] => matches!(&name[..], b"layer" | b"version" | b"hca"),
            _ => false,
        }
    })
}

/// Returns what may be the packed part of a node's key. That key is the namespace, `0xfe`, and a
/// packed prefix that starts with the namespace again.
fn directory_nodes(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..key.len()).filter_map(|at| {
        let (namespace, rest) = key.split_at(at);
        let packed = rest.strip_prefix(b"\xfe\x01")?;
        // Packing escapes a zero byte.
        packed.starts_with(namespace.split(|byte| *byte == 0).next()?).then(|| &rest[1..])
    })
}
