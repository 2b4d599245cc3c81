//! The reader that gathers records into batches, on a thread of its own.

use std::io::BufRead;

use aspen_core::{Key, Value};
use aspen_layers::PlainWrites;

use super::document_warnings::DocumentWarnings;
use super::rows::{RAW, RowConverter};
use super::{DocumentImport, ImportOptions, Item, Position};
use crate::ImportError;
use crate::duplicates::{Duplicates, Seen};
use crate::reader::{Content, FoundRecord, RecordReader, Source, Tail, TextError, unreadable};
use crate::{text, total_row};

/// The longest record, in bytes: the largest value with every byte escaped in JSON (`\u0000`), and
/// room for the key.
pub(crate) const IMPORT_RECORD_BYTES_MAX: usize = 8 * 1024 * 1024;

const _: () = assert!(
    6 * (aspen_core::VALUE_BYTES_MAX + aspen_core::KEY_BYTES_MAX) < IMPORT_RECORD_BYTES_MAX
);

/// How many bytes of keys and values, or of documents, a batch holds before it is sent; it may
/// exceed this by one record, which keeps it far below what a transaction may carry.
const IMPORT_BATCH_BYTES_MAX: usize = 512 * 1024;

const _: () = assert!(
    IMPORT_BATCH_BYTES_MAX + aspen_core::KEY_BYTES_MAX + aspen_core::VALUE_BYTES_MAX
        < aspen_core::TRANSACTION_BYTES_MAX
);
const _: () = assert!(
    IMPORT_BATCH_BYTES_MAX + aspen_layers::document::DOCUMENT_BYTES_MAX
        < aspen_core::TRANSACTION_BYTES_MAX
);

/// Consecutive records of the input.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// In the input's order; may be empty when only bad lines were left out.
    pub(super) items: Vec<Item>,
    /// The line of each.
    pub(super) lines: Vec<u64>,
    /// The progress in the input once the batch is written.
    pub(super) end: Position,
    /// The input's last bytes before `end`.
    pub(super) tail: Tail,
    /// Bad lines left out.
    pub(super) skipped: Vec<String>,
    /// Warnings about records that are imported.
    pub(super) warnings: Vec<String>,
    /// How many records overwrite an earlier one of the input.
    pub(super) replaced: u64,
    bytes: usize,
}

/// Reads `source` to its end or to a line that ends the import, and emits everything before that
/// line; stops when `emit` says so.
pub(super) fn read(
    source: Source,
    options: &ImportOptions,
    warns: bool,
    emit: &mut dyn FnMut(Batch) -> bool,
) -> Result<(), ImportError> {
    let Position { bytes, lines, .. } = options.done;
    let place = (bytes, lines);
    let mut reader = RecordReader::new(source, options.layout, IMPORT_RECORD_BYTES_MAX, place);
    if options.has_header && bytes == 0 {
        reader.next().map_err(unreadable)?;
    }
    let mut builder = BatchBuilder {
        options,
        rows: RowConverter::new(options.columns.clone()),
        duplicates: (warns || !options.keep_last).then(Duplicates::default),
        fields: warns.then(DocumentWarnings::default),
        totals: total_row::LateTotals::default(),
        done: options.done,
        tail: Tail::default(),
        batch: Batch::default(),
    };
    loop {
        let result = match reader.next() {
            Ok(Some(record)) => builder.add(record, reader.is_unterminated()),
            Ok(None) => Ok(false),
            Err(error) => Err(unreadable(error)),
        };
        builder.batch.warnings.extend(reader.take_warnings());
        let goes_on = matches!(result, Ok(true));
        if goes_on {
            reader.skip_rest().map_err(unreadable)?;
            builder.note_position(&reader);
        }
        if (!goes_on || builder.is_full()) && !emit(builder.take()) {
            return Ok(());
        }
        if !goes_on {
            return result.map(|_| ());
        }
    }
}

struct BatchBuilder<'a> {
    options: &'a ImportOptions,
    rows: RowConverter,
    duplicates: Option<Duplicates>,
    fields: Option<DocumentWarnings>,
    totals: total_row::LateTotals,
    done: Position,
    /// The input's last bytes before that. A last batch without records ends there too.
    tail: Tail,
    batch: Batch,
}

