#![allow(clippy::unwrap_used, clippy::panic)]

use std::io::Cursor;

use proptest::prelude::*;

use super::*;
use crate::import::{Columns, RowConverter};
use crate::reader::{Content, RecordReader, TextError};

const COMMAS: TableOptions =
    TableOptions { separator: b',', is_for_spreadsheets: false, is_exact: false };
const TABS: TableOptions = TableOptions { separator: b'\t', ..COMMAS };

fn options(format: Format) -> TableOptions {
    if format == Format::Tsv { TABS } else { COMMAS }
}

/// The records of a file, as an import finds them.
fn records(format: Format, file: &[u8]) -> Vec<Result<Record, String>> {
    let source = Box::new(Cursor::new(file.to_vec()));
    let input = Input { source, start: Vec::new(), is_whole: false, file_bytes: Some(1) };
    let input = if format.is_raw() { input } else { input.decoded(None).unwrap() };
    let layout = format.layout(&input, None, TableStyle::CSV).unwrap();
    let mut reader = RecordReader::new(input.source, layout, 10_000, (0, 0));
    let next = || reader.next().unwrap();
    let mut rows = RowConverter::new(Columns::default());
    let parse = |content: Result<_, TextError>| match content {
        Ok(Content::Text(text)) => format.parse(&text).map_err(|error| error.to_string()),
        Ok(Content::Row(row)) => rows.record(&row, 1, false),
        Err(error) => Err(format!("{error}")),
    };
    std::iter::from_fn(next).map(|record| record.content).map(parse).collect()
}

fn one(format: Format, file: &[u8]) -> Result<Record, String> {
    let mut records = records(format, file);
    assert_eq!(records.len(), 1);
    records.remove(0)
}

