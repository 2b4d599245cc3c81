//! The steps of a bulk change. The caller runs their transactions, so Python can supply the edits.
//!
//! A step finds the next matching ids in a snapshot, where a long search conflicts with nothing.
//! Its transaction then reads only those documents, and checks the filter again.

use aspen_core::runtime::{self, Instant, boxed};
use aspen_core::{InvalidRequest, Key, Value};
use aspen_txn::Transaction;
use futures_util::TryStreamExt;
use parking_lot::Mutex;

use super::{BulkChange, BulkError, BulkProgress, Edit};
use crate::document::opened::DocumentWrite;
use crate::document::{Document, DocumentError, DocumentId, ID_PATH};
use crate::index::Pace;
use crate::models::document_layout::named_header_key;
use crate::query::{Predicate, Query, field};
use crate::tuple;

const STEP_DOCUMENTS_MAX: usize = 500;

/// A step ends with the document that exceeds this size.
const BULK_STEP_BYTES_MAX: usize = 512 * 1024;

const NAME_BYTES_MAX: usize = 256;

/// The version of the stored [`Checkpoint`].
const VERSION: u8 = 1;

#[derive(Clone, Default, PartialEq)]
struct Checkpoint {
    /// The last id that was dealt with. No id is empty.
    last: String,
    /// The highest id at the start, so that inserts do not prolong the change.
    end: String,
}

/// The latest attempt of a step.
#[derive(Default)]
struct Attempt {
    /// How many of the step's ids it has taken.
    size: usize,
    documents: Vec<Document>,
    /// The checkpoint once it is committed.
    reached: Checkpoint,
    changed: usize,
    /// Whether another run has moved the stored checkpoint. `reached` is that one then.
    is_overtaken: bool,
}

/// One run of a [`BulkChange`].
pub struct BulkRun {
    change: BulkChange,
    checkpoint: Option<Checkpoint>,
    progress: BulkProgress,
    pace: Pace,
    ids: Vec<DocumentId>,
    /// Whether no document matches after `ids`.
    is_last_step: bool,
    began: Instant,
    /// The documents of the last committed step, for which the next one waits.
    worked: usize,
    attempt: Mutex<Option<Attempt>>,
}

impl BulkRun {
    /// Reads nothing yet.
    pub fn new(change: BulkChange) -> Self {
        let mut pace = Pace::default();
        pace.limit(STEP_DOCUMENTS_MAX);
        let (began, worked, attempt) = (runtime::now(), 0, Mutex::default());
        let (ids, progress, is_last_step) = Default::default();
        Self { change, checkpoint: None, progress, pace, ids, is_last_step, began, worked, attempt }
    }

    /// Returns what has been committed.
    pub fn progress(&self) -> BulkProgress {
        self.progress
    }

    /// Prepares the next step. Returns false if the change is complete.
    ///
    /// # Errors
    /// If the filter or the name is invalid, or a read fails.
    #[boxed]
    pub async fn next_step(&mut self) -> Result<bool, DocumentError> {
        (self.ids, self.attempt) = Default::default();
        let documents = self.change.documents.clone();
        if self.checkpoint.is_none() {
            self.checkpoint = documents.database().run(async |tx| self.stored(&tx).await).await?;
        }
        let is_first = self.checkpoint.is_none();
        let Checkpoint { last, end } = match self.checkpoint.clone() {
            Some(done) if done.last == done.end => return Ok(false),
            Some(checkpoint) => checkpoint,
            // Even with nothing to do, the first step records that a named change is finished.
            None => self.first_checkpoint().await?,
        };
        self.checkpoint = Some(Checkpoint { last: last.clone(), end: end.clone() });
        let worked = std::mem::take(&mut self.worked);
        self.pace.yield_to_clients(documents.database(), worked).await;
        let id = field(ID_PATH);
        let filter = Predicate::And(vec![self.change.filter.clone(), id.gt(last), id.le(end)]);
        let next = Query::new(filter).ascending(ID_PATH).limit(self.pace.size() as u64);
        let found = documents.select(&documents.snapshot().await?, next, [""; 0]).await?;
        self.ids = found.map_ok(|(id, _)| id).try_collect().await?;
        if is_first && !self.ids.is_empty() {
            self.confirm_names().await?;
        }
        (self.is_last_step, self.began) = (self.ids.len() < self.pace.size(), runtime::now());
        Ok(true)
    }

