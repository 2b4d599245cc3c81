//! Deletion of a range of plain keys.
//!
//! Invariant: it deletes a layer's keys only if the range is exactly the caller's own namespace.
//! A range that merely spans one of that namespace's layers, as the prefix `t` spans `table/`,
//! leaves it out. Any other range that holds a layer's keys is refused.

mod batches;
mod layer_key;
mod writes;

use aspen_core::runtime::boxed;
use aspen_core::{
    Consistency, InvalidRequest, Key, KeyRange, KeyValueStore, Operation, Projection,
    READ_KEYS_MAX, ReadError, ReadRequest, SCAN_RESULTS_MAX, ScanRequest, WriteCommand,
};
use aspen_txn::Prefix;
use bytes::Bytes;

pub use self::batches::Deleted;
use self::layer_key::{layer_of, possible_catalogs};
pub use self::writes::PlainWrites;
use crate::Namespace;
use crate::namespace::LAYER_PREFIXES;

/// A survey skips the rest of each table or queue that it meets, so it needs only small pages.
const SURVEY_PAGE_KEYS: u32 = 100;

/// A range of plain keys, split into the parts to delete and the layers' prefixes to leave out.
#[derive(Clone, Debug)]
pub struct PlainDeletion {
    namespace: Namespace,
    deleted: Vec<KeyRange>,
    spared: Vec<KeyRange>,
}

impl PlainDeletion {
    /// Splits a range for a caller in `namespace`.
    ///
    /// # Errors
    /// If the prefix or the lower bound is empty, or the range reaches outside the namespace.
    pub fn new(namespace: &Namespace, mut range: KeyRange) -> Result<Self, InvalidRequest> {
        if range.start.is_empty() {
            return Err(InvalidRequest::new(
                "an empty prefix is not allowed when deleting, because it may come from an unset \
                 variable; `aspen kv del --all` removes every key",
            ));
        }
        require_within(namespace, &range)?;
        let (mut deleted, mut spared) = (Vec::new(), Vec::new());
        let own = KeyRange::prefix(namespace.join(""));
        if range != own && own.contains(&range.start) {
            for layer in LAYER_PREFIXES.map(|prefix| KeyRange::prefix(namespace.join(prefix))) {
                if range.start < layer.start && range.intersection(&layer) == layer {
                    let after = layer.end.clone().unwrap_or_default();
                    let start = std::mem::replace(&mut range.start, after);
                    deleted.push(KeyRange::half_open(start, layer.start.clone()));
                    spared.push(layer);
                }
            }
        }
        if deleted.is_empty() || !range.is_empty() {
            deleted.push(range);
        }
        Ok(Self { namespace: namespace.clone(), deleted, spared })
    }

    /// Returns the parts that a transaction deletes. It must [`check`](Self::check) them before it
    /// commits.
    pub fn ranges(&self) -> &[KeyRange] {
        &self.deleted
    }

    /// Returns whether the range is the caller's whole namespace.
    pub fn is_namespace(&self) -> bool {
        self.deleted == [KeyRange::prefix(self.namespace.join(""))]
    }

    /// Checks that [`Self::ranges`] hold all of the range's plain keys, and no others.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if they do not; otherwise the error of a read.
    pub async fn check(&self, store: &dyn KeyValueStore) -> Result<(), ReadError> {
        for layer in &self.spared {
            if let Some(key) = survey(store, layer).await?.plain {
                return Err(shared_prefix(&key, layer).into());
            }
        }
        self.check_deleted(store).await
    }

    /// Returns the ranges that hold all of the range's plain keys, and no others.
    ///
    /// # Errors
    /// As [`Self::check`], except for plain keys under a layer's prefix that no layer uses.
    pub async fn resolve(self, store: &dyn KeyValueStore) -> Result<Vec<KeyRange>, ReadError> {
        self.check_deleted(store).await?;
        let mut ranges = self.deleted;
        for layer in self.spared {
            match survey(store, &layer).await? {
                Survey { plain: None, .. } => {}
                Survey { has_layer: false, .. } => ranges.push(layer),
                Survey { plain: Some(key), .. } => return Err(shared_prefix(&key, &layer).into()),
            }
        }
        Ok(ranges)
    }

