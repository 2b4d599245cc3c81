//! Execution of query plans.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::iter::repeat_n;
use std::sync::Arc;
use std::task::{Context, Poll};

use aspen_core::{Key, Value, runtime};
use aspen_txn::TransactionError;
use bytes::Bytes;
use futures_util::stream::{self, Fuse};
use futures_util::{StreamExt, TryStreamExt};

use super::candidates::{Candidate, Content, Source, Stream};
use super::matching::follows_from;
use super::plan::{Choice, IndexAccess, PlannedAccess};
use super::slow_log::QueryWork;
use super::{FieldView, ORDER_FIELDS_MAX, Order, Predicate, Query, QueryError};
use crate::index::{Codec, CollectionInner, IndexError, Reader, display_key, field_values, packed};
use crate::tuple::{self, Element, Tuple};

/// The maximum size, in bytes, of the records that one query sorts in memory. Many such queries may
/// run at once.
pub const SORT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most records that one request looks up, and the number in the first request. The number is
/// adapted so that they fit [`LOOK_UP_BYTES`].
const LOOK_UP_MAX: usize = 1_000;
const LOOK_UP_FIRST: usize = 256;

/// About how many bytes of records are buffered.
const LOOK_UP_BYTES: usize = 4 * 1024 * 1024;

/// A query over cached data never waits, so it lets other work run after this many bytes.
const YIELD_BYTES: usize = 256 * 1024;

/// The assumed memory of a record beside its bytes.
const ROW_BYTES: usize = 128;

/// A record that matches.
pub(crate) struct Row<C: Codec> {
    /// Its position in the order of the results.
    pub(crate) position: Bytes,
    pub(crate) key: C::Key,
    /// `None` when only fields are selected.
    pub(crate) record: Option<C::Record>,
    /// The selected fields.
    pub(crate) fields: Vec<Element>,
    /// The length of the part of a sort key in whose order the rows are found.
    presorted: usize,
    /// An estimate of its memory.
    bytes: usize,
}

/// A running query.
pub(crate) struct Execution<C: Codec> {
    pub(crate) inner: Arc<CollectionInner<C>>,
    pub(crate) view: Option<Arc<dyn FieldView<C>>>,
    pub(crate) reader: Reader,
    pub(crate) query: Query,
    pub(crate) select: Option<Vec<String>>,
    pub(crate) choice: Choice,
    pub(crate) work: QueryWork,
}

impl<C: Codec> Drop for Execution<C> {
    fn drop(&mut self) {
        self.work.log_if_slow(&self.inner, &self.query, &self.choice);
    }
}

