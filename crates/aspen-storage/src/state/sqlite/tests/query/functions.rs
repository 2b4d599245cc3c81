//! Tests of the math and percentile functions.

use aspen_core::SqlError;

use super::{ask, every_store, lines, memory};
use crate::state::sqlite::tests::support::put;

#[tokio::test]
async fn math_functions_follow_sqlite() {
    let store = memory(Vec::new());
    for (expressions, expected) in [
        (
            "sqrt(4), sqrt(' 2.25 '), sqrt(-1), sqrt('4x'), sqrt(x'34'), sqrt(NULL)",
            "2.0|1.5|-|-|-|-",
        ),
        ("floor(1.5), floor(-1.5), floor(7), floor('7'), ceil('1.2'), trunc(-1.7)", {
            "1.0|-2.0|7|7|2.0|-1.0"
        }),
        ("log(1000), log(2, 8), log2(8), ln(1), ln(0), log(1, 5), log(2, -1)", {
            "3.0|3.0|3.0|0.0|-|-|-"
        }),
        ("mod(-7, 4), mod(7.5, 2), mod(1, 0), pow(2, 10), power('2', -1)", "-3.0|1.5|-|1024.0|0.5"),
        ("degrees(pi()), radians(180) = pi(), acos(2), exp(1000), exp('inf')", "180.0|1|-|inf|-"),
        ("round(sin(1), 3), round(cos(1), 3), round(tan(1), 3), round(atan2(1, 2), 3)", {
            "0.841|0.54|1.557|0.464"
        }),
        ("round(asinh(-1e308)), round(acosh(1e308))", "-710.0|710.0"),
        ("median(column1) FROM (VALUES (1e308), (-1e308))", "0.0"),
        ("round(asin(sin(1)) + acos(cos(1)) + atan(tan(1)), 9)", "3.0"),
        ("round(asinh(sinh(1)) + acosh(cosh(1)) + atanh(tanh(1)), 9)", "3.0"),
    ] {
        assert_eq!(lines(&store, &format!("SELECT {expressions}")).await, [expected]);
    }
}

#[tokio::test]
async fn percentiles_work_as_aggregates_and_over_windows() {
    let dir = tempfile::tempdir().unwrap();
    let puts = [put(1, "40"), put(2, "10"), put(3, "20"), put(4, "30.0")];
    for store in every_store(dir.path(), puts.into()).await {
        let all = "SELECT median(value), percentile(value, 25), percentile_cont(value, 1), \
                   percentile_disc(value, 0.5), median(lease) FROM kv";
        assert_eq!(lines(&store, all).await, ["25.0|17.5|40.0|20.0|-"]);
        let window = "SELECT median(value) OVER (ORDER BY key ROWS 2 PRECEDING) FROM kv";
        assert_eq!(lines(&store, window).await, ["40.0", "25.0", "20.0", "20.0"]);
        assert_eq!(lines(&store, "SELECT median(value) FROM kv WHERE 0").await, ["-"]);
        for (call, expected) in [
            ("median(key)", "median(): a value is not a finite number"),
            ("percentile(value, 101)", "must be from 0 to 100"),
            ("percentile(1, value)", "must be the same for every row"),
        ] {
            let error = ask(&store, &format!("SELECT {call} FROM kv")).await.unwrap_err();
            assert!(
                matches!(&error, SqlError::InvalidSql(text) if text.contains(expected)),
                "{error}"
            );
        }
    }
}
