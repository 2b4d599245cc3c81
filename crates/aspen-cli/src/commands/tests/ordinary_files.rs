//! Files as they are published: each loads as its author meant, or the message names its flag.

use serde_json::{Value as Json, json};

use super::Shell;

/// Returns the stored documents and the warnings.
async fn imported(content: &[u8], flags: &str) -> Result<(Json, String), String> {
    let shell = Shell::new();
    shell.write("a", content);
    let import = shell.run(&format!("import ~/a --collection c {flags}")).await;
    let (_, warnings) = import.map_err(|error| error.to_string())?;
    Ok((shell.column("doc find c", "document").await, warnings))
}

#[tokio::test]
async fn lines_above_the_header_are_skipped_with_a_warning() {
    for above in ["Survey\n", "# Survey\n#\n", "# Survey, 2020\n", "# see,\"a\n", "Survey,\n,\n"] {
        for table in ["day,n\nMon,4\nTue,5\n", "day;n\r\nMon;4\r\nTue;5\r\n"] {
            let content = format!("{above}{table}");
            let (documents, warnings) = imported(content.as_bytes(), "").await.expect(&content);
            assert_eq!(
                documents,
                json!([{"day": "Mon", "n": 4}, {"day": "Tue", "n": 5}]),
                "{content}"
            );
            assert!(warnings.contains("--skip-lines"), "{warnings}");
        }
    }
}

#[tokio::test]
async fn unambiguous_files_need_no_flag() {
    for (content, expected) in [
        ("a,b,b\n1,x,y\n", json!([{"a": 1, "b": "x", "b_2": "y"}])),
        ("a,b,,\n1,2,x,\n", json!([{"a": 1, "b": 2, "column3": "x"}])),
        ("a,b,\n1,2, \n", json!([{"a": 1, "b": 2}])),
        ("a|b\n1|x, y\n", json!([{"a": 1, "b": "x, y"}])),
        ("v\n3.9\n3.10\n", json!([{"v": "3.9"}, {"v": "3.10"}])),
        ("\u{feff}{\"a\":1}\n\u{feff}{\"a\":2}\n", json!([{"a": 1}, {"a": 2}])),
        ("eurusd\n1.10\n1.11\n", json!([{"eurusd": 1.1}, {"eurusd": 1.11}])),
        ("Python\n3.10\n3.11\n", json!([{"Python": "3.10"}, {"Python": "3.11"}])),
        ("word,pos\nword,noun\n", json!([{"word": "word", "pos": "noun"}])),
        ("os_version\n22.10\n", json!([{"os_version": "22.10"}])),
        ("price\n3.9\n3.50\n", json!([{"price": 3.9}, {"price": 3.5}])),
        ("id,n\n1,$5\n2,$6\nTotal,$11\n", json!([{"id": 1, "n": "$5"}, {"id": 2, "n": "$6"}])),
        ("a,n\nTotal,1\nTotal,1\n", json!([{"a": "Total", "n": 1}, {"a": "Total", "n": 1}])),
        ("land,2019,2021\nNL,17,18\n", json!([{"land": "NL", "2019": 17, "2021": 18}])),
        ("Weight (kg)\n3.10\n2.7\n", json!([{"Weight (kg)": 3.1}, {"Weight (kg)": 2.7}])),
        ("height\n1.1\n1.20\n", json!([{"height": 1.1}, {"height": 1.2}])),
        ("crate\n3.9\n3.10\n", json!([{"crate": "3.9"}, {"crate": "3.10"}])),
        ("conversion_rate\n12.50\n", json!([{"conversion_rate": 12.5}])),
        ("price_per_sku\n12.50\n", json!([{"price_per_sku": 12.5}])),
        ("Date,2026-03-01\n\nname,city\nAda,Rome\n", json!([{"name": "Ada", "city": "Rome"}])),
        ("code_coverage\n12.50\n", json!([{"code_coverage": 12.5}])),
        ("OSVersion\n12.50\n", json!([{"OSVersion": "12.50"}])),
        ("version no\n12.50\n", json!([{"version no": "12.50"}])),
        ("pH\n3.9\n3.10\n", json!([{"pH": 3.9}, {"pH": 3.1}])),
        ("Date,2026-03-01\n\nregion,units\nN,10\n", json!([{"region": "N", "units": 10}])),
        ("Sales, March\n\nregion,units\nN,10\n", json!([{"region": "N", "units": 10}])),
        ("a,n\nx,1\nGrand Total,1\n", json!([{"a": "x", "n": 1}])),
        ("unitPrice\n3.9\n3.10\n", json!([{"unitPrice": 3.9}, {"unitPrice": 3.1}])),
        ("cost\n9.5\n3.10\n", json!([{"cost": 9.5}, {"cost": 3.1}])),
        ("a,n\nx,2\nTotal sales,2\nnote,\n", json!([{"a": "x", "n": 2}, {"a": "note", "n": null}])),
        ("name,0.5\napi,12.5\n", json!([{"name": "api", "0.5": 12.5}])),
        ("price\n3.9\n3.10\n", json!([{"price": 3.9}, {"price": 3.1}])),
        ("a,n\nx,1\n,1\n", json!([{"a": "x", "n": 1}, {"a": null, "n": 1}])),
        (",x\n0,5\n", json!([{"column1": 0, "x": 5}])),
        ("#,name\n1,a;b\n", json!([{"#": 1, "name": "a;b"}])),
        ("#rgb,n\n#f00,1\nred,2\n", json!([{"#rgb": "#f00", "n": 1}, {"#rgb": "red", "n": 2}])),
        ("##v4\n#chr\tpos\nX\t7\n", json!([{"#chr": "X", "pos": 7}])),
        ("name\n\"Doe, J\"\n", json!([{"name": "Doe, J"}])),
        ("n\tt\n1\t\"Green\" day\n", json!([{"n": 1, "t": "\"Green\" day"}])),
        ("{}\n{\n \"a\": [\n  {\"b\": \"\\\"}\"}\n ]\n}\n", json!([{}, {"a": [{"b": "\"}"}]}])),
    ] {
        assert_eq!(imported(content.as_bytes(), "").await.expect(content).0, expected);
    }
}