    async fn first_checkpoint(&self) -> Result<Checkpoint, DocumentError> {
        let documents = self.change.documents.using_index(ID_PATH);
        let highest = Query::all().descending(ID_PATH).limit(1);
        let mut found = documents.select(&documents.snapshot().await?, highest, [""; 0]).await?;
        let end = found.try_next().await?.map(|(id, _)| id.to_string()).unwrap_or_default();
        Ok(Checkpoint { end, ..Checkpoint::default() })
    }

    /// Looks for a document with each name that the model cannot confirm. With a misspelt name,
    /// `!=` would select them all.
    async fn confirm_names(&self) -> Result<(), DocumentError> {
        let (documents, mut paths) = (self.change.documents.using_index(ID_PATH), Vec::new());
        self.change.filter.paths(&mut paths);
        paths.retain(|path| documents.model().is_some_and(|it| it.cannot_confirm(path)));
        for path in paths {
            let any = Query::new(!field(path.to_owned()).is_null()).ascending(ID_PATH).limit(1);
            let mut found = documents.select(&documents.snapshot().await?, any, [""; 0]).await?;
            found.try_next().await?.ok_or_else(|| {
                InvalidRequest::new(format!(
                    "no document has a field `{path}`, and the type does not show whether it \
                     has one; correct the name, or use the collection without its type"
                ))
            })?;
        }
        Ok(())
    }

    /// Returns the documents to edit. Each further attempt of a step takes half as many.
    ///
    /// # Errors
    /// If a read fails.
    #[boxed]
    pub async fn read(&self, tx: &Transaction) -> Result<Vec<Document>, DocumentError> {
        let size =
            self.attempt.lock().as_ref().map_or(self.ids.len(), |last| last.size.div_ceil(2));
        let reached = self.checkpoint.clone().unwrap_or_default();
        let mut attempt = Attempt { size, reached, ..Attempt::default() };
        *self.attempt.lock() = Some(Attempt { size, ..Attempt::default() });
        match self.stored(tx).await? {
            Some(stored) if stored != attempt.reached => {
                (attempt.reached, attempt.is_overtaken) = (stored, true);
            }
            _ => self.read_documents(tx, &mut attempt).await?,
        }
        Ok(self.attempt.lock().insert(attempt).documents.clone())
    }

    async fn read_documents(
        &self,
        tx: &Transaction,
        attempt: &mut Attempt,
    ) -> Result<(), DocumentError> {
        let ids = &self.ids[..attempt.size];
        let listed = field(ID_PATH).is_in(ids.iter().map(DocumentId::as_str));
        let filter = Predicate::And(vec![listed, self.change.filter.clone()]);
        let (by_id, mut bytes) = (self.change.documents.using_index(ID_PATH), 0);
        if !ids.is_empty() {
            let mut found = by_id.find(tx, Query::new(filter).ascending(ID_PATH)).await?;
            while let Some(document) = found.try_next().await? {
                bytes += document.text().len();
                let taken = ids.partition_point(|id| id.as_str() <= document.id().as_str());
                attempt.documents.push(document);
                if bytes > BULK_STEP_BYTES_MAX {
                    attempt.size = taken;
                    break;
                }
            }
        }
        attempt.reached.last = match ids[..attempt.size].last() {
            Some(last) if attempt.size < self.ids.len() || !self.is_last_step => last.to_string(),
            _ => attempt.reached.end.clone(),
        };
        Ok(())
    }

