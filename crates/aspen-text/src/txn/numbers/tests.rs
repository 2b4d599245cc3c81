#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::KeyValue;
use proptest::prelude::*;

use super::*;
use crate::txn::parse;

/// What a script leaves of the key `n`, which held a value; `Err` when it is refused.
fn changed(before: Option<&[u8]>, script: &str) -> Result<Option<Vec<u8>>, String> {
    let transaction = parse(format!("\n{script}").as_bytes()).unwrap();
    let value = before.map(|bytes| Value::new(bytes.to_vec()).unwrap());
    let values = Values::from([(Key::try_from("n").unwrap(), value)]);
    let mut after = values.clone();
    fit(&transaction.success, values)?.iter().for_each(|step| follow(step, &mut after));
    Ok(after.into_values().next().unwrap().map(|value| value.as_bytes().to_vec()))
}

fn text(text: &str) -> Result<Option<Vec<u8>>, String> {
    Ok(Some(text.as_bytes().to_vec()))
}

fn binary(number: i64) -> Result<Option<Vec<u8>>, String> {
    Ok(Some(number.to_le_bytes().to_vec()))
}

#[test]
fn a_number_keeps_the_form_that_it_has() {
    assert_eq!(changed(Some(b"100"), "add n 1"), text("101"));
    assert_eq!(changed(Some(b"100"), "add n -1"), text("99"));
    assert_eq!(changed(Some(b"2500000000"), "add n 1"), text("2500000001"));
    assert_eq!(changed(Some(b"9\n"), "add n 1"), text("10\n"));
    assert_eq!(changed(Some(b"-3"), "max n 5"), text("5"));
    assert_eq!(changed(Some(b"7"), "min n 5"), text("5"));
    assert_eq!(changed(Some(&7_i64.to_le_bytes()), "add n -8"), binary(-1));
    assert_eq!(changed(Some(&[7]), "add n 1"), binary(8));
    assert_eq!(changed(None, "add n 1"), text("1"));
}

#[test]
fn binary_numbers_are_signed_and_no_operand_is_dropped() {
    assert_eq!(changed(Some(&[0; 8]), "add n -5\nmax n 3"), binary(3));
    assert_eq!(changed(Some(&[0; 8]), "add n 3\nmin n -5"), binary(-5));
    assert_eq!(changed(None, "max n -5"), text("-5"));
    assert!(changed(Some(&i64::MAX.to_le_bytes()), "add n 1").unwrap_err().contains("overflow"));
    let full = vec![b'a'; VALUE_BYTES_MAX];
    assert!(changed(Some(&full), "append n b").unwrap_err().contains("VALUE_BYTES_MAX"));
    assert_eq!(changed(Some(b"a"), "append n b"), text("ab"));
}

#[test]
fn what_is_no_number_is_refused() {
    for value in ["five", "1.50", "007", "1 2", "a text of more than eight bytes"] {
        let problem = changed(Some(value.as_bytes()), "add n 1").unwrap_err();
        assert!(problem.contains("of n is not") && problem.contains(value), "{problem}");
    }
    assert!(changed(Some(&[0; 9]), "max n 1").is_err());
}

#[test]
fn a_step_finds_what_the_steps_before_it_leave() {
    assert_eq!(changed(None, "put n 40\nadd n 2"), text("42"));
    assert_eq!(changed(Some(b"x"), "del n\nadd n 2"), text("2"));
    assert_eq!(changed(Some(b"x"), "del --prefix n\nadd n 2\nadd n 2"), text("4"));
    assert_eq!(changed(Some(b"9"), "add n 1\nadd n 1"), text("11"));
    assert!(changed(None, "put n x\nadd n 2").is_err());
}

#[test]
fn only_the_branch_that_fails_is_left_out() {
    let script = b"value(n) = \"x\"\n\nadd n 1\n\nadd m 1";
    let transaction = parse(script).unwrap();
    let keys = number_keys(&transaction);
    assert_eq!(keys, ["m", "n"].map(|key| Key::try_from(key).unwrap()));
    let entry = KeyValue {
        key: keys[1].clone(),
        value: Value::try_from("x").unwrap(),
        version: 1,
        create_revision: Revision::new(3),
        mod_revision: Revision::new(3),
        lease: None,
    };
    let found = ReadReply { revision: Revision::new(3), values: vec![None, Some(entry)] };
    let fitted = Fitted::new(&transaction, &keys, &found);
    assert!(fitted.refusal(true).is_some() && fitted.transaction.success.is_empty());
    assert!(fitted.refusal(false).is_none() && fitted.transaction.failure.len() == 1);
    assert_eq!(fitted.transaction.read_conflicts.len(), 2);
}

proptest! {
    #[test]
    fn text_is_added_to_as_on_paper(number in any::<i64>(), by in any::<i64>()) {
        let changed = changed(Some(number.to_string().as_bytes()), &format!("add n {by}"));
        match number.checked_add(by) {
            Some(sum) => prop_assert_eq!(changed, text(&sum.to_string())),
            None => prop_assert!(changed.unwrap_err().contains("overflow")),
        }
    }
}
