//! Tests that no cell of a table is dropped or reinterpreted silently.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// Imports a file; returns what was printed and the stored entries as `key=value`.
async fn imported(content: &[u8], flags: &str) -> Result<(String, Vec<String>), String> {
    let store = Arc::new(MemoryStore::new());
    let result = import_into(&store, 1, file(content).path(), &format!("--format {flags}")).await;
    let entries = entries(&store).await;
    assert!(result.is_ok() || entries.is_empty());
    Ok((result?, entries.iter().map(|(key, value)| format!("{key}={value}")).collect()))
}

#[tokio::test]
async fn a_value_has_every_cell_of_its_row() {
    let rows = "M4,\"Screw, zinc\",\nM5,\"Screw, zinc\",1\nM6,Screw,\" zinc\"\n";
    let stored = ["M4=\"Screw, zinc\",", "M5=\"Screw, zinc\",1", "M6=Screw, zinc"];
    for (content, flags, expected) in [
        (&*format!("sku,name,price\n{rows}"), "csv --header", &stored[..]),
        (rows, "csv", &stored),
        ("sku\tname\tprice\nM4\tScrew zinc\t0.05\n", "tsv --header", &["M4=Screw zinc,0.05"]),
        ("k,v,,\na,\"1,2\",,\n", "csv --header", &["a=1,2"]),
        ("a,\"1,2\",,\nb,3,,\n", "csv", &["a=1,2", "b=3"]),
        ("a\t\"top\nrow\"\nb\t5\t\"\"\"M\"\"\"\n", "tsv", &["a=top\nrow", "b=5,\"\"\"M\"\"\""]),
        ("k,a,b\nx,1,2\n", "csv --header --value-column b --value-column 2", &["x=2,1"]),
        ("Value,Key\nHello,greeting\n", "csv --header --key-column key", &["greeting=Hello"]),
        ("1,a,2\n", "csv --key-column 2", &["a=1,2"]),
    ] {
        assert_eq!(imported(content.as_bytes(), flags).await.unwrap().1, expected, "{content}");
    }
}