impl<C: Codec> Execution<C> {
    /// The matching records after a position, up to a limit.
    pub(crate) fn rows(self, after: Option<Bytes>, limit: Option<u64>) -> Stream<Row<C>> {
        let this = Arc::new(self);
        let sorts = this.choice.sorts;
        let wanted = match sorts {
            false => limit,
            // The sort reads on to the end of the last ties.
            true if this.choice.access.order().fields > 0 => limit.map(|it| it.saturating_mul(2)),
            true => None,
        };
        let source = Source {
            inner: this.inner.clone(),
            reader: this.reader.clone(),
            wanted,
            reads_records: !this.choice.access.is_covering(),
            after: after.clone().filter(|_| !sorts),
        };
        let candidates = source.candidates(&this.choice.access);
        let matching = this.clone().matching(candidates, wanted);
        let rows = match sorts {
            true => stream::once(sorted(matching, after, limit)).try_flatten().boxed(),
            false => matching,
        };
        let rows = rows.inspect_ok(move |_| this.work.count_result());
        match limit.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX)) {
            Some(limit) => rows.take(limit).boxed(),
            None => rows.boxed(),
        }
    }

    /// Looks up the records of candidates in batches, and keeps those that match.
    fn matching(
        self: Arc<Self>,
        candidates: Stream<Candidate<C::Key>>,
        wanted: Option<u64>,
    ) -> Stream<Row<C>> {
        let count = wanted.map_or(LOOK_UP_FIRST, |wanted| {
            usize::try_from(wanted).unwrap_or(usize::MAX).clamp(1, LOOK_UP_FIRST)
        });
        let (candidates, pending) = (candidates.fuse(), VecDeque::new());
        let look_up = LookUp { execution: self, candidates, pending, count, bytes_since_yield: 0 };
        let rows = stream::try_unfold(look_up, |mut look_up| async move {
            let rows = look_up.next().await?;
            Ok::<_, QueryError>(rows.map(|rows| (rows, look_up)))
        });
        rows.map_ok(|rows| stream::iter(rows.into_iter().map(Ok))).try_flatten().boxed()
    }

    /// The row of a candidate whose record has been read, if it matches, and the record's size.
    async fn row_of_record(
        &self,
        candidate: Candidate<C::Key>,
        found: &mut impl Iterator<Item = (Key, Option<Value>)>,
    ) -> Result<(usize, Option<Row<C>>), QueryError> {
        let Candidate { position, key, alternative, content } = candidate;
        let is_match = self.is_proved_by(&content);
        self.work.count_read();
        let unordered = self.check_entry_order(&key, &content).err();
        let (stored, value, entry) = match content {
            Content::Record(stored, value) => (stored, value, None),
            content => match found.next() {
                Some((stored, Some(value))) => (stored, value, Some(content)),
                Some((_, None)) if matches!(content, Content::Guess) => return Ok((0, None)),
                _ => return Err(dangling_entry(&key, &self.choice.access).into()),
            },
        };
        let (record, bytes) = self.inner.decode(&self.reader, &key, &stored, value).await?;
        let bytes = ROW_BYTES + bytes;
        if !(is_match || self.holds(&self.query.filter, &key, &record)?)
            || !self.is_of_alternative(alternative, &key, &record)?
            || !self.is_first_entry(alternative, entry, &key, &record)?
        {
            return Ok((bytes, None));
        }
        unordered.map_or(Ok(()), Err)?;
        let mut lookup = |path: &str| self.values(&key, &record, path);
        let (position, presorted) = self.position(position, &key, &mut lookup)?;
        let fields = self.fields(&mut lookup)?;
        let record = self.select.is_none().then_some(record);
        Ok((bytes, Some(Row { position, key, record, fields, presorted, bytes })))
    }

    /// Whether an index entry alone shows that its record matches, which then need not be parsed.
    fn is_proved_by(&self, content: &Content) -> bool {
        let (PlannedAccess::Index(access), Content::Entry { columns, .. }) =
            (&self.choice.access, content)
        else {
            return false;
        };
        let index = self.inner.definition(access.definition);
        access.is_trusted && follows_from(&self.query.filter, &index.columns, columns)
    }

    /// Checks the values by which an index has ordered an entry.
    fn check_entry_order(&self, key: &C::Key, content: &Content) -> Result<(), QueryError> {
        let (Some(view), PlannedAccess::Index(access), Content::Entry { columns, .. }) =
            (&self.view, &self.choice.access, content)
        else {
            return Ok(());
        };
        let index = self.inner.definition(access.definition);
        self.query.order.iter().take(access.order.fields).try_for_each(|Order { path, .. }| {
            let value = index.value_at(path, columns, &[]);
            value.map_or(Ok(()), |value| view.check_ordered(key, path, value))
        })
    }

    /// The row of an entry of a covering index, if it matches.
    fn row_of_entry(&self, candidate: Candidate<C::Key>) -> Result<Option<Row<C>>, QueryError> {
        let Candidate { position, key, content, .. } = candidate;
        let unordered = self.check_entry_order(&key, &content).err();
        let (PlannedAccess::Index(access), Content::Entry { bytes, columns, covered }) =
            (&self.choice.access, content)
        else {
            return Ok(None);
        };
        let index = self.inner.definition(access.definition);
        self.work.count_read();
        let mut lookup = |path: &str| match index.value_at(path, &columns, &covered) {
            Some(value) => {
                self.view.iter().try_for_each(|view| view.check_filtered(&key, path, value))?;
                Ok(vec![value.clone()])
            }
            None => Err(IndexError::corrupt("an entry", format!("it lacks `{path}`")).into()),
        };
        if !self.query.filter.holds(&mut lookup)? {
            return Ok(None);
        }
        unordered.map_or(Ok(()), Err)?;
        let (position, presorted) = self.position(position, &key, &mut lookup)?;
        let (fields, bytes) = (self.fields(&mut lookup)?, ROW_BYTES + bytes.len());
        Ok(Some(Row { position, key, record: None, fields, presorted, bytes }))
    }

    fn values(
        &self,
        key: &C::Key,
        record: &C::Record,
        path: &str,
    ) -> Result<Vec<Element>, QueryError> {
        let viewed = self.view.as_ref().and_then(|view| view.values(key, record, path));
        let CollectionInner { codec, indexes, .. } = &*self.inner;
        viewed.unwrap_or_else(|| Ok(field_values(codec, indexes, key, record, path)?))
    }

    fn holds(
        &self,
        predicate: &Predicate,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<bool, QueryError> {
        predicate.holds(&mut |path| self.values(key, record, path))
    }

    /// Whether an alternative of a union is the first that the record matches, so that each record
    /// is returned once. An alternative's ranges may also contain records that match only a later
    /// one, which finds them itself.
    fn is_of_alternative(
        &self,
        alternative: usize,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<bool, QueryError> {
        let PlannedAccess::Union(any) = &self.choice.access else { return Ok(true) };
        for (number, (predicate, _)) in any.iter().enumerate() {
            if self.holds(predicate, key, record)? {
                return Ok(number == alternative);
            }
        }
        Ok(false)
    }

    /// Whether this is the first of the record's entries in the ranges; the others are duplicates.
    fn is_first_entry(
        &self,
        alternative: usize,
        entry: Option<Content>,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<bool, QueryError> {
        let access = match &self.choice.access {
            PlannedAccess::Index(access) => access,
            PlannedAccess::Union(any) => &any[alternative].1,
            PlannedAccess::Scan { .. } | PlannedAccess::Intersection(_) => return Ok(true),
        };
        let Some(Content::Entry { bytes, .. }) = entry.filter(|_| access.has_several) else {
            return Ok(true);
        };
        Ok(self.first_entry(access, key, record)? == Some(bytes))
    }

    fn first_entry(
        &self,
        access: &IndexAccess,
        key: &C::Key,
        record: &C::Record,
    ) -> Result<Option<Bytes>, QueryError> {
        let none = crate::subspace::Subspace::default();
        let index = self.inner.definition(access.definition);
        let all = index.entries_of(&self.inner.codec, &none, key, record)?;
        let mut read = all
            .into_keys()
            .map(Key::into_bytes)
            .filter(|entry| access.ranges.iter().any(|range| range.contains(entry)));
        Ok(if access.order.is_reverse { read.next_back() } else { read.next() })
    }

    /// The position of a row in the results: that of the access path, or the sort key. Also
    /// returns [`Row::presorted`].
    fn position(
        &self,
        position: Bytes,
        key: &C::Key,
        lookup: &mut impl FnMut(&str) -> Result<Vec<Element>, QueryError>,
    ) -> Result<(Bytes, usize), QueryError> {
        if !self.choice.sorts {
            return Ok((position, 0));
        }
        let (mut bytes, mut presorted) = (Vec::new(), 0);
        for (number, Order { path, is_descending }) in self.query.order.iter().enumerate() {
            let mut values = lookup(path)?;
            if let Some((view, value)) = self.view.as_ref().zip(values.first()) {
                view.check_ordered(key, path, value)?;
            }
            if values.len() > 1 {
                let (key, count) = (display_key(key), values.len());
                return Err(QueryError::OrderOfSeveral { key, path: path.clone(), count });
            }
            let value = values.pop().unwrap_or(Element::Null);
            let precedes_descending =
                self.query.order.get(number + 1).is_some_and(|next| next.is_descending);
            append(&mut bytes, &value, *is_descending, precedes_descending)?;
            if number < self.choice.access.order().fields {
                presorted = bytes.len();
            }
        }
        bytes.extend(packed(key)?);
        Ok((bytes.into(), presorted))
    }

    fn fields(
        &self,
        lookup: &mut impl FnMut(&str) -> Result<Vec<Element>, QueryError>,
    ) -> Result<Vec<Element>, QueryError> {
        let paths = self.select.iter().flatten();
        paths.map(|path| lookup(path).map(one_element)).collect()
    }
}

/// The look-up of candidates' records, in batches.
struct LookUp<C: Codec> {
    execution: Arc<Execution<C>>,
    candidates: Fuse<Stream<Candidate<C::Key>>>,
    pending: VecDeque<Candidate<C::Key>>,
    /// The size of the next batch.
    count: usize,
    bytes_since_yield: usize,
}

impl<C: Codec> LookUp<C> {
    /// The next rows, at least one; `None` when there are no more candidates.
    async fn next(&mut self) -> Result<Option<Vec<Row<C>>>, QueryError> {
        loop {
            if self.bytes_since_yield >= YIELD_BYTES {
                self.bytes_since_yield = 0;
                runtime::yield_now().await;
            }
            poll_fn(|context| self.poll_batch(context)).await?;
            if self.pending.is_empty() {
                return Ok(None);
            }
            let rows = match self.execution.choice.access.is_covering() {
                true => self.rows_of_entries()?,
                false => self.rows_of_records().await?,
            };
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
    }

    /// Waits for a candidate, and takes those that are ready, but no more than the batch needs.
    fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Result<(), QueryError>> {
        while self.pending.len() < self.count {
            match self.candidates.poll_next_unpin(context)? {
                Poll::Ready(Some(candidate)) => self.pending.push_back(candidate),
                Poll::Pending if self.pending.is_empty() => return Poll::Pending,
                Poll::Pending | Poll::Ready(None) => break,
            }
        }
        Poll::Ready(Ok(()))
    }

    fn rows_of_entries(&mut self) -> Result<Vec<Row<C>>, QueryError> {
        self.bytes_since_yield += self.pending.len() * ROW_BYTES;
        self.count = (self.count * 4).min(LOOK_UP_MAX);
        let rows = self.pending.drain(..).map(|candidate| self.execution.row_of_entry(candidate));
        rows.filter_map(Result::transpose).collect()
    }

    async fn rows_of_records(&mut self) -> Result<Vec<Row<C>>, QueryError> {
        let Execution { inner, reader, .. } = &*self.execution;
        let next = self.pending.iter().take(self.count);
        let unread = next.filter(|candidate| !matches!(candidate.content, Content::Record(..)));
        let keys = unread.map(|candidate| inner.record_key(&candidate.key));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let found = match reader.get_many(&keys).await {
            // Only the limits of one reply can be exceeded, and a single value never does.
            Err(TransactionError::Invalid(_)) if keys.len() > 1 => {
                self.count = keys.len() / 2;
                return Ok(Vec::new());
            }
            found => found?,
        };
        let mut rows = Vec::with_capacity(keys.len());
        let (mut found, mut bytes) = (keys.into_iter().zip(found), 0);
        for _ in 0..self.count {
            let Some(candidate) = self.pending.pop_front() else { break };
            let (read, row) = self.execution.row_of_record(candidate, &mut found).await?;
            rows.extend(row);
            bytes += read;
            self.bytes_since_yield += read;
            // The rest of the batch is read again, in a smaller request.
            if bytes > LOOK_UP_BYTES {
                self.count = (self.count / 2).max(1);
                return Ok(rows);
            }
        }
        // A batch that began at the query's limit catches up faster.
        let growth = if self.count < LOOK_UP_FIRST && bytes * 4 < LOOK_UP_BYTES { 4 } else { 2 };
        self.count = if bytes * 2 < LOOK_UP_BYTES { self.count * growth } else { self.count };
        self.count = self.count.min(LOOK_UP_MAX);
        Ok(rows)
    }
}

/// Appends a value so that the bytes sort in the order of the values, or in reverse.
fn append(
    bytes: &mut Vec<u8>,
    value: &Element,
    is_descending: bool,
    precedes_descending: bool,
) -> Result<(), QueryError> {
    let packed = tuple::pack(&(value,)).map_err(IndexError::from)?;
    match is_descending {
        // Descending nulls are bytes 0xff, which would look like an escaped zero in a longer
        // string. So the escape is made longer than any run of them.
        false if precedes_descending && matches!(value, Element::String(_) | Element::Bytes(_)) => {
            for (at, byte) in packed.iter().enumerate() {
                let is_escape = packed[..=at].ends_with(&[0, 0xff]);
                bytes.extend(repeat_n(byte, if is_escape { 2 * ORDER_FIELDS_MAX } else { 1 }));
            }
        }
        false => bytes.extend(packed),
        true => {
            bytes.extend(packed.iter().map(|byte| !byte));
            // In descending order a string comes before its prefixes.
            bytes.push(0xff);
        }
    }
    Ok(())
}

/// The values of a field as one element: null for none, a tuple for several.
fn one_element(mut values: Vec<Element>) -> Element {
    match values.len() {
        0 => Element::Null,
        1 => values.remove(0),
        _ => Element::Tuple(values.into_iter().collect::<Tuple>()),
    }
}

fn dangling_entry<K: tuple::PackTuple>(key: &K, access: &PlannedAccess) -> IndexError {
    let name = access.path().identity();
    IndexError::corrupt(
        name,
        format!("it has an entry for the missing record {}", display_key(key)),
    )
}

/// Sorts the rows after a position, and keeps only the first ones up to the limit.
async fn sorted<C: Codec>(
    mut rows: Stream<Row<C>>,
    after: Option<Bytes>,
    limit: Option<u64>,
) -> Result<Stream<Row<C>>, QueryError> {
    let limit = usize::try_from(limit.unwrap_or(u64::MAX)).unwrap_or(usize::MAX);
    let (mut kept, mut bytes) = (BTreeMap::new(), 0);
    while let Some(row) = rows.try_next().await? {
        if after.as_ref().is_some_and(|after| row.position <= *after) {
            continue;
        }
        // Every later row is beyond the limit too.
        let is_beyond =
            |last: &Row<C>| last.position[..last.presorted] != row.position[..row.presorted];
        if kept.len() >= limit && kept.values().next_back().is_some_and(is_beyond) {
            break;
        }
        bytes += row.bytes + row.position.len();
        kept.insert(row.position.clone(), row);
        if kept.len() > limit
            && let Some((position, row)) = kept.pop_last()
        {
            bytes -= row.bytes + position.len();
        }
        if bytes > SORT_BYTES_MAX {
            return Err(QueryError::SortTooLarge);
        }
    }
    Ok(stream::iter(kept.into_values().map(Ok)).boxed())
}
