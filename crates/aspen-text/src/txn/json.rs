//! The JSON format of transactions.

use aspen_core::number;
use aspen_core::{
    Compare, CompareTarget, Key, Operation, Revision, SCAN_RESULTS_DEFAULT, Transaction, Value,
};
use serde_json::Value as Json;

use super::atomic::{ATOMIC, Atomic};
use super::operator;
use crate::fields::{InputError, Object, error, integer};
use crate::removal::check_removal;

/// Parses a description.
pub(super) fn parse(text: &[u8]) -> Result<Transaction, InputError> {
    let json: Json =
        serde_json::from_slice(text).map_err(|e| error("", format!("bad JSON: {e}")))?;
    transaction(&json)
}

/// Reads an object with the lists `compare`, `then` and `else`.
pub fn transaction(json: &Json) -> Result<Transaction, InputError> {
    let file = Object::new("", json, &["compare", "then", "else"])?;
    Ok(Transaction {
        compares: file.list("compare", compare)?,
        read_conflicts: Vec::new(),
        success: file.list("then", operation)?,
        failure: file.list("else", operation)?,
    })
}

const COMPARE_FIELDS: &[&str] = &["key", "key_base64", "target", "op", "value", "value_base64"];

fn compare(path: &str, json: &Json) -> Result<Compare, InputError> {
    let object = Object::new(path, json, COMPARE_FIELDS)?;
    let target = match object.text("target")?.unwrap_or("value") {
        "value" => CompareTarget::Value(object.value()?),
        "version" => CompareTarget::Version(object.number("value")?),
        "create_revision" => CompareTarget::CreateRevision(Revision::new(object.number("value")?)),
        "mod_revision" => CompareTarget::ModRevision(Revision::new(object.number("value")?)),
        "lease" => CompareTarget::Lease(match object.fields.get("value") {
            Some(Json::Null) => None,
            _ => Some(object.lease("value")?),
        }),
        other => {
            let problem = format!(
                "unknown target {other:?}; expected value, version, create_revision, mod_revision \
                 or lease"
            );
            return Err(error(object.path_of("target"), problem));
        }
    };
    let operator = operator::parse(object.text("op")?.unwrap_or("="))
        .map_err(|problem| error(object.path_of("op"), problem))?;
    Ok(Compare { key: object.key()?, target, operator })
}

const OPERATIONS: [&str; 5] = ["put", "delete", "delete_range", "get", "scan"];

/// Reads one operation. Errors name it by `path`.
pub fn operation(path: &str, json: &Json) -> Result<Operation, InputError> {
    let known = [&OPERATIONS[..], &ATOMIC.map(|atomic| atomic.name)].concat();
    let outer = Object::new(path, json, &known)?;
    let mut fields = outer.fields.iter();
    let (Some((name, body)), None) = (fields.next(), fields.next()) else {
        return Err(error(path, format!("expected exactly one of {}", known.join(", "))));
    };
    let path = outer.path_of(name);
    let atomic_operation = Atomic::named(name);
    let body = |known: &[&str]| Object::new(&path, body, known);
    Ok(match name.as_str() {
        "put" => put(&body(&[
            "key",
            "key_base64",
            "value",
            "value_base64",
            "lease",
            "ttl_ms",
            "expires_at",
        ])?)?,
        "delete" => Operation::Delete { key: body(&["key", "key_base64"])?.key()? },
        "get" => Operation::Get { key: body(&["key", "key_base64"])?.key()? },
        "delete_range" => {
            let range = body(RANGE_FIELDS)?.range()?;
            check_removal(&range).map_err(|problem| error(&path, problem))?;
            Operation::DeleteRange { range }
        }
        "scan" => scan(&body(SCAN_FIELDS)?)?,
        _ => {
            let atomic_operation = atomic_operation.ok_or_else(|| error(&path, "unknown"))?;
            let number: &[&str] = if atomic_operation.takes_number { &["number"] } else { &[] };
            atomic(atomic_operation, &body(&[ATOMIC_FIELDS, number].concat())?)?
        }
    })
}

fn put(put: &Object<'_>) -> Result<Operation, InputError> {
    put_with_lifetime(put.key()?, put.value()?, put)
}

/// Returns a put with the lease or expiry that an object specifies.
pub fn put_with_lifetime(
    key: Key,
    value: Value,
    put: &Object<'_>,
) -> Result<Operation, InputError> {
    if let Some(time) = put.text("expires_at")? {
        let place = put.path_of("expires_at");
        if put.fields.contains_key("lease") || put.fields.contains_key("ttl_ms") {
            return Err(error(place, "not allowed together with lease or ttl_ms"));
        }
        return crate::expiry::put_until(key, value, time).map_err(|problem| error(place, problem));
    }
    Ok(match (put.fields.contains_key("lease"), put.fields.contains_key("ttl_ms")) {
        (true, true) => return Err(error(&put.path, "expected a lease or a ttl_ms, not both")),
        (true, false) => Operation::Put { key, value, lease: Some(put.lease("lease")?) },
        (false, true) => Operation::PutTtl { key, value, ttl_ms: put.number("ttl_ms")? },
        (false, false) => Operation::put(key, value),
    })
}

