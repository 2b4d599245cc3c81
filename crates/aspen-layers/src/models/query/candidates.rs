//! Candidates: the records that an access path yields, before they are filtered.

use std::sync::Arc;

use aspen_core::{Key, KeyRange, SCAN_RESULTS_MAX, Value};
use aspen_txn::RangeQuery;
use bytes::{Buf, Bytes};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};

use super::QueryError;
use super::merge::{intersected, merged};
use super::ordering::IndexOrder;
use super::plan::{IndexAccess, PlannedAccess};
use super::ranges::{leading, with_prefix};
use crate::index::{Codec, CollectionInner, IndexEntry, Keys, Reader, packed, unpacked};
use crate::subspace::Subspace;
use crate::tuple::{self, Element};

pub(crate) type Stream<T> = BoxStream<'static, Result<T, QueryError>>;

/// The most entries of an index that one request reads. Their records are looked up together.
const ENTRIES_PAGE: u32 = 2_000;

/// The size of the first page when the number of results is limited; each further page is twice as
/// large.
const FIRST_PAGE: u32 = 16;

/// How many ranges are read ahead.
const RANGES_AHEAD: usize = 8;

/// A record that may match the query.
pub(crate) struct Candidate<K> {
    /// Its position in the order of the access path. Positions increase, or decrease if the path is
    /// read in reverse.
    pub(crate) position: Bytes,
    pub(crate) key: K,
    /// The alternative of a union that it comes from; 0 for other paths.
    pub(crate) alternative: usize,
    pub(crate) content: Content,
}

/// The data that was read with a candidate.
pub(crate) enum Content {
    /// The record as it is stored.
    Record(Key, Value),
    /// An entry of an index.
    Entry {
        /// The entry's key after the index's prefix.
        bytes: Bytes,
        columns: Vec<Element>,
        covered: Vec<Element>,
    },
    /// Only the record's key is known.
    Nothing,
    /// A key from the query, which may have no record.
    Guess,
}

/// A source of candidates: a collection, a reader, and where to start.
pub(crate) struct Source<C: Codec> {
    pub(crate) inner: Arc<CollectionInner<C>>,
    pub(crate) reader: Reader,
    /// About how many results are wanted; `None` for all.
    pub(crate) wanted: Option<u64>,
    /// Only candidates after this position are wanted.
    pub(crate) after: Option<Bytes>,
}

impl<C: Codec> Clone for Source<C> {
    fn clone(&self) -> Self {
        let Self { inner, reader, wanted, after } = self;
        let (inner, reader, after) = (inner.clone(), reader.clone(), after.clone());
        Self { inner, reader, wanted: *wanted, after }
    }
}

impl<C: Codec> Source<C> {
    pub(crate) fn candidates(self, access: &PlannedAccess) -> Stream<Candidate<C::Key>> {
        match access {
            PlannedAccess::Scan { .. } => self
                .of_partitions(false, |source, at| source.records(at, &[KeyRange::all()], false)),
            PlannedAccess::Index(access) => self.index(access),
            PlannedAccess::Intersection(all) => {
                self.of_partitions(false, |source, at| source.intersection(at, all))
            }
            PlannedAccess::Union(any) => self.union(any.iter().map(|(_, access)| access)),
        }
    }

    fn index(self, access: &IndexAccess) -> Stream<Candidate<C::Key>> {
        let is_reverse = access.order.is_reverse;
        if let Some(keys) = self.lookups(access) {
            return stream::iter(keys.into_iter().map(Ok)).boxed();
        }
        self.of_partitions(is_reverse, |source, at| match access.definition {
            None => source.records(at, &access.ranges, is_reverse),
            Some(_) if access.order.merged_after > 0 => source.merged_entries(at, access),
            Some(_) => {
                let ranges = rest_of(&access.ranges, source.after.as_ref(), is_reverse);
                source.entries(at, access, ranges, ENTRIES_PAGE)
            }
        })
    }

    /// The keys that a query lists, unless one has a type that keys do not have.
    fn lookups(&self, access: &IndexAccess) -> Option<Vec<Candidate<C::Key>>> {
        if !access.is_lookup {
            return None;
        }
        let mut keys = Vec::new();
        for KeyRange { start, .. } in &access.ranges {
            let key: C::Key = tuple::unpack(start).ok()?;
            // A key that is too long has no record.
            if self.inner.record_key(&key).is_ok() {
                let (position, content) = (start.clone(), Content::Guess);
                keys.push(Candidate { position, key, alternative: 0, content });
            }
        }
        keys.retain(|key| is_after(&key.position, self.after.as_ref(), access.order.is_reverse));
        if access.order.is_reverse {
            keys.reverse();
        }
        Some(keys)
    }

