//! Tables as documents.

use std::io::Write;

use serde_json::json;

use super::Shell;

#[tokio::test]
async fn every_format_gives_the_same_documents() {
    let expected =
        json!([{"zip": "00501", "n": 1250, "x": 2.0}, {"zip": "10001", "n": null, "x": 1.5}]);
    let csv = "zip,n,x\n00501,1250,2\n10001,,1.5\n";
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), Default::default());
    gzip.write_all(csv.as_bytes()).unwrap();
    let gzip = gzip.finish().unwrap();
    let (shell, lines) = (Shell::new(), format!("{}\n{}\n", expected[0], expected[1]));
    for (name, content) in [
        ("a.csv", csv.as_bytes()),
        ("a.csv.gz", &gzip),
        ("a.tsv", csv.replace(',', "\t").as_bytes()),
        ("a.txt", b"zip;n;x;\r\n00501;1.250;2;\r\n10001;;1,5;\r\n"),
        ("a.json", format!("{expected:#}").as_bytes()),
        ("b.json", lines.as_bytes()),
    ] {
        shell.write(name, content);
        shell.ok(&format!("import ~/{name} --collection {name} --id-column zip --index x")).await;
        let find = format!("doc find {name}");
        assert_eq!(shell.column(&find, "document").await, expected, "{name}");
        assert_eq!(shell.column(&find, "id").await, json!(["00501", "10001"]));
        assert_eq!(shell.column(&format!("index list {name}"), "state").await, json!(["readable"]));
    }
    shell.write("cut.gz", &gzip[..gzip.len() - 4]);
    shell.fails("import ~/cut.gz --collection cut", "truncated gzip").await;
}

#[tokio::test]
async fn a_column_has_one_type() {
    for (cells, flags, expected) in [
        (["1", "1234567890123456789"], "", json!([1, 1_234_567_890_123_456_789_i64])),
        (["1", "-9223372036854775808"], "", json!([1, i64::MIN])),
        (["1", "9223372036854775808"], "", json!(["1", "9223372036854775808"])),
        (["1.5", "9007199254740993"], "", json!(["1.5", "9007199254740993"])),
        (["1.5", "2089234800000000"], "", json!([1.5, 2_089_234_800_000_000.0])),
        (["1", "+4930123456"], "", json!(["1", "+4930123456"])),
        (["1", "0.1234567890123456789"], "", json!(["1", "0.1234567890123456789"])),
        (["1e3", "0.30000000000000004"], "", json!([1000.0, 0.1 + 0.2])),
        (["1", "1e-999"], "", json!(["1", "1e-999"])),
        (["TRUE", "false"], "", json!([true, false])),
        (["NA", "US"], "", json!(["NA", "US"])),
        (["NA", "2"], "--null NA", json!([null, 2])),
        (["007", "2"], "--type v=integer", json!([7, 2])),
        (["1,250", "2"], "--decimal-comma", json!([1.25, 2.0])),
        (["1,250", "2"], "--decimal-point", json!([1250, 2])),
    ] {
        let shell = Shell::new();
        shell.write("a.tsv", format!("k\tv\na\t{}\nb\t{}\n", cells[0], cells[1]));
        shell.ok(&format!("import ~/a.tsv --collection c {flags}")).await;
        assert_eq!(shell.column("doc find c --fields v", "v").await, expected);
    }
}

