//! Imports and exports against the reference model.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_core::{
    Key, KeyRange, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};
use aspen_txn::{Database, Snapshot};
use async_trait::async_trait;
use proptest::prelude::*;

use super::*;
use crate::export::{ExportOptions, export};
use crate::format::TableOptions;
use crate::reader::{LineEnds, TableStyle};

fn layout(format: Format) -> Layout {
    let table =
        |separator| Layout::Table(LineEnds::Feed, TableStyle { separator, ..TableStyle::CSV });
    match format {
        Format::Tsv => table(b'\t'),
        Format::Csv => table(b','),
        Format::Jsonl => Layout::Lines(LineEnds::Feed),
        Format::TsvRaw => Layout::RawTsv,
        Format::CsvRaw => Layout::RawCsv,
    }
}

fn two_columns() -> Columns {
    Columns { width: 2, is_named: true, ..Columns::default() }
}

fn options(format: Format) -> ImportOptions {
    ImportOptions {
        format,
        layout: layout(format),
        has_header: false,
        columns: Columns::default(),
        prefix: Vec::new(),
        documents: None,
        batch_records_max: 3,
        in_flight_max: 4,
        skip_bad_max: 0,
        keep_last: true,
        done: Position::default(),
    }
}

async fn run(
    store: Arc<dyn KeyValueStore>,
    input: impl Into<Vec<u8>>,
    options: ImportOptions,
) -> (Result<Position, ImportError>, Position, Vec<String>) {
    let (mut done, mut skipped) = (options.done, Vec::new());
    let source = Box::new(Cursor::new(input.into()));
    let result = import(store, source, options, &mut |event| {
        match event {
            Event::Done(written) => done = written.end,
            Event::Skipped(line) => skipped.push(line.to_owned()),
            Event::Warned { .. } => {}
        }
        Ok(())
    })
    .await;
    (result, done, skipped)
}

fn export_options(format: Format) -> ExportOptions {
    let (range, strip_bytes) = (KeyRange::all(), 0);
    let separator = format.separator().unwrap_or_default();
    let table = TableOptions { separator, is_for_spreadsheets: false, is_exact: false };
    ExportOptions { format, table, range, strip_bytes, header: false, with_leased: None }
}

async fn newest<S: KeyValueStore + 'static>(store: &Arc<S>) -> Snapshot {
    Database::new(store.clone()).snapshot().await.unwrap()
}

async fn exported<S: KeyValueStore + 'static>(store: &Arc<S>, format: Format) -> String {
    let options = export_options(format);
    let mut sink = Vec::new();
    export(&newest(store).await, &mut sink, &options, &mut |_| {}).await.unwrap();
    String::from_utf8(sink).unwrap()
}

#[tokio::test]
async fn a_sorted_file_comes_out_as_it_went_in() {
    for (format, input) in [
        (Format::TsvRaw, "a\t1\tx\\n\nb\t\nc\t\"quoted\"\r\nd\tlast\n"),
        (Format::CsvRaw, "a,1,\"x, y\"\nb,\n\"c,\",\"two\nlines\"\nd,plain\n"),
        (Format::Csv, "a,\"1,\"\"x, y\"\"\"\nb,\n\"c,\",\"two\nlines\"\nd,plain\n"),
        (
            Format::Jsonl,
            "{\"key\":\"a\",\"value\":\"x\\n\"}\n{\"key\":\"b\",\"value\":{\"n\": 1}}\n",
        ),
    ] {
        let store = Arc::new(MemoryStore::new());
        let (result, ..) = run(store.clone(), input, options(format)).await;
        assert_eq!(result.unwrap().bytes, input.len() as u64);
        assert_eq!(exported(&store, format).await, input);
    }
}

#[tokio::test]
async fn a_bad_line_stops_the_import_after_the_lines_before_it() {
    let store = Arc::new(MemoryStore::new());
    let input = "a\t1\nb\t2\nc\t3\nd\t4\nno tab\ne\t5\n";
    let (result, done, _) = run(store.clone(), input, options(Format::Tsv)).await;
    let error = result.unwrap_err();
    assert_eq!(error.kind(), aspen_core::ErrorKind::Invalid);
    assert!(error.to_string().starts_with("line 5: missing column"), "{error}");
    assert_eq!((done.lines, done.records), (4, 4));
    assert_eq!(exported(&store, Format::Tsv).await, "a\t1\nb\t2\nc\t3\nd\t4\n");
}