    /// The candidates of all partitions, merged in order.
    fn of_partitions(
        self,
        is_reverse: bool,
        open: impl Fn(&Self, usize) -> Stream<Candidate<C::Key>>,
    ) -> Stream<Candidate<C::Key>> {
        let mut streams: Vec<_> = (0..self.inner.keys.len()).map(|at| open(&self, at)).collect();
        match streams.len() {
            1 => streams.remove(0),
            _ => merged(streams, is_reverse),
        }
    }

    /// The candidates of a union, one alternative after the other.
    fn union<'a>(self, any: impl Iterator<Item = &'a IndexAccess>) -> Stream<Candidate<C::Key>> {
        let (first, after) = match self.after.as_deref().and_then(|after| after.split_first()) {
            Some((number, rest)) => (usize::from(*number), Some(Bytes::copy_from_slice(rest))),
            None => (0, None),
        };
        let streams = any.enumerate().skip(first).map(|(number, access)| {
            let after = after.clone().filter(|_| number == first);
            let source = Self { after, ..self.clone() };
            source.index(access).map_ok(move |candidate| {
                let position = [&[number as u8], &candidate.position[..]].concat().into();
                Candidate { position, alternative: number, ..candidate }
            })
        });
        stream::iter(streams.collect::<Vec<_>>()).flatten().boxed()
    }

    fn keys(&self, partition: usize) -> &Keys {
        &self.inner.keys[partition]
    }

    /// The records of a partition in ranges of their keys.
    fn records(
        &self,
        partition: usize,
        ranges: &[KeyRange],
        is_reverse: bool,
    ) -> Stream<Candidate<C::Key>> {
        let records = self.keys(partition).records.clone();
        let ranges = rest_of(ranges, self.after.as_ref(), is_reverse);
        let pairs = self.pairs_of_ranges(&records, ranges, is_reverse, SCAN_RESULTS_MAX);
        let candidate = move |(stored, value): (Key, Value)| {
            let key = unpacked(&stored, &records)?;
            let position = stored.clone().into_bytes().slice(records.prefix().len()..);
            let content = Content::Record(stored, value);
            Ok(Candidate { position, key, alternative: 0, content })
        };
        pairs.and_then(move |pair| std::future::ready(candidate(pair))).boxed()
    }

    /// The entries in some ranges of an index in a partition, in their order.
    fn entries(
        &self,
        partition: usize,
        access: &IndexAccess,
        ranges: Vec<KeyRange>,
        page_max: u32,
    ) -> Stream<Candidate<C::Key>> {
        let entries = match self.keys(partition).entries(access.numbers[partition]) {
            Ok(entries) => entries,
            Err(error) => return stream::iter([Err(error.into())]).boxed(),
        };
        let columns = self.inner.definition(access.definition).columns().len();
        let pairs = self.pairs_of_ranges(&entries, ranges, access.order.is_reverse, page_max);
        let candidate = move |(key, value)| entry_candidate(&entries, columns, key, &value);
        pairs.and_then(move |pair| std::future::ready(candidate(pair))).boxed()
    }

    /// The entries of all ranges, merged. A position is the later columns and the record's key.
    fn merged_entries(&self, partition: usize, access: &IndexAccess) -> Stream<Candidate<C::Key>> {
        let IndexOrder { merged_after, is_reverse, .. } = access.order;
        let definition = self.inner.definition(access.definition);
        let count = u32::try_from(access.ranges.len()).unwrap_or(u32::MAX);
        let page_max = (ENTRIES_PAGE / count.max(1)).max(FIRST_PAGE);
        let streams = access.ranges.iter().map(|range| {
            let (prefix, mut rest) = (leading(&range.start, merged_after), range.clone());
            if let Some(after) = &self.after {
                let at = Bytes::from([&prefix[..], after].concat());
                // The key of a unique entry ends after its columns.
                match definition.is_unique() && !is_reverse {
                    true => rest.start = rest.start.max(leading(&at, definition.columns().len())),
                    false => rest = rest_after(range, Some(&at), is_reverse),
                }
            }
            let entries = self.entries(partition, access, vec![rest], page_max);
            let after = self.after.clone();
            let reposition = move |candidate: Candidate<C::Key>| {
                let mut position = Vec::new();
                if let Content::Entry { columns, .. } = &candidate.content {
                    for column in &columns[merged_after..] {
                        position.extend(packed(&(column,))?);
                    }
                }
                position.extend(packed(&candidate.key)?);
                let position = Bytes::from(position);
                let is_wanted = is_after(&position, after.as_ref(), is_reverse);
                Ok(is_wanted.then_some(Candidate { position, ..candidate }))
            };
            entries.try_filter_map(move |entry| std::future::ready(reposition(entry))).boxed()
        });
        merged(streams.collect(), is_reverse)
    }

    /// The keys and values in ascending ranges of a subspace.
    fn pairs_of_ranges(
        &self,
        subspace: &Subspace,
        ranges: Vec<KeyRange>,
        is_reverse: bool,
        page_max: u32,
    ) -> Stream<(Key, Value)> {
        let ranges = ranges.iter().map(|range| with_prefix(subspace.prefix(), range));
        let mut ranges: Vec<KeyRange> = ranges.filter(|range| !range.is_empty()).collect();
        if is_reverse {
            ranges.reverse();
        }
        let source = self.clone();
        let started = stream::iter(ranges)
            .map(move |range| with_first_read(source.pairs(range, is_reverse, page_max)));
        started.buffered(RANGES_AHEAD).flatten().boxed()
    }

    /// The keys and values of a range, page by page.
    fn pairs(&self, range: KeyRange, is_reverse: bool, page_max: u32) -> Stream<(Key, Value)> {
        let first = match self.wanted {
            Some(wanted) => u32::try_from(wanted).unwrap_or(u32::MAX).max(FIRST_PAGE),
            None => u32::MAX,
        };
        let query = RangeQuery::new(range);
        let query = if is_reverse { query.reverse() } else { query };
        let reader = self.reader.clone();
        let pages = stream::try_unfold(Some((query, first)), move |next| {
            let reader = reader.clone();
            async move {
                let Some((query, size)) = next else { return Ok::<_, QueryError>(None) };
                let page = reader.page(query.page(size.min(page_max))).await?;
                let next = page.next.map(|query| (query, size.saturating_mul(2)));
                let entries = page.entries.into_iter().map(Ok::<_, QueryError>);
                Ok(Some((stream::iter(entries), next)))
            }
        });
        pages.try_flatten().boxed()
    }

    /// The records of a partition that all of these indexes contain, by a merge join: each index
    /// has them in the order of their keys.
    fn intersection(&self, partition: usize, all: &[IndexAccess]) -> Stream<Candidate<C::Key>> {
        let after = self.after.as_ref();
        let streams = all.iter().map(|access| {
            // The columns have a single value, which the record's key follows.
            let columns = self.inner.definition(access.definition).columns().len();
            let begin = access.ranges.first().map(|range| leading(&range.start, columns));
            let after = after.zip(begin).map(|(after, begin)| [&begin[..], after].concat().into());
            let ranges = rest_of(&access.ranges, after.as_ref(), false);
            self.entries(partition, access, ranges, ENTRIES_PAGE).map(|candidate| {
                let candidate = candidate?;
                let (position, content) = (packed(&candidate.key)?, Content::Nothing);
                Ok(Candidate { position, content, ..candidate })
            })
        });
        intersected(streams.map(StreamExt::boxed).collect())
    }
}