    /// Writes one edit for each document of the last [`BulkRun::read`].
    ///
    /// # Errors
    /// As [`crate::document::Collection::upsert`].
    #[boxed]
    pub async fn write(&self, tx: &Transaction, edits: Vec<Edit>) -> Result<(), DocumentError> {
        let (documents, Checkpoint { last, end }) = match &*self.attempt.lock() {
            Some(read) if !read.is_overtaken => (read.documents.clone(), read.reached.clone()),
            _ => return Ok(()),
        };
        debug_assert_eq!(documents.len(), edits.len());
        let mut writes = Vec::new();
        for (document, edit) in documents.iter().zip(&edits) {
            match edit {
                Edit::Replace(new) if *new != document.value()? => {
                    writes.push(DocumentWrite::Put(document.id(), new));
                }
                Edit::Delete => writes.push(DocumentWrite::Delete(document.id())),
                Edit::Keep | Edit::Replace(_) => {}
            }
        }
        self.attempt.lock().iter_mut().for_each(|attempt| attempt.changed = writes.len());
        self.change.documents.write(tx, writes).await?;
        if let Some(key) = self.key("change")? {
            tx.set(key, Value::new(tuple::pack(&(VERSION, last, end))?)?)?;
        }
        if let Some(key) = self.key("filter")? {
            tx.set(key, self.fingerprint()?)?;
        }
        Ok(())
    }

    /// Ends a step whose transaction has committed.
    pub fn committed(&mut self) -> BulkProgress {
        if let Some(attempt) = self.attempt.get_mut().take() {
            if attempt.size < self.ids.len() {
                self.pace.shrink_to(attempt.size);
            }
            self.worked = attempt.documents.len();
            self.pace.done(attempt.size, runtime::elapsed(self.began));
            self.checkpoint = Some(attempt.reached);
            self.progress.matched += self.worked as u64;
            self.progress.changed += attempt.changed as u64;
        }
        self.progress()
    }

    /// Returns whether to go on after a step has failed. Smaller steps get below the limits of a
    /// transaction, or single out the document that is refused.
    pub fn retries_smaller(&mut self, may_have_committed: bool) -> bool {
        let size = self.attempt.get_mut().as_ref().map_or(0, |attempt| attempt.size);
        self.pace.shrink_to(size / 2);
        // Only a stored checkpoint shows whether the step has committed.
        size > 1 && (!may_have_committed || self.change.name.is_some())
    }

    /// Adds the place of the failed step to its error.
    pub fn stopped_by<E>(&self, cause: E) -> BulkError<E> {
        let is_single = self.attempt.lock().as_ref().is_some_and(|attempt| attempt.size == 1);
        let document = self.ids.first().filter(|_| is_single).cloned();
        BulkError { cause, document, progress: self.progress() }
    }

    fn fingerprint(&self) -> Result<Value, DocumentError> {
        let BulkChange { filter, action, .. } = &self.change;
        let hash = seahash::hash(format!("{filter}{action}").as_bytes());
        Ok(Value::new(tuple::pack(&(hash,))?)?)
    }

    fn key(&self, kind: &str) -> Result<Option<Key>, DocumentError> {
        let Some(name) = &self.change.name else { return Ok(None) };
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            let detail = format!("the name of a change must have 1 to {NAME_BYTES_MAX} bytes");
            return Err(InvalidRequest::new(detail).into());
        }
        Ok(Some(named_header_key(self.change.documents.subspace(), kind, name)?))
    }

    async fn stored(&self, tx: &Transaction) -> Result<Option<Checkpoint>, DocumentError> {
        let keys = Vec::from_iter(self.key("change")?.into_iter().chain(self.key("filter")?));
        let Some(name) = &self.change.name else { return Ok(None) };
        let [Some(stored), filter] = &tx.get_many(&keys).await?[..] else { return Ok(None) };
        if filter.as_ref().is_some_and(|filter| self.fingerprint().as_ref() != Ok(filter)) {
            return Err(InvalidRequest::new(format!(
                "the change {name:?} was begun with another filter or patch, and would skip the \
                 documents that it has passed; give this one another name"
            ))
            .into());
        }
        match tuple::unpack(stored.as_bytes()) {
            Ok((VERSION, last, end)) => Ok(Some(Checkpoint { last, end })),
            _ => Err(DocumentError::corrupt("the progress of a change", "its format is unknown")),
        }
    }
}