#[tokio::test]
async fn bad_lines_are_left_out_only_as_far_as_allowed_and_never_silently() {
    let input = "a\t1\nbad\n\t2\nc\t3\nworse\n";
    let lenient = |skip_bad_max| ImportOptions { skip_bad_max, ..options(Format::Tsv) };
    let store = Arc::new(MemoryStore::new());
    let (result, _, skipped) = run(store.clone(), input, lenient(3)).await;
    let done = result.unwrap();
    assert_eq!((done.records, done.skipped, done.lines), (2, 3, 5));
    assert_eq!(skipped.len(), 3);
    assert!(skipped[1].starts_with("line 3: the key is empty"), "{skipped:?}");
    let (result, ..) = run(Arc::new(MemoryStore::new()), input, lenient(2)).await;
    assert!(result.unwrap_err().to_string().starts_with("line 5:"));
}

#[tokio::test]
async fn limits_are_errors_with_their_line() {
    let long_key = format!("ok\t1\n{}\t2\n", "k".repeat(aspen_core::KEY_BYTES_MAX + 1));
    let (result, ..) = run(Arc::new(MemoryStore::new()), long_key, options(Format::Tsv)).await;
    let text = result.unwrap_err().to_string();
    assert!(text.starts_with("line 2:") && text.contains("KEY_BYTES_MAX"), "{text}");
    let long_value = format!("k\t{}\n", "v".repeat(aspen_core::VALUE_BYTES_MAX + 1));
    let (result, ..) = run(Arc::new(MemoryStore::new()), long_value, options(Format::Tsv)).await;
    assert!(result.unwrap_err().to_string().contains("VALUE_BYTES_MAX"));
}

/// Such a row was cut at the comma of a price, without a word.
#[tokio::test]
async fn a_row_with_more_cells_than_names_is_refused() {
    let settings =
        ImportOptions { has_header: true, columns: two_columns(), ..options(Format::Csv) };
    let (result, ..) = run(Arc::new(MemoryStore::new()), "key,value\na,1,5\n", settings).await;
    let text = result.unwrap_err().to_string();
    assert!(text.starts_with("line 2: 3 cells, but 2 named columns"), "{text}");
}

#[tokio::test]
async fn a_check_reads_everything_and_writes_nothing() {
    let input = |text: &str| Box::new(Cursor::new(text.as_bytes().to_vec()));
    let lenient = ImportOptions { skip_bad_max: 1, ..options(Format::Tsv) };
    let mut left_out = Vec::new();
    let text = "a\t1\nbad\nb\t2\nc\t3\nd\t4\n";
    let checked = check(input(text), &lenient, Some(2), &mut |event| {
        if let Event::Skipped(line) = event {
            left_out.push(line.to_owned());
        }
        Ok(())
    });
    let CheckedInput { end, first } = checked.unwrap();
    assert_eq!((end.records, end.skipped, end.lines, first.len()), (4, 1, 5, 2));
    assert_eq!(left_out.len(), 1);
    let strict = check(input(text), &options(Format::Tsv), None, &mut |_| Ok(()));
    assert!(strict.unwrap_err().to_string().starts_with("line 2: "));
}

#[tokio::test]
async fn headers_and_prefixes_apply() {
    let store = Arc::new(MemoryStore::new());
    let (prefix, columns) = (b"p/".to_vec(), two_columns());
    let settings = ImportOptions { has_header: true, columns, prefix, ..options(Format::Csv) };
    run(store.clone(), "key,value\na,1\n", settings).await.0.unwrap();
    assert_eq!(exported(&store, Format::Csv).await, "p/a,1\n");
    let range = KeyRange::prefix("p/");
    let strip =
        ExportOptions { range, strip_bytes: 2, header: true, ..export_options(Format::Csv) };
    let mut sink = Vec::new();
    export(&newest(&store).await, &mut sink, &strip, &mut |_| {}).await.unwrap();
    assert_eq!(sink, b"key,value\na,1\n");
}