#[tokio::test]
async fn a_refusal_names_the_flag_that_loads_the_file() {
    for (content, flag, expected) in [
        (&b"a;\xa3\n1;\x80\n"[..], "--encoding windows-1252", json!([{"a": 1, "£": "€"}])),
        // Together, the two cells are valid UTF-8.
        (b"a,b\n\xc9,\xa3\n", "--encoding windows-1252", json!([{"a": "É", "b": "£"}])),
        (b"Title\na,b\nx,y\n", "--skip-lines 1", json!([{"a": "x", "b": "y"}])),
        (b"Stock, May\na,b,c\n1,2,3\n", "--skip-lines 1", json!([{"a": 1, "b": 2, "c": 3}])),
        (b"name\nDoe, J\n", "--separator none", json!([{"name": "Doe, J"}])),
        (b"a,b\nx,1,2\n", "--row-names", json!([{"column1": "x", "a": 1, "b": 2}])),
        (b"a,b\n1,2,x\n", "--extra-columns", json!([{"a": 1, "b": 2, "column3": "x"}])),
        (
            b"x,3\ny,4\n",
            "--no-header",
            json!([{"column1": "x", "column2": 3}, {"column1": "y", "column2": 4}]),
        ),
        (b"a,n\nx,1\nTotal,7\n", "--total-row skip", json!([{"a": "x", "n": 1}])),
        (
            b"a,n\nx,1\ny,2\n,3\n",
            "--total-row skip",
            json!([{"a": "x", "n": 1}, {"a": "y", "n": 2}]),
        ),
        (
            b"a,n\nx,1\nPaste Total,1\n",
            "--total-row keep",
            json!([{"a": "x", "n": 1}, {"a": "Paste Total", "n": 1}]),
        ),
        (
            b"a,n\nx,1\nTotal Recall,1\n",
            "--total-row keep",
            json!([{"a": "x", "n": 1}, {"a": "Total Recall", "n": 1}]),
        ),
        (b"Account,123\nPeriod,May\n\na,n\nx,1\n", "--skip-lines 3", json!([{"a": "x", "n": 1}])),
        (b"Sales, May\na,n\nx,1\n", "--skip-lines 1", json!([{"a": "x", "n": 1}])),
        (b"lib\n3.10\n2.7\n", "--type lib=text", json!([{"lib": "3.10"}, {"lib": "2.7"}])),
        (
            b"Ann,Rome\nBob,Rome\nCy,Rome\n",
            "--no-header",
            serde_json::Value::from_iter(
                ["Ann", "Bob", "Cy"].map(|it| json!({"column1": it, "column2": "Rome"})),
            ),
        ),
        (b"due_date\n36892\n", "--type due_date=float", json!([{"due_date": 36892.0}])),
        (b"_id,n\na,1\na,2\n", "--keep-last", json!([{"n": 2}])),
        (b"a,b\n1,2\n# end\n", "--comment '#'", json!([{"a": 1, "b": 2}])),
        (b"a,n\nx,1\nSubtotal,1\nTotal,1\n", "--total-row skip", json!([{"a": "x", "n": 1}])),
        (b"0,0\n", "--no-header", json!([{"column1": 0, "column2": 0}])),
        (b"a,b\n1,\"x\n", "--no-quotes", json!([{"a": 1, "b": "\"x"}])),
        (
            b"c,n\nNA,1\nNL,NA\n",
            "--null n=NA",
            json!([{"c": "NA", "n": 1}, {"c": "NL", "n": null}]),
        ),
    ] {
        let refusal = imported(content, "").await.expect_err(flag);
        assert!(refusal.contains(flag), "{refusal}");
        assert_eq!(imported(content, &flag.replace('\'', "")).await.unwrap().0, expected);
    }
}

