//! Candidates: the records that an access path yields, before they are filtered.

use std::sync::Arc;

use aspen_core::{GatherScan, Key, KeyRange, Pointer, SCAN_RESULTS_MAX, ScanOrder, Targets, Value};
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

/// The most records that come with the first page of an index.
const TARGETS_MAX: u32 = 1_000;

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
    /// Whether the records of an index's entries will be read too.
    pub(crate) reads_records: bool,
    /// Only candidates after this position are wanted.
    pub(crate) after: Option<Bytes>,
}

impl<C: Codec> Clone for Source<C> {
    fn clone(&self) -> Self {
        let Self { inner, reader, wanted, reads_records, after } = self;
        let (inner, reader, after) = (inner.clone(), reader.clone(), after.clone());
        Self { inner, reader, wanted: *wanted, reads_records: *reads_records, after }
    }
}

impl<C: Codec> Source<C> {
    pub(crate) fn candidates(self, access: &PlannedAccess) -> Stream<Candidate<C::Key>> {
        match access {
            PlannedAccess::Scan { .. } => self
                .of_partitions(false, |source, at| source.records(at, &[KeyRange::all()], false)),
            PlannedAccess::Index(access) => self.index(access),
            PlannedAccess::Intersection(all) => Self { reads_records: false, ..self }
                .of_partitions(false, |source, at| source.intersection(at, all)),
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
        let pairs = self.pairs_of_ranges(
            partition,
            &records,
            ranges,
            self.first_page(is_reverse, SCAN_RESULTS_MAX),
            SCAN_RESULTS_MAX,
        );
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
        let mut first = self.first_page(access.order.is_reverse, page_max);
        first.targets = self.reads_records.then(|| self.targets(partition, access, &entries));
        let pairs = self.pairs_of_ranges(partition, &entries, ranges, first, page_max);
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

    /// Describes the records that the first entries of an index point to.
    fn targets(&self, partition: usize, access: &IndexAccess, entries: &Subspace) -> Targets {
        let index = self.inner.definition(access.definition);
        let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let (after_bytes, after_elements) =
            (number(entries.prefix().len()), number(index.columns().len()));
        let pointer = match index.is_unique() {
            true => Pointer::NestedInValue,
            false => Pointer::InKey { after_bytes, after_elements },
        };
        // A merge takes only a part of each range.
        let ranges = number(access.ranges.len() * self.inner.keys.len()).max(1);
        let wanted =
            self.wanted.map_or(TARGETS_MAX, |wanted| wanted.min(TARGETS_MAX.into()) as u32);
        let prefix = Bytes::copy_from_slice(self.keys(partition).records.prefix());
        Targets { prefix, pointer, limit: wanted.div_ceil(ranges) }
    }

    /// Returns the first read of each range, without that range.
    fn first_page(&self, is_reverse: bool, page_max: u32) -> GatherScan {
        let wanted = self.wanted.map_or(u32::MAX, |it| u32::try_from(it).unwrap_or(u32::MAX));
        let order = if is_reverse { ScanOrder::Reverse } else { ScanOrder::Forward };
        GatherScan {
            order,
            ..GatherScan::new(KeyRange::all(), wanted.max(FIRST_PAGE).min(page_max))
        }
    }

    /// The keys and values in ascending ranges of a subspace.
    fn pairs_of_ranges(
        &self,
        partition: usize,
        subspace: &Subspace,
        ranges: Vec<KeyRange>,
        first: GatherScan,
        page_max: u32,
    ) -> Stream<(Key, Value)> {
        let ranges = ranges.iter().map(|range| with_prefix(subspace.prefix(), range));
        let mut ranges: Vec<KeyRange> = ranges.filter(|range| !range.is_empty()).collect();
        if first.order == ScanOrder::Reverse {
            ranges.reverse();
        }
        let source = self.clone();
        let pairs =
            move |range| source.pairs(partition, GatherScan { range, ..first.clone() }, page_max);
        if let [only] = &ranges[..] {
            return pairs(only.clone());
        }
        let started = stream::iter(ranges).map(move |range| with_first_read(pairs(range)));
        started.buffered(RANGES_AHEAD).flatten().boxed()
    }

    /// The keys and values of a range, page by page.
    fn pairs(&self, partition: usize, first: GatherScan, page_max: u32) -> Stream<(Key, Value)> {
        let (query, size, reader) =
            (RangeQuery::new(first.range.clone()), first.limit, self.reader.clone());
        let query = if first.order == ScanOrder::Reverse { query.reverse() } else { query };
        let saves_request = first.targets.is_some() || matches!(reader, Reader::Guessing(_));
        let ahead = saves_request.then(|| self.inner.gathering(partition, first));
        let pages = stream::try_unfold(Some((query, size, ahead)), move |next| {
            let reader = reader.clone();
            async move {
                let Some((query, size, ahead)) = next else { return Ok::<_, QueryError>(None) };
                if let Some(request) = ahead {
                    reader.gather(request).await?;
                }
                let page = reader.page(query.page(size.min(page_max))).await?;
                let next = page.next.map(|query| (query, size.saturating_mul(2), None));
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