#[tokio::test]
async fn files_keep_their_meaning_however_they_were_saved() {
    for (content, flags, expected) in [
        (
            "\u{feff}No;Name;Price\r\nM4;Bolt, M;0,05\r\nK7;\"Rope; 5 m\";1\r\nK7;Rope;2\r\n",
            "csv --header --keep-last",
            &["K7=Rope,2", "M4=\"Bolt, M\",\"0,05\""][..],
        ),
        ("\u{feff}a,1\n\u{feff}\"b\",2\n\"\u{feff}c\",3\n", "csv", &["a=1", "b=2", "\u{feff}c=3"]),
        ("\u{feff}\"A, long\",12,blue\r\nB,7,red\r\n", "csv", &["A, long=12,blue", "B=7,red"]),
        ("a\ton\r\nb\toff\r\n", "tsv", &["a=on", "b=off"]),
        ("a\t\"top\n dry\"\nb\t\"see\npage\tB, left\"\nc\t5\n", "tsv", {
            &["a=top\n dry", "b=see\npage\tB, left", "c=5"]
        }),
        (
            "\u{feff}{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"b\",\"value\":\"2\"}\n\n",
            "jsonl",
            { &["a=1", "b=2"] },
        ),
        // The output of the guide's commands for etcd and Consul.
        (r#"{"key_base64":"Z3LDvG4=","value_base64":""}"#, "jsonl", &["grün="]),
        (r#"{"key":"per page","value_base64":"YQpi"}"#, "jsonl", &["per page=a\nb"]),
    ] {
        assert_eq!(imported(content.as_bytes(), flags).await.unwrap().1, expected, "{content}");
    }
}

#[tokio::test]
async fn doubtful_tables_are_imported_with_a_warning() {
    for (content, flags, warning, stored) in [
        ("value,key\nHello,greeting\n", "--header", "--key-column \"key\"", "Hello=greeting"),
        (",sku,name\n0,M4,Screw\n", "--header", "--key-column \"sku\"", "0=M4,Screw"),
        ("key,value,note\na,1,x\n", "--header", "--value-column \"value\"", "a=1,x"),
        ("k,v,note\na,1,x\n", "--header --value-column v", "not imported: \"note\"", "a=1"),
        ("k,a,b\nx,1\n", "--header", "line 2 has 2 of 3 cells", "x=1,"),
        ("k, v\na, 1\n", "--header", "spaces around cells are removed", "a=1"),
        ("k,v,\na,1,x\n", "--header --value-column 3", "not imported: \"v\"", "a=x"),
    ] {
        let (printed, entries) =
            imported(content.as_bytes(), &format!("csv {flags}")).await.unwrap();
        assert!(printed.contains(warning), "{printed}");
        assert_eq!(entries, [stored]);
    }
    let (printed, _) = imported(b"id,name,key_size\n1,a,2\n", "csv --header").await.unwrap();
    assert_eq!(printed, "imported 1 records\n");
}

#[tokio::test]
async fn tables_that_would_lose_cells_are_refused() {
    for (content, flags, problem) in [
        ("sku,name,price\nM4,Screw,1\nM5,Nu", "csv --header", "line 3: the last row has 2 of 3"),
        ("sku,name,price\nM5,Nu", "csv --header", "seems to be cut off"),
        ("k,v\nk,v\n", "csv --header", "line 2: the header is repeated"),
        (r#"{"key":"timeseries/\u0000nm","value":"j"}"#, "jsonl", "time series"),
        ("customer,first_name\nA,Ada\n", "csv", "looks like a header"),
        ("key,value\n", "csv", "looks like a header"),
        ("sku,price\nM4,1\n", "csv", "looks like a header"),
        ("a,1\nb,2\na,3\n", "csv", "line 3: line 1 has the same key, a"),
        ("M4,Screw,1\nM5,Nu", "csv", "seems to be cut off"),
        ("a,\"1,2\"\nb,1,2\n", "csv", "line 2: this row and line 1 have different numbers"),
        ("k,v\na,1\n", "csv --header --key-column id", "the header has only [\"k\", \"v\"]"),
        ("k,v,v\na,1,2\n", "csv --header --value-column v", "several columns have this name"),
        ("k,v\na,1\n", "csv --no-header --key-column v", "or a name with --header"),
        ("k,v\na,1\n", "csv --header --value-column k", "choose another with --key-column"),
        ("k,v,\na,1,x\n", "csv --header", "pass its number to --value-column"),
        ("a,1\n", "csv --value-column 3", "line 1: there is no column 3"),
        // The exports of etcd and Consul, without the guide's conversion.
        (r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#, "jsonl", "field \"key\": missing"),
        ("[\n{\"key\": \"a\", \"flags\": 0, \"value\": \"\"}\n]\n", "jsonl", "jq -c '.[]'"),
        ("{}", "jsonl --key-column id", "require --format csv"),
    ] {
        let refused = imported(content.as_bytes(), flags).await.unwrap_err();
        assert!(refused.contains(problem), "{refused}");
    }
}

/// The empty cells of a column that was first filled beyond the sample were dropped.
#[tokio::test]
async fn a_column_that_is_filled_late_is_not_padding() {
    let rows = |end: &str| -> String {
        (0..300).map(|row| format!("{row},{}{end}\n", "v".repeat(1_000))).collect()
    };
    for content in [rows(",") + "a,1,x\n", rows("") + "a,1,x\nb,2,\n"] {
        let refused = imported(content.as_bytes(), "csv --skip-bad 5").await.unwrap_err();
        assert!(refused.contains("line 301 fills column 3"), "{refused}");
    }
    let flags = "csv --value-column 2 --value-column 3";
    let (_, stored) = imported((rows(",") + "a,1,x\n").as_bytes(), flags).await.unwrap();
    assert!(stored[0].ends_with("v,") && stored[300] == "a=1,x");
}

#[tokio::test]
async fn every_overwritten_record_is_reported() {
    let expected = "\
aspen: lines 1 and 3 have the same key, a; the last one wins
aspen: lines 2 and 4 have the same key, b; the last one wins
aspen: lines 3 and 5 have the same key, a; the last one wins
imported 5 records, 3 of them overwritten by a later line
";
    let content = b"a,1\nb,2\na,3\nb,4\na,5\n";
    let (printed, stored) = imported(content, "csv --batch 2 --keep-last").await.unwrap();
    assert_eq!((&*printed, stored), (expected, vec!["a=5".to_owned(), "b=4".to_owned()]));
    let (preview, _) = imported(content, "csv --dry-run --keep-last").await.unwrap();
    assert_eq!(preview.matches("the last one wins").count(), 3, "{preview}");
}

/// Rows of two to four value cells, with few characters so that similar rows are common.
fn rows() -> impl Strategy<Value = Vec<Vec<String>>> {
    let cell = "[a,\t\" \n]{0,2}";
    (2..5_usize).prop_flat_map(move |cells| {
        proptest::collection::vec(proptest::collection::vec(cell, cells), 1..12)
    })
}

/// Saves rows as the `csv` crate does, with the keys `0`, `1` and so on.
fn saved(header: bool, rows: &[Vec<String>], separator: u8) -> Vec<u8> {
    let mut writer = csv::WriterBuilder::new();
    let mut writer = writer.delimiter(separator).flexible(true).from_writer(Vec::new());
    if header {
        writer.write_record((0..=rows[0].len()).map(|column| format!("c{column}"))).unwrap();
    }
    for (key, row) in rows.iter().enumerate() {
        writer.write_record([key.to_string()].iter().chain(row)).unwrap();
    }
    writer.into_inner().unwrap()
}

fn stored_values(content: &[u8], flags: &str) -> Result<BTreeMap<usize, String>, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (_, entries) = runtime.block_on(imported(content, flags))?;
    let pairs = entries.iter().map(|entry| entry.split_once('=').unwrap());
    Ok(pairs.map(|(key, value)| (key.parse().unwrap(), value.to_owned())).collect())
}

proptest! {
    #[test]
    fn a_csv_reader_gets_the_cells_back(rows in rows()) {
        for (flags, separator) in [("csv", b','), ("csv", b';'), ("tsv", b'\t')] {
            let content = saved(true, &rows, separator);
            let values = stored_values(&content, &format!("{flags} --header")).unwrap();
            prop_assert_eq!(values.len(), rows.len());
            for (key, value) in values {
                let mut reader = csv::ReaderBuilder::new();
                let mut reader = reader.has_headers(false).from_reader(value.as_bytes());
                prop_assert_eq!(&reader.records().next().unwrap().unwrap(), &rows[key]);
            }
        }
    }

    #[test]
    fn rows_of_any_length_never_share_a_value(
        rows in proptest::collection::vec(proptest::collection::vec("[a,]{0,2}", 1..4), 1..12),
    ) {
        let filled = |row: &[String]| row.join("|").trim_end_matches('|').to_owned();
        match stored_values(&saved(false, &rows, b','), "csv --separator ,") {
            Err(refused) => prop_assert!(refused.contains("could not be told apart"), "{refused}"),
            Ok(values) => {
                let mut cells = BTreeMap::new();
                for (key, value) in values {
                    let earlier = cells.entry(value).or_insert_with(|| filled(&rows[key]));
                    prop_assert_eq!(&*earlier, &filled(&rows[key]));
                }
            }
        }
    }
}