#[tokio::test]
async fn a_second_header_is_refused_in_any_order() {
    let refusal = imported(b"name,qty\nAnn,1\nQty,Name\n2,Bob\n", "").await.unwrap_err();
    assert!(refusal.contains("another header begins"), "{refusal}");
}

#[tokio::test]
async fn a_warning_names_the_flag_that_changes_the_result() {
    for (content, flag, expected) in [
        (
            "a\tb\n1\t\"x\n2\t7\"\n",
            "--no-quotes",
            json!([{"a": 1, "b": "\"x"}, {"a": 2, "b": "7\""}]),
        ),
        ("a,b\n1,\"x\n2,7\"\n", "--no-quotes", json!([{"a": 1, "b": "\"x"}, {"a": 2, "b": "7\""}])),
        ("a, b\n1,x\n2, y\n", "--trim", json!([{"a": 1, "b": "x"}, {"a": 2, "b": "y"}])),
        ("oak\nelm\n", "--no-header", json!([{"column1": "oak"}, {"column1": "elm"}])),
        ("m\n01\n11\n", "--type m=integer", json!([{"m": 1}, {"m": 11}])),
        ("{\"_id\":\"k\"}\n{\"_id\":\"k\"}\n", "--id-field _id", json!([{"_id": "k"}])),
    ] {
        let (_, warnings) = imported(content.as_bytes(), "").await.unwrap();
        assert!(warnings.contains(flag), "{flag}: {warnings}");
        let (documents, warnings) =
            imported(content.as_bytes(), &flag.replace('\'', "")).await.unwrap();
        assert_eq!(documents, expected);
        assert!(!warnings.contains(flag), "{warnings}");
    }
}

#[tokio::test]
async fn only_losses_cause_warnings() {
    for (content, flags, expected) in [
        ("c,n\nNA,1\nNL,NA\n", "--null NA", "text column \"c\""),
        ("c,n\nx,1\n", "--null m=NA", "names no column"),
        ("v\n1\n\n2\n", "", "line 3 is an empty row"),
    ] {
        let (_, warnings) = imported(content.as_bytes(), flags).await.unwrap();
        assert!(warnings.contains(expected), "{warnings}");
    }
    let plain = b"item,price\n\"two\nlines\",1.50\n\nnut,1.50\n,\n";
    assert_eq!(imported(plain, "").await.unwrap().1, "");
}

#[tokio::test]
async fn a_broken_object_costs_no_other_and_leaves_no_part() {
    let content = b"{\"a\":\n{\"a\":1}\n{\n \"a\": [\n  {\"b\":0}\n{\n \"a\": 2\n}\n";
    assert_eq!(imported(content, "--skip-bad 2").await.unwrap().0, json!([{"a": 1}, {"a": 2}]));
}

#[tokio::test]
async fn an_unnamed_column_is_found_beyond_the_sample() {
    let rows = format!("1,{},\n", "x".repeat(20_000)).repeat(30);
    let (documents, _) = imported(format!("a,b,\n{rows}2,y,late\n").as_bytes(), "").await.unwrap();
    assert_eq!(documents[30], json!({"a": 2, "b": "y", "column3": "late"}));
}

