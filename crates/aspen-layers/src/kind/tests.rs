use proptest::prelude::*;
use serde_json::json;

use super::*;

#[test]
fn each_spelling_of_a_value_has_one_form_and_forms_sort_by_value() {
    let timestamps = json!([
        ["-000002-01-01T00:00:00Z"],
        ["-000001-01-01T00:00:00Z"],
        ["2030-01-01T10:00:00Z", "2030-01-01 11:00:00.0 +01:00:00",
         [2030, 1, 8, 30, 0, 0, -1, -30, 0]],
        ["2030-01-01T10:00:00.5Z",
         {"secs_since_epoch": 1_893_492_000, "nanos_since_epoch": 500_000_000}],
        ["2030-01-01T11:00:00.55+01:00[Europe/Paris]"],
        ["9999-12-31T23:59:59.999999Z"],
    ]);
    let durations = json!([
        [-1.5, "-PT1.5S", [-2, 500_000_000], [-1, -500_000_000]],
        [90, "PT1M30S", "90.000000000", {"secs": 90, "nanos": 0}],
        ["P2D", 172_800],
    ]);
    for (kind, groups) in [
        (FieldKind::Timestamp, timestamps),
        (FieldKind::Duration, durations),
        (FieldKind::Date, json!([["2030-01-31"], ["2030-02-01", [2030, 32]]])),
        (FieldKind::Time, json!([["09:00", [9, 0, 0, 0]], ["09:00:00.5"], ["10:00:00"]])),
        (FieldKind::Decimal, json!([["-0.0", 0], ["9.50", 9.5], ["10.00", "1e1", 10]])),
        (FieldKind::Float32, json!([[7.4, 7.400_000_095_367_432], [7.5]])),
    ] {
        let forms = groups.as_array().unwrap().iter().map(|group| {
            let form = kind.form(&group[0]).unwrap();
            for value in group.as_array().unwrap() {
                assert_eq!(kind.form(value).as_ref(), Some(&form), "{value}");
            }
            assert_eq!(kind.form_of_text(&kind.text(&form).unwrap()).as_ref(), Some(&form));
            form
        });
        assert!(forms.is_sorted_by(|one, next| one < next), "{kind}");
    }
}

#[test]
fn other_values_have_no_form() {
    for (kind, value) in [
        (FieldKind::Timestamp, json!("soon")),
        (FieldKind::Timestamp, json!(20_300_101)),
        (FieldKind::Date, json!("2030-01-01T10:00:00")),
        (FieldKind::Decimal, json!("NaN")),
        (FieldKind::Decimal, json!("1e999")),
        (FieldKind::Duration, json!("P1M")),
        (FieldKind::Uuid, json!("+0000000000000000000000000000001")),
    ] {
        assert_eq!(kind.form(&value), None, "{value}");
    }
}

proptest! {
    #[test]
    fn decimals_that_round_to_one_float_sort_by_value(
        base in -1_000_000_i128..1_000_000,
        offsets in [-50_i128..50, -50_i128..50],
        scale in 0..40,
    ) {
        let [one, other] = offsets.map(|offset| base * 10_i128.pow(22) + offset);
        let form = |digits| decimal::form(&format!("{digits}e-{scale}")).unwrap();
        prop_assert_eq!(form(one).cmp(&form(other)), one.cmp(&other));
        let text = FieldKind::Decimal.text(&form(one)).unwrap();
        prop_assert_eq!(decimal::form(&text), Some(form(one)));
    }
}