fn is_after(position: &Bytes, after: Option<&Bytes>, is_reverse: bool) -> bool {
    after.is_none_or(|after| if is_reverse { position < after } else { position > after })
}

fn rest_of(ranges: &[KeyRange], after: Option<&Bytes>, is_reverse: bool) -> Vec<KeyRange> {
    ranges.iter().map(|range| rest_after(range, after, is_reverse)).collect()
}

/// The rest of a range after a position.
fn rest_after(range: &KeyRange, after: Option<&Bytes>, is_reverse: bool) -> KeyRange {
    let Some(after) = after else { return range.clone() };
    let mut rest = range.clone();
    match is_reverse {
        false => rest.start = rest.start.max([&after[..], &[0]].concat().into()),
        true => rest.end = Some(rest.end.map_or(after.clone(), |end| end.min(after.clone()))),
    }
    rest
}

/// Reads the first result of a stream ahead.
async fn with_first_read<T: Send + 'static>(mut stream: Stream<T>) -> Stream<T> {
    match stream.next().await {
        Some(first) => stream::iter([first]).chain(stream).boxed(),
        None => stream,
    }
}

fn entry_candidate<K: tuple::UnpackTuple>(
    entries: &Subspace,
    columns: usize,
    key: Key,
    value: &Value,
) -> Result<Candidate<K>, QueryError> {
    let IndexEntry { columns, key: record, covered } =
        IndexEntry::decode(entries, columns, &key, value)?;
    let mut bytes = key.into_bytes();
    bytes.advance(entries.prefix().len());
    let content = Content::Entry { bytes: bytes.clone(), columns, covered };
    Ok(Candidate { position: bytes, key: record, alternative: 0, content })
}