fn scan(scan: &Object<'_>) -> Result<Operation, InputError> {
    let limit = match scan.fields.contains_key("limit") {
        true => u32::try_from(scan.number("limit")?)
            .map_err(|_| error(scan.path_of("limit"), "too large"))?,
        false => SCAN_RESULTS_DEFAULT,
    };
    Ok(Operation::Scan { range: scan.range()?, limit })
}

fn atomic(atomic: &Atomic, body: &Object<'_>) -> Result<Operation, InputError> {
    let operand = match body.fields.get("number") {
        None => {
            let value = body.value()?;
            if atomic.takes_number && number::decimal(value.as_bytes()).is_some() {
                let problem = "a number in digits belongs in \"number\"; here its text would be \
                               used as bytes";
                return Err(error(body.path_of("value"), problem));
            }
            value
        }
        Some(number) => {
            let path = body.path_of("number");
            let whole = integer(number).ok_or_else(|| error(&path, "expected a whole number"))?;
            if body.bytes("value")?.is_some() {
                return Err(error(&path, "not allowed together with \"value\""));
            }
            atomic.number(whole).map_err(|problem| error(&path, problem))?
        }
    };
    Ok(Operation::Atomic { key: body.key()?, operation: atomic.with(operand) })
}

const ATOMIC_FIELDS: &[&str] = &["key", "key_base64", "value", "value_base64"];
const RANGE_FIELDS: &[&str] =
    &["prefix", "prefix_base64", "from", "from_base64", "to", "to_base64"];
const SCAN_FIELDS: &[&str] =
    &["prefix", "prefix_base64", "from", "from_base64", "to", "to_base64", "limit"];

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use aspen_core::{KeyRange, LeaseId};

    use super::*;

    #[test]
    fn every_operation_and_target_parses() {
        let text = br#"{
            "compare": [
                {"key": "a", "target": "version", "op": ">", "value": 1},
                {"key_base64": "/w==", "target": "lease", "value": null},
                {"key": "a", "target": "mod_revision", "op": "!=", "value": 3}
            ],
            "then": [
                {"delete": {"key": "a"}}, {"delete_range": {"prefix": "p"}},
                {"scan": {"from": "a", "to": "b", "limit": 5}}, {"get": {"key": "b"}},
                {"put": {"key": "a", "value_base64": "/w=="}},
                {"put": {"key": "a", "value": "v", "lease": 7}},
                {"put": {"key": "a", "value": "v", "ttl_ms": 2000}},
                {"put": {"key": "a", "value": "v", "lease": "9007199254740993"}}
            ]
        }"#;
        let transaction = parse(text).unwrap();
        assert_eq!(transaction.compares.len(), 3);
        let scan = Operation::Scan { range: KeyRange::half_open("a", "b"), limit: 5 };
        assert_eq!(transaction.success[2], scan);
        let leased = &transaction.success[5];
        assert!(matches!(leased, Operation::Put { lease: Some(lease), .. } if lease.get() == 7));
        let short = &transaction.success[6];
        assert!(matches!(short, Operation::PutTtl { ttl_ms: 2_000, .. }));
        let lease = Some(LeaseId::new(9_007_199_254_740_993));
        assert!(
            matches!(&transaction.success[7], Operation::Put { lease: it, .. } if *it == lease)
        );
    }

    #[test]
    fn errors_name_the_field() {
        for (text, expected) in [
            ("[]", "the file: expected an object"),
            ("{", "the file: bad JSON"),
            (r#"{"if": []}"#, "if: unknown field"),
            (r#"{"then": {}}"#, "then: expected a list"),
            (r#"{"then": [{"put": {"key": "a"}}]}"#, "then[0].put.value: missing"),
            (r#"{"then": [{"put": {"key": "", "value": ""}}]}"#, "then[0].put.key: key is empty"),
            (r#"{"then": [{}]}"#, "then[0]: expected exactly one of"),
            (r#"{"else": [{"scan": {"to": "a"}}]}"#, "else[0].scan: expected either prefix"),
            (r#"{"compare": [{"key": "a", "op": "~", "value": "v"}]}"#, "compare[0].op: unknown"),
            (
                r#"{"compare": [{"key": "a", "target": "version", "value": "v"}]}"#,
                "compare[0].value: expected a non-negative number",
            ),
            (r#"{"then": [{"add": {"key": "a", "number": 1.5}}]}"#, "then[0].add.number: expected"),
            (
                r#"{"then": [{"max": {"key": "a", "number": 9223372036854775808}}]}"#,
                "then[0].max.number: 9223372036854775808 is out",
            ),
            (r#"{"then": [{"append": {"key": "a", "number": 1}}]}"#, "then[0].append.number: unk"),
            (r#"{"compare": [{"key": "a", "value": 1}]}"#, "compare[0].value: expected a string"),
            (r#"{"then": [{"delete_range": {"prefix": ""}}]}"#, "then[0].delete_range: an empty"),
            (r#"{"else": [{"delete_range": {"from": ""}}]}"#, "else[0].delete_range: an empty"),
            (
                r#"{"then": [{"add": {"key": "a", "value": "1"}}]}"#,
                "then[0].add.value: a number in",
            ),
            (
                r#"{"then": [{"put": {"key": "a", "value": "v", "lease": "x"}}]}"#,
                "then[0].put.lease: expected",
            ),
        ] {
            let found = parse(text.as_bytes()).unwrap_err().to_string();
            assert!(found.starts_with(expected), "{text}: {found}");
        }
    }
}