    /// Returns the write that deletes the ranges from [`Self::resolve`] atomically.
    ///
    /// # Errors
    /// As [`Self::resolve`].
    #[boxed]
    pub async fn command(self, store: &dyn KeyValueStore) -> Result<WriteCommand, ReadError> {
        Ok(match <[KeyRange; 1]>::try_from(self.resolve(store).await?) {
            Ok([range]) => WriteCommand::DeleteRange { range },
            Err(ranges) => {
                let operations = ranges.into_iter().map(|range| Operation::DeleteRange { range });
                WriteCommand::Batch { operations: operations.collect() }
            }
        })
    }

    /// Checks the writes among operations that run as they are written.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if one would change a layer's keys or leave the namespace;
    /// otherwise the error of a read.
    pub async fn check_operations(
        namespace: &Namespace,
        transaction: &aspen_core::Transaction,
        store: &dyn KeyValueStore,
    ) -> Result<(), ReadError> {
        let (prefix, mut writes) = (Prefix::new(namespace.join("")), PlainWrites::default());
        let check_key = |key| prefix.check_key(key).and_then(|()| namespace.refuse_neighbor(key));
        transaction.compares.iter().try_for_each(|compare| check_key(&compare.key))?;
        for operation in transaction.success.iter().chain(&transaction.failure) {
            match operation {
                Operation::DeleteRange { range } => {
                    require_within(namespace, range)?;
                    check_range(store, namespace, range).await?;
                }
                Operation::Put { key, .. }
                | Operation::PutTtl { key, .. }
                | Operation::PutVersionstamped { key, .. }
                | Operation::Atomic { key, .. }
                | Operation::Delete { key } => {
                    check_key(key)?;
                    writes.add(key)?;
                }
                Operation::Get { key } => check_key(key)?,
                Operation::Scan { range, .. } => {
                    prefix.check_range(range)?;
                    namespace.refuse_neighbors(range)?;
                }
            }
        }
        writes.check(store).await
    }

    async fn check_deleted(&self, store: &dyn KeyValueStore) -> Result<(), ReadError> {
        for range in &self.deleted {
            check_range(store, &self.namespace, range).await?;
        }
        Ok(())
    }
}

fn require_within(namespace: &Namespace, range: &KeyRange) -> Result<(), InvalidRequest> {
    Prefix::new(namespace.join("")).check_range(range)?;
    // Clearing the namespace looks for neighbors among the keys that exist.
    let is_own = *range == KeyRange::prefix(namespace.join(""));
    if is_own { Ok(()) } else { namespace.refuse_neighbors(range) }
}

/// Refuses a range that holds a layer's keys, unless it is the namespace and they are its own.
#[boxed]
async fn check_range(
    store: &dyn KeyValueStore,
    namespace: &Namespace,
    range: &KeyRange,
) -> Result<(), ReadError> {
    let is_own = *range == KeyRange::prefix(namespace.join("")) && !namespace.is_inside_layer();
    if range.is_empty() || is_own && namespace.contains(&range.start) {
        return Ok(());
    }
    let mut keys = cut_collections(store, range).await?;
    let mut rest = Some(range.clone());
    loop {
        let mut others = keys.iter().filter(|key| !(is_own && namespace.contains(key.as_bytes())));
        let neighbor = |key| namespace.refuse_neighbor(key).err().map(|_| "another namespace");
        if let Some((key, layer)) =
            others.find_map(|key| Some((key, layer_of(key).or_else(|| neighbor(key))?)))
        {
            return Err(refusal(key, layer, namespace, is_own).into());
        }
        let Some(range) = rest else { return Ok(()) };
        (keys, rest) = first_keys(store, range, SCAN_RESULTS_MAX).await?;
    }
}

/// Returns the catalog keys of the collections in which the range begins or ends.
async fn cut_collections(
    store: &dyn KeyValueStore,
    range: &KeyRange,
) -> Result<Vec<Key>, ReadError> {
    let bounds = range.end.iter().chain([&range.start]);
    existing(store, bounds.flat_map(|bound| possible_catalogs(bound)).collect()).await
}