impl BatchBuilder<'_> {
    /// Adds a record or leaves out a bad one; returns whether to go on.
    fn add(&mut self, record: FoundRecord, is_unterminated: bool) -> Result<bool, ImportError> {
        let line = record.line;
        let parsed = match self.is_total(&record) {
            Ok(true) => return Ok(true),
            Ok(false) => self.parse(record, is_unterminated),
            Err(problem) => Err(problem),
        };
        match parsed.and_then(|parsed| self.check_duplicate(&parsed.0, line).map(|()| parsed)) {
            Ok((item, bytes)) => {
                if let (Some(fields), Some(import)) = (&mut self.fields, &self.options.documents) {
                    fields.check_names(&item, import.id_field.is_some() || import.table.is_some());
                    self.batch.warnings.append(&mut fields.warnings);
                }
                self.batch.bytes += bytes;
                self.batch.items.push(item);
                self.batch.lines.push(line);
                self.done.records += 1;
                Ok(true)
            }
            Err(problem)
                if self.done.skipped < self.options.skip_bad_max && !self.rows.is_layout_wrong =>
            {
                self.batch.skipped.push(format!("line {line}: {problem}"));
                self.done.skipped += 1;
                Ok(true)
            }
            Err(problem) => Err(ImportError::invalid_line(line, problem)),
        }
    }

    /// Returns whether a record is a total to leave out. Fails if it may be one.
    fn is_total(&mut self, record: &FoundRecord) -> Result<bool, String> {
        let table = self.options.documents.as_ref().and_then(|import| import.table.as_ref());
        let (Some(table), Ok(Content::Row(row))) = (table, &record.content) else {
            return Ok(false);
        };
        match table.keeps_totals {
            _ if table.skips_totals && total_row::is_labelled(row) => Ok(true),
            Some(true) => Ok(false),
            Some(false) => Ok(self.totals.add(row).is_err()),
            None => self.totals.add(row).map(|()| false),
        }
    }

    /// The item of a record, and its size in bytes.
    fn parse(
        &mut self,
        FoundRecord { line, content }: FoundRecord,
        is_unterminated: bool,
    ) -> Result<(Item, usize), String> {
        let content = content.map_err(|error| self.explained(&error))?;
        let record = match (content, &self.options.documents) {
            (Content::Text(text), Some(documents)) => {
                return Ok((documents.item(&text, line)?, text.len()));
            }
            (Content::Row(row), Some(documents @ DocumentImport { table: Some(table), .. })) => {
                if table.is_short(&row, &mut self.rows.cells_min, is_unterminated)?
                    && !std::mem::replace(&mut self.rows.has_short_rows, true)
                {
                    self.batch.warnings.push(format!(
                        "line {line} has too few cells; missing cells are null, here and below"
                    ));
                }
                let (id, document) = table.document(&row)?;
                return Ok((documents.checked(id, document, line)?, table.document_bytes(&row)));
            }
            (Content::Text(text), None) => {
                self.options.format.parse(&text).map_err(|error| error.to_string())?
            }
            (Content::Row(row), _) => self.rows.record(&row, line, is_unterminated)?,
        };
        if record.key.is_empty() {
            return Err("the key is empty".to_owned());
        }
        let key = [&self.options.prefix[..], &record.key].concat();
        let key = Key::new(key).map_err(|error| error.to_string())?;
        let advise = |error| format!("{error}; to copy a whole store, use `aspen backup`");
        PlainWrites::default().add(&key).map_err(advise)?;
        let value = Value::new(record.value).map_err(|error| error.to_string())?;
        let bytes = key.as_bytes().len() + value.len();
        Ok((Item::Pair(key, value), bytes))
    }

    fn check_duplicate(&mut self, item: &Item, line: u64) -> Result<(), String> {
        let Some(duplicates) = &mut self.duplicates else { return Ok(()) };
        let (kind, name, content) = match item {
            Item::Pair(key, value) => ("key", key.as_bytes(), (value.as_bytes(), None)),
            Item::Document(id, json, _) => ("id", id.as_str().as_bytes(), (&[][..], Some(json))),
        };
        let name_text = || text::excerpt(name, 80);
        match duplicates.insert(name, content, line) {
            Seen::New => {}
            Seen::Full => self.batch.warnings.push(duplicates.full_warning(line)),
            Seen::At(earlier) if !self.options.keep_last => {
                return Err(format!(
                    "line {earlier} has the same {kind}, {}; choose another column, or pass \
                     --keep-last to keep the last of such records",
                    name_text()
                ));
            }
            Seen::At(earlier) | Seen::SameAt(earlier) => {
                self.batch.replaced += 1;
                self.batch.warnings.push(format!(
                    "lines {earlier} and {line} have the same {kind}, {}; the last one wins",
                    name_text()
                ));
            }
        }
        Ok(())
    }

    fn explained(&self, error: &TextError) -> String {
        match error.is_of_quotes() && self.options.documents.is_none() {
            true => format!("{error}{RAW}"),
            false => error.to_string(),
        }
    }

    fn note_position<R: BufRead>(&mut self, reader: &RecordReader<R>) {
        self.done.bytes = reader.bytes();
        self.done.lines = reader.lines();
        self.tail = reader.tail();
    }

    fn is_full(&self) -> bool {
        self.batch.bytes >= IMPORT_BATCH_BYTES_MAX
            || self.batch.items.len() + self.batch.skipped.len() >= self.options.batch_records_max
    }

    fn take(&mut self) -> Batch {
        let mut batch = std::mem::take(&mut self.batch);
        (batch.end, batch.tail) = (self.done, self.tail);
        batch.warnings.append(&mut self.rows.warnings);
        batch
    }
}