#[tokio::test]
async fn keys_resume_below_a_title_in_a_legacy_encoding() {
    let shell = Shell::new();
    let import = "import ~/a.csv --header --encoding shift_jis --resume ~/state";
    let first = &b"Stock\nitem,n\n\x95\x5c,1\n"[..];
    for content in [first, &[first, b"b,2\n"].concat()] {
        shell.write("a.csv", content);
        assert!(shell.ok(import).await.starts_with("imported 1 records"));
    }
    assert_eq!(shell.column("kv scan", "key").await, json!(["b", "表"]));
    shell.fails(&format!("{import} --no-quotes"), "flags for reading").await;
    shell.write("a.csv", b"a,1\n\x95,2\n");
    shell.fails("import ~/a.csv --encoding shift_jis", "invalid Shift_JIS on line 2").await;
}

#[tokio::test]
async fn points_are_read_with_the_same_flags() {
    for (content, flags, series) in [
        (&b"# Harbour\ndate,t\n2020-01-01,4\n"[..], "", "t,"),
        (b"2020-01-01,4\n", "--columns date,t", "t,"),
        (b"2020-01-01,4\n", "--columns time,value --metric t", "t,"),
        (b"date,t,t\n2020-01-01,4,5\n", "", "t, t_2,"),
        (b"t,u\n2020-01-01,4,5\n", "--row-names", "t, u,"),
        (b"date,t,c\n2020-01-01,4,K\xf6ln\n", "--encoding latin1", "t,c=Köln"),
        (b"date,t,c\n2020-01-01,4,NA\n2020-01-02,NA,NL\n", "--null NA", "t,c=NA"),
        (b"{\n \"time\": \"2020-01-01\",\n \"value\": 4\n}\n", "--metric t", "t,"),
    ] {
        let shell = Shell::new();
        shell.write("a", content);
        shell.ok("ts create m").await;
        shell.ok(&format!("ts ingest m ~/a {flags}")).await;
        let listed = shell.ok("ts series m --format csv").await.replace('\n', " ");
        assert_eq!(listed, format!("metric,tags {series} "));
        assert_eq!(shell.column("ts query m t --from 2019 --points", "value").await, json!([4]));
    }
}

#[tokio::test]
async fn points_that_would_be_lost_or_misdated_are_refused() {
    let shell = Shell::new();
    shell.ok("ts create m").await;
    for (rows, cause) in [("2024-03-05,10\n2024-03-05,10\n", "--keep-last"), ("45356,1\n", "1970")]
    {
        shell.write("a", format!("date,n\n{rows}"));
        shell.fails("ts ingest m ~/a", cause).await;
    }
    shell.write("a", "2024-03-01,5\n2024-03-02,7\n");
    shell.fails("ts ingest m ~/a", "--no-header").await;
    shell.write("a", "date,n\n202403,1\n202404,2\n");
    shell.ok("ts ingest m ~/a").await;
    assert_eq!(shell.column("ts query m n --from 2024-04 --points", "value").await, json!([2]));
}

#[tokio::test]
async fn a_query_without_a_start_covers_what_is_retained_or_fails() {
    let shell = Shell::new();
    let now = aspen_core::runtime::unix_time_ms() / 1_000;
    shell.write("a", format!("time,n\n{},1\n{now},2\n", now - 3 * 86_400));
    for (name, flags) in [("hours", ""), ("points", "--no-rollups")] {
        shell.ok(&format!("ts create {name} --retain 1d {flags}")).await;
        shell.ok(&format!("ts ingest {name} ~/a")).await;
    }
    let sum = "n --aggregate sum --format csv";
    assert!(shell.ok(&format!("ts query hours {sum}")).await.ends_with(",3\n"));
    shell.fails(&format!("ts query hours {sum} --window 5m"), "retention has removed").await;
    assert!(shell.ok(&format!("ts query points {sum} --window 1y")).await.ends_with(",2\n"));
}

#[tokio::test]
async fn a_total_below_a_series_is_no_point() {
    let shell = Shell::new();
    for (name, content, stored) in [
        ("m", "date,sales\n2026-01-01,10\n2026-01-02,20\nTotal,30\n", "stored 2 points\n"),
        ("n", "metric,time,value\ntotal,2026-01-01,1\nsum,2026-01-01,2\n", "stored 2 points\n"),
    ] {
        shell.write("a", content.as_bytes());
        shell.ok(&format!("ts create {name}")).await;
        let (output, _) = shell.run(&format!("ts ingest {name} ~/a")).await.unwrap();
        assert_eq!(output, stored);
    }
}