/// Returns the catalog keys that exist.
#[boxed]
async fn existing(store: &dyn KeyValueStore, catalogs: Vec<Key>) -> Result<Vec<Key>, ReadError> {
    let mut found = Vec::new();
    for keys in catalogs.chunks(READ_KEYS_MAX) {
        let request = ReadRequest { keys: keys.to_vec(), consistency: Consistency::Linearizable };
        match store.read(request).await {
            // The bytes that looked like a collection's number are part of the ticket's scope.
            Err(ReadError::Denied(_)) => {}
            reply => found.extend(reply?.values.into_iter().flatten().map(|entry| entry.key)),
        }
    }
    Ok(found)
}

/// The kinds of keys under a layer's prefix.
#[derive(Default)]
struct Survey {
    plain: Option<Key>,
    has_layer: bool,
}

#[boxed]
async fn survey(store: &dyn KeyValueStore, layer: &KeyRange) -> Result<Survey, ReadError> {
    let (mut survey, mut rest) = (Survey::default(), Some(layer.clone()));
    while let Some(range) = rest.filter(|_| survey.plain.is_none() || !survey.has_layer) {
        let limit = if survey.plain.is_some() { SCAN_RESULTS_MAX } else { SURVEY_PAGE_KEYS };
        let keys;
        (keys, rest) = first_keys(store, range, limit).await?;
        let (owned, plain): (Vec<_>, Vec<_>) = keys.iter().partition(|key| layer_of(key).is_some());
        survey.has_layer |= !owned.is_empty();
        survey.plain = survey.plain.or(plain.first().copied().cloned());
        if let Some(rest) = &mut rest
            && let Some(end) = owned.last().and_then(|key| end_of_name(key, layer))
        {
            rest.start = end.max(rest.start.clone());
        }
    }
    Ok(survey)
}

/// Returns the end of the keys that share a key's first name after the layer's prefix.
fn end_of_name(key: &Key, layer: &KeyRange) -> Option<Bytes> {
    let (bytes, start) = (key.as_bytes(), layer.start.len());
    let name = bytes.get(start..)?.iter().position(|byte| *byte == b'/')?;
    KeyRange::prefix(bytes[..=start + name].to_vec()).end
}

/// Returns the first keys of a range, and the rest of it if there are more.
async fn first_keys(
    store: &dyn KeyValueStore,
    range: KeyRange,
    limit: u32,
) -> Result<(Vec<Key>, Option<KeyRange>), ReadError> {
    let end = range.end.clone();
    let request =
        ScanRequest { projection: Projection::KeysOnly, limit, ..ScanRequest::new(range) };
    let page = store.scan_first(request).await?;
    let rest = page.cursor.map(|cursor| KeyRange { start: cursor.last_key.successor(), end });
    Ok((page.entries.into_iter().map(|entry| entry.key).collect(), rest))
}

fn refusal(key: &Key, layer: &str, namespace: &Namespace, is_own: bool) -> InvalidRequest {
    let own = namespace.join("");
    let one_by_one = "so clear its tables and drop its collections one by one";
    let advice = if is_own {
        format!("this namespace does not end with a separator, {one_by_one}")
    } else if namespace.is_inside_layer() {
        format!("this namespace lies within a layer's prefix, {one_by_one}")
    } else if own.is_empty() {
        "use a narrower range or that layer's own call, or clear a whole namespace by deleting its \
         prefix in that namespace"
            .to_owned()
    } else {
        format!(
            "use a narrower range or that layer's own call; to clear this namespace, delete the \
             prefix \"{}\"",
            own.escape_ascii()
        )
    };
    InvalidRequest::new(format!(
        "nothing was deleted, because the key \"{}\" belongs to {layer}; {advice}",
        key.as_bytes().escape_ascii()
    ))
}

fn shared_prefix(key: &Key, layer: &KeyRange) -> InvalidRequest {
    InvalidRequest::new(format!(
        "nothing was deleted, because the plain key \"{}\" lies under \"{}\", which a layer uses; \
         delete such keys first, one by one or by a longer prefix",
        key.as_bytes().escape_ascii(),
        layer.start.escape_ascii()
    ))
}