fn parse(format: Format, text: &str) -> (String, String) {
    let record = one(format, text.as_bytes()).unwrap();
    (String::from_utf8(record.key).unwrap(), String::from_utf8(record.value).unwrap())
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

fn written(format: Format, key: &[u8], value: &[u8]) -> String {
    let mut out = Vec::new();
    format.write(key, value, options(format), &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn the_second_column_of_a_table_is_the_value() {
    assert_eq!(
        parse(Format::Csv, "\"a,\"\"b\"\"\",\"{\"\"n\"\": 1}\"\r\n"),
        pair("a,\"b\"", "{\"n\": 1}")
    );
    assert_eq!(parse(Format::Tsv, "a\t\"two\nlines\"\n"), pair("a", "two\nlines"));
    assert_eq!(parse(Format::Csv, "a,\n"), pair("a", ""));
    assert_eq!(parse(Format::Csv, "a,5\" disk"), pair("a", "5\" disk"));
    let alone = one(Format::Csv, b"alone").unwrap_err();
    assert!(alone.starts_with("missing column: the row has only one cell, \"alone\""), "{alone}");
}

/// The same table gives the same values, whatever separates its cells and stands in quotes.
#[test]
fn more_columns_are_a_record_of_their_own() {
    for saved in ["a,1,\"x, y\"", "\"a\";\"1\";\"x, y\"", "a\t1\t\"x, y\"\t\t"] {
        assert_eq!(parse(Format::Csv, saved), pair("a", "1,\"x, y\""), "{saved}");
    }
    assert_eq!(parse(Format::Tsv, "a\t5\t\"spare \"\"M\"\"\""), pair("a", "5,\"spare \"\"M\"\"\""));
}

#[test]
fn raw_formats_take_the_rest_of_the_line_verbatim() {
    assert_eq!(parse(Format::TsvRaw, "a\tb\tc\\t \r"), pair("a", "b\tc\\t \r"));
    assert_eq!(parse(Format::TsvRaw, "a\t"), pair("a", ""));
    assert!(one(Format::TsvRaw, b"no tab").is_err());
    assert_eq!(parse(Format::CsvRaw, "a,1,\"x, y\""), pair("a", "1,\"x, y\""));
    assert_eq!(parse(Format::CsvRaw, "\"a,\"\"b\"\"\",v\r"), pair("a,\"b\"", "v"));
    assert_eq!(parse(Format::CsvRaw, "a,\"two\nlines\""), pair("a", "\"two\nlines\""));
    assert_eq!(one(Format::CsvRaw, b"a,\"open"), Err(RecordError::RawQuote.to_string()));
    assert_eq!(
        one(Format::CsvRaw, b"\"a\"b,c"),
        Err(RecordError::AfterRawKey { found: 'b' }.to_string())
    );
    assert!(one(Format::CsvRaw, b"alone").is_err());
    assert!(one(Format::CsvRaw, b"\"alone\"").is_err());
}

#[test]
fn jsonl_keeps_other_json_as_its_text() {
    assert_eq!(parse(Format::Jsonl, r#"{"key":"a","value":"b\n"}"#), pair("a", "b\n"));
    assert_eq!(
        parse(Format::Jsonl, r#" {"value": {"x": [1,  2]}, "key": "a"} "#),
        pair("a", r#"{"x": [1,  2]}"#)
    );
    assert_eq!(parse(Format::Jsonl, r#"{"key":"a","value":1.50}"#), pair("a", "1.50"));
    assert_eq!(
        parse(Format::Jsonl, r#"{"key":"a","version":"1","n":2}"#),
        pair("a", r#"{"version":"1","n":2}"#)
    );
    let binary = one(Format::Jsonl, br#"{"key_base64":"/w==","value_base64":"AA=="}"#).unwrap();
    assert_eq!((binary.key, binary.value), (vec![0xff], vec![0]));
}

#[test]
fn jsonl_errors_name_the_field() {
    for (line, expected) in [
        (r#"{"value":"v"}"#, "\"key\": missing"),
        (r#"{"key":"k"}"#, "\"value\": missing"),
        (r#"{"key":1,"value":"v"}"#, "\"key\": not a string"),
        (r#"{"key":"a","key":"b","value":"v"}"#, "\"key\": given twice"),
        (r#"{"key":"a","key_base64":"YQ==","value":"v"}"#, "both as text"),
        (r#"{"key":"a","value":"v","ttl":1}"#, "\"ttl\": not allowed"),
        (r#"{"key_base64":"!","value":"v"}"#, "\"key_base64\": not base64"),
        (r#"{"key":"a","value":"\ud800"}"#, "an unpaired surrogate"),
        (r#"["key"]"#, "an object with"),
        ("[", "jq -c '.[]'"),
        ("{", "jq -c ."),
        (r#"{"key":"a","value":"v"} x"#, "trailing"),
    ] {
        let error = one(Format::Jsonl, line.as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
    let latin = one(Format::Jsonl, b"{\"key\":\"gr\xfcn\"}").unwrap_err();
    assert!(latin.contains("0xfc") && latin.contains("--encoding"), "{latin}");
    let utf16 = one(Format::Jsonl, b"{\0}\0").unwrap_err();
    assert!(utf16.contains("--encoding utf-16le"), "{utf16}");
}

#[test]
fn jsonl_writes_structures_as_such_and_the_rest_as_strings() {
    assert_eq!(written(Format::Jsonl, b"k", b"5"), "{\"key\":\"k\",\"value\":\"5\"}\n");
    assert_eq!(written(Format::Jsonl, b"k", b"[1]"), "{\"key\":\"k\",\"value\":[1]}\n");
    assert_eq!(written(Format::Jsonl, b"k", b"{no}"), "{\"key\":\"k\",\"value\":\"{no}\"}\n");
    assert_eq!(
        written(Format::Jsonl, b"k", b"\xff"),
        "{\"key\":\"k\",\"value_base64\":\"/w==\"}\n"
    );
}

#[test]
fn tables_quote_what_other_programs_would_misread() {
    assert_eq!(
        written(Format::Csv, b"k", br#"{"a":1,"b":2}"#),
        "k,\"{\"\"a\"\":1,\"\"b\"\":2}\"\n"
    );
    assert_eq!(written(Format::Tsv, b"k", b"a;b"), "k\t\"a;b\"\n");
}

#[test]
fn spreadsheets_get_no_formulas() {
    for (value, cell) in [
        ("=1+1", "'=1+1"),
        ("@SUM(1,2)", "\"'@SUM(1,2)\""),
        ("+49 30", "'+49 30"),
        ("-1+1", "'-1+1"),
        ("-12.5", "-12.5"),
        ("a=b", "a=b"),
        ("'=1", "''=1"),
        ("'a", "'a"),
    ] {
        let row = format!("k,{cell}\n");
        assert_eq!(written(Format::Csv, b"k", value.as_bytes()), row);
        assert_eq!(parse(Format::Csv, &row), pair("k", value));
    }
}

#[test]
fn what_a_format_cannot_hold_is_refused_and_names_the_one_that_can() {
    let mut out = Vec::new();
    for (format, key, value) in [
        (Format::Tsv, &b"a"[..], &b"\xff"[..]),
        (Format::Csv, b"a\0b", b"v"),
        (Format::TsvRaw, b"a\tb", b"v"),
        (Format::TsvRaw, b"a", b"v\n"),
        (Format::TsvRaw, b"a", b"v\nw"),
        (Format::TsvRaw, b"a", b"v\n w\tx"),
        (Format::CsvRaw, b"a", b"two\nlines"),
        (Format::CsvRaw, b"a", b"\"open"),
        (Format::CsvRaw, b"a", b"v\r"),
    ] {
        let error = format.write(key, value, options(format), &mut out).unwrap_err();
        assert!(error.to_string().contains("jsonl"), "{error}");
    }
    assert!(out.is_empty());
}

/// Records with all that may go wrong in a table.
fn texts() -> impl Strategy<Value = Vec<(String, String)>> {
    let cell = "[a-c=+@;,\t\"' \r\n\u{feff}é-]{0,12}";
    let record = (cell, cell).prop_map(|(key, value)| (format!("k{key}"), value));
    proptest::collection::vec(prop_oneof![record, ("[ \"=;,]{1,3}", cell)], 1..8)
}

fn file(format: Format, records: &[(String, String)]) -> Vec<u8> {
    let mut out = format!("key{}value\n", char::from(options(format).separator)).into_bytes();
    for (key, value) in records {
        format.write(key.as_bytes(), value.as_bytes(), options(format), &mut out).unwrap();
    }
    out
}

fn read_back(format: Format, file: &[u8]) -> Vec<(String, String)> {
    let records = records(format, file).into_iter().skip(1).map(Result::unwrap);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    records.map(|record| (text(record.key), text(record.value))).collect()
}

proptest! {
    /// Whatever a format accepts for writing comes back the same; jsonl accepts everything.
    #[test]
    fn what_is_written_is_read_back(
        key in proptest::collection::vec(any::<u8>(), 1..20),
        value in prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..40),
            "[\\[{\",:}\\]\r\n 0-9a]{0,20}".prop_map(String::into_bytes),
        ],
    ) {
        for format in [Format::Jsonl, Format::TsvRaw, Format::CsvRaw] {
            let mut out = Vec::new();
            match format.write(&key, &value, options(format), &mut out) {
                Ok(()) => {
                    let record = Record { key: key.clone(), value: value.clone() };
                    prop_assert_eq!(records(format, &out), vec![Ok(record)]);
                }
                Err(_) => prop_assert!(format != Format::Jsonl),
            }
        }
    }

    #[test]
    fn tables_are_read_back(records in texts()) {
        for format in [Format::Csv, Format::Tsv] {
            prop_assert_eq!(&read_back(format, &file(format, &records)), &records);
        }
    }

    /// The `csv` crate stands for spreadsheets: it reads the table and saves it in its own way.
    #[test]
    fn tables_survive_a_spreadsheet(
        records in texts(),
        separator in prop_oneof![Just(b','), Just(b';'), Just(b'\t')],
        line_end in prop_oneof![Just(csv::Terminator::CRLF), Just(csv::Terminator::Any(b'\n'))],
        is_utf16 in any::<bool>(),
    ) {
        let file = file(Format::Csv, &records);
        let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(&file[..]);
        let mut saved = csv::WriterBuilder::new();
        let mut saved = saved.delimiter(separator).terminator(line_end).from_writer(Vec::new());
        for row in reader.records() {
            saved.write_record(&row.unwrap()).unwrap();
        }
        let text = format!("\u{feff}{}", String::from_utf8(saved.into_inner().unwrap()).unwrap());
        let file = match is_utf16 {
            true => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            false => text.into_bytes(),
        };
        prop_assert_eq!(read_back(Format::Csv, &file), records);
    }

    /// A raw line comes out as it went in; but for a bare quote in a CSV key, which RFC 4180 does
    /// not allow and which comes out quoted.
    #[test]
    fn raw_lines_survive_byte_for_byte(line in "[a-z]{1,5}[,\t][ -~\t]{0,20}") {
        for format in [Format::TsvRaw, Format::CsvRaw] {
            if let Ok(record) = one(format, line.as_bytes())
                && (format == Format::TsvRaw || !record.key.contains(&b'"'))
            {
                let mut out = Vec::new();
                format.write(&record.key, &record.value, options(format), &mut out).unwrap();
                prop_assert_eq!(&out[..out.len() - 1], line.as_bytes());
            }
        }
    }
}