#[tokio::test]
async fn what_a_format_cannot_hold_stops_the_export_and_names_the_key() {
    let store = Arc::new(MemoryStore::new());
    let value = aspen_core::Value::try_from("two\nlines").unwrap();
    store.set(Key::try_from("multi").unwrap(), value).await.unwrap();
    let (options, snapshot) = (export_options(Format::TsvRaw), newest(&store).await);
    let error = export(&snapshot, &mut Vec::new(), &options, &mut |_| {}).await.unwrap_err();
    assert_eq!(error.kind(), aspen_core::ErrorKind::Invalid);
    assert!(error.to_string().contains("key multi") && error.to_string().contains("jsonl"));
}

/// A store whose every answer was lost, and whose results were dropped before the retry.
struct ResultDroppingStore(MemoryStore);

#[async_trait]
impl KeyValueStore for ResultDroppingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.0.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.0.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let revision = self.0.write(command).await?.revision;
        Err(WriteError::maybe_applied(aspen_core::Rejection::ResultDropped { revision }))
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<aspen_core::ShardId> {
        self.0.sole_shard(range)
    }
}

#[tokio::test]
async fn a_batch_whose_result_was_dropped_has_happened() {
    let store = Arc::new(ResultDroppingStore(MemoryStore::new()));
    run(store.clone(), "a\t1\nb\t2\n", options(Format::Tsv)).await.0.unwrap();
    assert_eq!(exported(&store, Format::Tsv).await, "a\t1\nb\t2\n");
}

/// A store whose writes finish in another order than they began, and fail from the n-th on.
struct ReorderingStore {
    inner: MemoryStore,
    writes: AtomicUsize,
    fail_from: usize,
}

impl ReorderingStore {
    fn new(fail_from: usize) -> Arc<Self> {
        Arc::new(Self { inner: MemoryStore::new(), writes: AtomicUsize::new(0), fail_from })
    }
}

#[async_trait]
impl KeyValueStore for ReorderingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.inner.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.inner.scan(request).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let number = self.writes.fetch_add(1, Ordering::SeqCst);
        if number >= self.fail_from {
            let failure = WriteFailure::Timeout("no quorum".to_owned());
            return Err(WriteError::maybe_applied(failure));
        }
        for _ in 0..(7 - number % 7) * 3 {
            tokio::task::yield_now().await;
        }
        self.inner.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<aspen_core::ShardId> {
        self.inner.sole_shard(range)
    }
}

#[tokio::test]
async fn a_failed_write_names_its_lines_and_a_resumed_import_finishes() {
    let input: String = (0..30).map(|number| format!("k{number:02}\tv\n")).collect();
    let store = ReorderingStore::new(4);
    let (result, done, _) = run(store.clone(), input.clone(), options(Format::Tsv)).await;
    let error = result.unwrap_err();
    assert!(error.is_outcome_unknown());
    assert!(error.to_string().starts_with("lines 13 to 15: "), "{error}");
    assert_eq!((done.lines, done.bytes), (12, 12 * 6));

    let rest = input[usize::try_from(done.bytes).unwrap()..].to_owned();
    let settings = ImportOptions { done, ..options(Format::Tsv) };
    let (result, ..) = run(store.clone(), rest.clone(), settings.clone()).await;
    assert!(result.is_err(), "the store still fails");
    let healed = Arc::new(MemoryStore::new());
    run(healed.clone(), input[..12 * 6].to_owned(), options(Format::Tsv)).await.0.unwrap();
    let finished = run(healed.clone(), rest, settings).await.0.unwrap();
    assert_eq!((finished.records, finished.bytes), (30, input.len() as u64));
    assert_eq!(exported(&healed, Format::Tsv).await, input);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// However writes overtake each other, the last record of a key wins.
    #[test]
    fn the_last_record_of_a_key_wins(keys in proptest::collection::vec(0..6u8, 0..40)) {
        let lines: Vec<_> = keys.iter().enumerate().map(|(n, key)| (*key, n)).collect();
        let input: String = lines.iter().map(|(key, n)| format!("k{key}\t{n}\n")).collect();
        let expected: BTreeMap<_, _> = lines.into_iter().collect();
        let expected: String = expected.iter().map(|(key, n)| format!("k{key}\t{n}\n")).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let found = runtime.block_on(async {
            let store = ReorderingStore::new(usize::MAX);
            run(store.clone(), input, options(Format::Tsv)).await.0.unwrap();
            exported(&store, Format::Tsv).await
        });
        prop_assert_eq!(found, expected);
    }
}
