//! Key layout of a collection.

use std::sync::Arc;

use aspen_core::{Key, KeyRange};
use bytes::Bytes;

use super::{IndexError, Placement};
use crate::subspace::Subspace;
use crate::tuple::{PackTuple, Packer, UnpackTuple, Unpacker};

/// The areas of a partition, persisted: the first element of the keys in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Area {
    Catalog = 0,
    Records = 1,
    Parts = 2,
    Entries = 3,
}

/// The keys of one partition of a collection, or of all of it when it has one.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    /// The catalog, the progress of builds, statistics and the record count.
    pub(crate) catalog: Subspace,
    /// Records, by their keys.
    pub(crate) records: Subspace,
    /// The further parts of records that exceed one value.
    pub(crate) parts: Subspace,
    entries: Subspace,
}

impl Keys {
    /// The keys of each partition, in the order of their numbers.
    pub(crate) fn of(subspace: &Subspace, placement: Placement) -> Result<Arc<[Self]>, IndexError> {
        match placement {
            Placement::Local { partitions: 1 } => {
                Ok([Self::local(&subspace.in_one_partition())?].into())
            }
            Placement::Local { partitions } => {
                let all = (1..=partitions).map(|number| {
                    let prefix = [subspace.prefix(), &[number, 0][..]].concat();
                    Self::local(&Subspace::new(prefix))
                });
                Ok(all.collect::<Result<Vec<_>, _>>()?.into())
            }
            Placement::Global => Ok([Self::global(subspace)?].into()),
        }
    }

    /// The key of the catalog that holds the placement, the same for every placement.
    pub(crate) fn root(subspace: &Subspace) -> Result<Key, IndexError> {
        Self::global(subspace)?.catalog_key()
    }

    /// The keys of local placement: all areas under a prefix with a zero byte, so in one partition.
    fn local(prefix: &Subspace) -> Result<Self, IndexError> {
        let area = |area: Area| prefix.nested(&(area as u8,));
        Ok(Self {
            catalog: area(Area::Catalog)?,
            records: area(Area::Records)?,
            parts: area(Area::Parts)?,
            entries: area(Area::Entries)?,
        })
    }

    /// The keys of global placement: the catalog in one partition, records and entries each in the
    /// partition that their own first bytes determine.
    fn global(prefix: &Subspace) -> Result<Self, IndexError> {
        let area = |area: Area| prefix.nested(&(area as u8,));
        Ok(Self {
            catalog: prefix.in_one_partition().nested(&(Area::Catalog as u8,))?,
            records: area(Area::Records)?,
            parts: area(Area::Parts)?,
            entries: area(Area::Entries)?,
        })
    }

    /// The key of the catalog.
    pub(crate) fn catalog_key(&self) -> Result<Key, IndexError> {
        Ok(self.catalog.pack(&("indexes",))?)
    }

    /// The key of the progress of an index's build.
    pub(crate) fn progress(&self, index: u32) -> Result<Key, IndexError> {
        Ok(self.catalog.pack(&("progress", index))?)
    }

    /// The key of an index's statistics.
    pub(crate) fn statistics(&self, index: u32) -> Result<Key, IndexError> {
        Ok(self.catalog.pack(&("statistics", index))?)
    }

    /// The key of the progress of an unfinished pass for an index's statistics.
    pub(crate) fn analysis(&self, index: u32) -> Result<Key, IndexError> {
        Ok(self.catalog.pack(&("analysis", index))?)
    }

    /// The key of the estimated number of records.
    pub(crate) fn count(&self) -> Result<Key, IndexError> {
        Ok(self.catalog.pack(&("count",))?)
    }

    /// The entries of an index.
    pub(crate) fn entries(&self, index: u32) -> Result<Subspace, IndexError> {
        Ok(self.entries.nested(&(index,))?)
    }

    /// A record's key.
    pub(crate) fn record<K: PackTuple>(&self, key: &K) -> Result<Key, IndexError> {
        Ok(self.records.pack(key)?)
    }

    /// The key of a part of a record beyond its first.
    pub(crate) fn part<K: PackTuple>(&self, key: &K, number: u32) -> Result<Key, IndexError> {
        let mut packer = Packer::after(self.parts.prefix());
        key.pack_elements(&mut packer)?;
        packer.integer(&number.into());
        Ok(Key::new(packer.finish()?)?)
    }
}

/// The range from the first to the last key of a collection, given the keys of its partitions in
/// order.
pub(crate) fn range_of(partitions: &[Keys]) -> KeyRange {
    let start = partitions.first().map(|keys| keys.catalog.all().start);
    let end = partitions.last().and_then(|keys| keys.entries.all().end);
    KeyRange { start: start.unwrap_or_default(), end }
}

/// The number of the next index. None of its bytes is zero, since a zero byte ends the part of a
/// key that decides its partition.
pub(crate) fn next_index(last: u32) -> u32 {
    let has_zero = |number: u32| {
        let bytes = number.to_be_bytes();
        bytes.iter().skip_while(|byte| **byte == 0).any(|byte| *byte == 0)
    };
    let mut next = last + 1;
    while has_zero(next) {
        next += 1;
    }
    next
}

/// Returns the partition of a record.
pub(crate) fn partition_of<K: PackTuple>(key: &K, partitions: usize) -> Result<usize, IndexError> {
    match partitions {
        1 => Ok(0),
        // The hash and its use are part of the format.
        count => Ok((seahash::hash(&packed(key)?) % count as u64) as usize),
    }
}

/// The bytes of a tuple.
pub(crate) fn packed<T: PackTuple + ?Sized>(tuple: &T) -> Result<Bytes, IndexError> {
    Ok(crate::tuple::pack(tuple)?.into())
}

/// The tuple that follows a prefix in a key.
pub(crate) fn unpacked<T: UnpackTuple>(key: &Key, prefix: &Subspace) -> Result<T, IndexError> {
    prefix.unpack(key).map_err(|error| IndexError::corrupt(key, error))
}

/// An unpacker of what follows a prefix in a key.
pub(crate) fn unpacker_after<'a>(key: &'a Key, prefix: &Subspace) -> Unpacker<'a> {
    Unpacker::new(key.as_bytes(), prefix.prefix().len())
}

/// The rest of a range after one of its keys.
pub(crate) fn rest_after(range: &KeyRange, key: &Key) -> KeyRange {
    KeyRange { start: key.successor(), end: range.end.clone() }
}