#[tokio::test]
async fn types_follow_the_whole_file_and_the_collection() {
    let shell = Shell::new();
    let row = format!("10001,{}\n", "x".repeat(10_000));
    shell.write("a.csv", format!("zip,pad\n{}00501,x\n", row.repeat(60)));
    let preview = shell.ok("import ~/a.csv --collection c --dry-run --json").await;
    assert!(preview.contains(r#"{"name":"zip","type":"text"}"#));
    assert_eq!(shell.column("doc list", "collection").await, json!([]));
    for zip in ["00501", "10001"] {
        shell.write("b.csv", format!("zip\n{zip}\n"));
        shell.ok("import ~/b.csv --collection c --id-column zip").await;
    }
    assert_eq!(shell.column("doc find c --fields zip", "zip").await, json!(["00501", "10001"]));
}

#[tokio::test]
async fn a_refused_file_names_the_cause_and_creates_nothing() {
    let shell = Shell::new();
    for (content, flags, expected) in [
        ("a,b\n1,NA\n2,3\n", "", "--null NA or --type b=text"),
        ("a;b\n1;1.250\n", "", "--decimal-comma"),
        ("a,b\n1,555 123 456\n", "", "--type b=text"),
        ("a,b\n1,2\n1,2.5\n", "--type b=integer", "line 3: column \"b\": \"2.5\" does not fit"),
        ("Title\na;b\nx;y\n", "", "lines above the header"),
        ("a,b\n1,2,3\n", "", "line 2: 3 cells"),
        ("a,b\nx,y,z\nx,1\nx,2\nx,3\n", "", "line 2: 3 cells"),
        ("a,b\n1,2\na,b\n", "", "header is repeated"),
        ("a,b\nx,y\n\u{feff}b,a\ny,x\n", "", "another file begins here"),
        ("a,b\n1,2\n3", "", "cut off"),
        ("a,b\n1,2\n", "--encoding klingon", "is unknown"),
        ("a,b\n1,2\n", "--header --no-header", "conflicts"),
        ("{}", "--skip-lines 1", "requires --format csv"),
        ("{\n \"a\": 1\n}\n{\n \"a\": x\n}\n", "", "line 4: not JSON"),
        ("a,b\n,2\n", "--id-column a", "is empty"),
        ("a,b\n1,2\n", "--index c", "--index"),
        ("{}", "--null NA", "require --format csv"),
        ("[{}, {}", "", "ends inside"),
        ("[{},]", "", "extra comma"),
        ("[{}] [{}]", "", "after the end"),
        (r#"[{"a": "],\"\\"}, 7]"#, "", "line 2"),
    ] {
        shell.write("a", content);
        shell.fails(&format!("import ~/a --collection c {flags}"), expected).await;
    }
    assert_eq!(shell.column("doc list", "collection").await, json!([]));
}

#[tokio::test]
async fn an_exported_table_comes_back_equal() {
    let shell = Shell::new();
    let csv = "zip,note,x,ok\n00501,\"a, \"\"b\"\"\nc\",-1.5,true\n10001,=1+1,,false\n";
    shell.write("a.csv", csv);
    shell.ok("import ~/a.csv --collection a").await;
    shell.ok("export ~/b.csv --collection a").await;
    shell.ok("import ~/b.csv --collection b").await;
    assert_eq!(shell.ok("doc find a --json").await, shell.ok("doc find b --json").await);
    shell.ok("export ~/c.csv --collection b --no-ids --exact").await;
    assert_eq!(shell.read("c.csv"), csv);
    shell.ok("export ~/c.csv --collection b --no-ids --spreadsheet").await;
    assert_eq!(shell.read("c.csv"), format!("\u{feff}{}", csv.replace('=', "'=")));
}

#[tokio::test]
async fn doubtful_tables_get_a_message_that_names_the_cause() {
    let shell = Shell::new();
    shell.write("a.csv", "zip\n10001\n");
    shell.ok("import ~/a.csv --collection c").await;
    for (table, expected) in [
        ("zip\n00501\n", "integer in the collection"),
        ("code\n2310009E13\n1\n", "versions or codes"),
        ("k\tv\na\t1.250\n", "decimal point"),
        ("v\n0.33333333333333333333\n", "lose digits"),
        ("item,price\nnut,$5\n", "\"$5\" is not a number"),
        ("Name,name\na,b\n", "only in case"),
    ] {
        shell.write("a.csv", table);
        let (_, remarks) = shell.run("import ~/a.csv --collection c --dry-run").await.unwrap();
        assert!(remarks.contains(expected), "{remarks}");
    }
    shell.write("a.csv", "Report\ndate,n\n2020-01-01,1\n2020-01-02,1\n");
    shell.ok("ts create t").await;
    shell.fails("ts ingest t ~/a.csv --skip-lines 0", "lines above the header").await;
    shell.write("a.csv", "year,n,rare\n2020,1,NA\n2021,1,NA\n2022,1,5\n");
    shell.fails("ts ingest t ~/a.csv", "\"rare\" is mostly missing").await;
}

#[tokio::test]
async fn small_negative_floats_stay_numbers_in_a_spreadsheet() {
    let shell = Shell::new();
    shell.write("a.csv", "x,y\n-0.0000001,-1+A1\n");
    shell.ok("import ~/a.csv --collection c").await;
    shell.ok("export ~/b.csv --collection c --no-ids --spreadsheet").await;
    assert_eq!(shell.read("b.csv"), "\u{feff}x,y\n-1e-7,'-1+A1\n");
}
