use serde_json::{Map, json};

use super::Dialect::{Legacy, Standard};
use super::*;

fn check_as(dialect: Dialect, schema: &Value, document: &Value) -> Result<(), DocumentError> {
    Schema::compile(schema, dialect).unwrap().check(document, document.to_string().len())
}

fn violation(schema: &Value, document: &Value) -> SchemaViolation {
    match check_as(Standard, schema, document) {
        Err(DocumentError::Schema(violation)) => violation,
        other => panic!("{other:?}"),
    }
}

fn accepts(dialect: Dialect, schema: &Value, document: &Value) -> bool {
    match check_as(dialect, schema, document) {
        Ok(()) => true,
        Err(DocumentError::Schema(_)) => false,
        Err(other) => panic!("{other:?}"),
    }
}

fn refusal(dialect: Dialect, schema: &Value) -> String {
    Schema::compile(schema, dialect).unwrap_err().problem
}

/// A schema of `count` definitions, each made from a reference to the next.
fn chain(count: usize, link: impl Fn(Value) -> Value) -> Value {
    let reference = |number: usize| json!({"$ref": format!("#/$defs/{number}")});
    let mut all: Map<_, _> =
        (0..count).map(|at| (at.to_string(), link(reference(at + 1)))).collect();
    all.insert(count.to_string(), json!({"type": "object"}));
    json!({"$defs": all, "$ref": "#/$defs/0"})
}

#[test]
fn violations_name_their_places() {
    let schema = json!({
        "type": "object",
        "required": ["title"],
        "properties": {
            "labels": {"type": "array", "items": {"type": "string"}},
            "priority": {"type": "integer", "maximum": 5},
            "code": {"pattern": "^a"},
        },
    });
    assert!(accepts(Standard, &schema, &json!({"title": "x", "labels": ["a"], "priority": 5})));
    let found = violation(&schema, &json!({"labels": ["a", false], "priority": 6, "code": "b"}));
    let mut pointers: Vec<_> = found.problems.iter().map(|at| at.pointer.as_str()).collect();
    pointers.sort_unstable();
    assert_eq!(pointers, ["", "/code", "/labels/1", "/priority"]);
    assert!(found.to_string().contains(r#"/code: value does not match "^a""#), "{found}");
    let found = violation(&schema, &json!({"title": "x", "labels": vec![0; 20]}));
    assert_eq!((found.problems.len(), found.more), (SCHEMA_PROBLEMS_MAX, 12));
    assert!(found.to_string().ends_with("; and 12 more"), "{found}");
}

#[test]
fn a_message_does_not_repeat_the_document() {
    let schema = json!({"properties": {"a": {"type": "integer"}}});
    let found = violation(&schema, &json!({"a": "x".repeat(100_000)}));
    assert!(found.to_string().len() < 200, "{found}");
}

#[test]
fn stored_schemas_keep_their_meaning_and_new_ones_follow_the_specification() {
    let part = json!({"properties": {"size": {"type": "integer"}, "part": {"$ref": ""}}});
    let names = json!({"patternProperties": {r"\bcafé\b": false}});
    for (schema, document, stored, new) in [
        (json!({"pattern": r"\bcafé\b"}), json!("café"), true, false),
        (json!({"pattern": r"\bID\d+"}), json!("番号ID7"), false, true),
        (json!({"pattern": r"é\Bt"}), json!("été"), true, false),
        (names, json!({"café": 1}), false, true),
        (part, json!({"part": {"size": "big"}}), true, false),
        (json!({"const": {"$ref": ""}}), json!({"$ref": ""}), true, true),
        (json!({"pattern": r"^[^\0]*$"}), json!("plain"), true, true),
        (json!({"pattern": "^[^]{1,9}[b]$"}), json!("a\nb"), true, true),
    ] {
        assert_eq!(accepts(Legacy, &schema, &document), stored, "{schema}");
        let mut marked = schema.clone();
        Standard.mark(&mut marked);
        assert_eq!(accepts(Dialect::unmark(&mut marked), &marked, &document), new, "{schema}");
        assert_eq!(marked, schema);
    }
}

#[test]
fn a_bracket_that_begins_a_class_is_literal_if_stored_and_refused_if_new() {
    for (pattern, good, bad) in
        [("^[^]]+$", "ab", "a]"), ("^[^])]+$", "a", ")"), ("^[]a]$", "]", "b")]
    {
        let names = json!({"patternProperties": {pattern: true}, "additionalProperties": false});
        for (text, expected) in [(good, true), (bad, false)] {
            assert_eq!(accepts(Legacy, &json!({"pattern": pattern}), &json!(text)), expected);
            assert_eq!(accepts(Legacy, &names, &json!({text: 1})), expected, "{pattern}");
        }
        assert!(refusal(Standard, &json!({"pattern": pattern})).contains("ends that class"));
    }
}

#[test]
fn invalid_schemas_and_remote_references_are_refused() {
    for (schema, problem) in [
        (json!({"$ref": "https://example.com/schema.json"}), "example.com"),
        (json!({"$ref": "file:///schema.json"}), "schema.json"),
        (json!({"type": "no such type"}), "not valid"),
        (json!({"pattern": "(?<!a)b"}), "look-around"),
        (json!({"description": "x".repeat(SCHEMA_BYTES_MAX)}), "SCHEMA_BYTES_MAX"),
        (json!(7), "not of type"),
    ] {
        let found = refusal(Standard, &schema);
        assert!(found.contains(problem), "{problem}: {found}");
    }
}

#[test]
fn the_published_drafts_can_be_referenced() {
    for draft in [
        "http://json-schema.org/draft-07/schema#",
        "https://json-schema.org/draft/2019-09/schema",
        "https://json-schema.org/draft/2020-12/schema",
    ] {
        let schema = json!({"$schema": draft, "properties": {"schema": {"$ref": draft}}});
        for (name, expected) in [("string", true), ("text", false)] {
            let document = json!({"schema": {"properties": {"a": {"type": name}}}});
            assert_eq!(accepts(Standard, &schema, &document), expected, "{draft}");
        }
    }
}

#[test]
fn a_recursive_alternative_gives_both_verdicts_at_any_depth() {
    let branch = |tag: &str| json!({"properties": {"op": {"const": tag}, "of": {"$ref": "#"}}});
    let schema = json!({"oneOf": [branch("not"), branch("optional"), branch("field")]});
    for (innermost, expected) in [("field", true), ("feild", false)] {
        let nest = |inner, _| json!({"op": "not", "of": inner});
        let document = (1..DOCUMENT_DEPTH_MAX).fold(json!({"op": innermost}), nest);
        assert_eq!(accepts(Standard, &schema, &document), expected);
    }
}

#[test]
fn a_cycle_at_one_value_is_refused_unless_it_is_stored_and_ends() {
    let endless = json!({
        "if": {"additionalProperties": true, "not": {"$ref": "#", "unevaluatedProperties": false}},
        "then": true,
    });
    let dynamic =
        json!({"$dynamicAnchor": "a", "allOf": [{"$dynamicRef": "#a"}], "required": ["x"]});
    for (dialect, schema) in [(Standard, &endless), (Legacy, &endless), (Standard, &dynamic)] {
        assert!(refusal(dialect, schema).contains("leads back"), "{schema}");
    }
    assert!(accepts(Legacy, &dynamic, &json!({"x": 1})));
    assert!(!accepts(Legacy, &dynamic, &json!({})));
}

#[test]
fn schemas_that_expand_without_bound_are_refused() {
    let resources = (0..12).map(|number| {
        let others =
            (0..12).map(|other| (other.to_string(), json!({"$ref": format!("urn:{other}:")})));
        let properties: Map<_, _> = others.collect();
        (number.to_string(), json!({"$id": format!("urn:{number}:"), "properties": properties}))
    });
    let scopes = json!({"$defs": Map::from_iter(resources), "$ref": "urn:0:"});
    let tracked = |inner, _| json!({"anyOf": [inner], "unevaluatedProperties": false});
    let patterns = (0..99).map(|at| json!({"pattern": format!(r"^{at}\p{{L}}{{99}}x")}));
    for (schema, limit) in [
        (chain(40, |next| json!({"allOf": [next, next]})), "SCHEMA_KEYWORDS_PER_VALUE_MAX"),
        ((0..40).fold(json!({}), tracked), "SCHEMA_KEYWORDS_PER_VALUE_MAX"),
        (chain(500, |next| next), "SCHEMA_DEPTH_PER_VALUE_MAX"),
        (chain(3_000, |next| json!({"items": next})), "SCHEMA_PATH_LENGTH_MAX"),
        ((0..200).fold(json!({}), |inner, _| json!({"not": inner})), "DOCUMENT_DEPTH_MAX"),
        (scopes, "SCHEMA_COMPILED_BYTES_MAX"),
        (json!({"anyOf": Value::from_iter(patterns)}), "SCHEMA_PATTERNS_BYTES_MAX"),
    ] {
        let found = refusal(Standard, &schema);
        assert!(found.contains(limit), "{limit}: {found}");
    }
}

#[test]
fn the_deepest_schema_and_document_fit_a_small_stack() {
    let mut schema = chain(60, |next| json!({"allOf": [next]}));
    schema["$defs"]["60"] = json!({"type": "object", "properties": {"a": {"$ref": "#"}}});
    let nested = |innermost| (1..DOCUMENT_DEPTH_MAX).fold(innermost, |it, _| json!({"a": it}));
    let (valid, invalid) = (nested(json!({})), nested(json!(1)));
    stacker::grow(256 << 10, || {
        assert!(accepts(Standard, &schema, &valid));
        assert!(!accepts(Standard, &schema, &invalid));
        assert!(accepts(Standard, &chain(1_000, |next| json!({"items": next})), &valid));
    });
}

#[test]
fn a_match_is_charged_for_its_own_pattern() {
    let wide = "a[ab]{5000}c";
    let schema = json!({
        "properties": {"wide": {"pattern": wide}, "narrow": {"pattern": "^a[ab]{0,9}a*$"}},
    });
    let text = "a".repeat(200_000);
    assert!(accepts(Standard, &schema, &json!({"narrow": text})));
    let names = json!({"patternProperties": {wide: false}});
    let format = json!({"$schema": "http://json-schema.org/draft-07/schema#", "format": "regex"});
    let groups: String = (0..20_000).map(|number| format!("(?<a{number}>)")).collect();
    for (schema, document) in
        [(schema, json!({"wide": text})), (names, json!({&text: 1})), (format, json!(groups))]
    {
        let error = check_as(Standard, &schema, &document).unwrap_err();
        assert!(error.to_string().contains("VALIDATION_STEPS_MAX"), "{error}");
    }
}

#[test]
fn a_spent_budget_never_accepts_a_document() {
    let mut schema = chain(12, |next| json!({"allOf": [next, next]}));
    let start = schema.as_object_mut().unwrap().remove("$ref").unwrap();
    schema["items"] = json!({"$ref": start});
    let mut items = vec![json!({}); 100_000];
    items.push(json!("not an object"));
    let error = check_as(Standard, &schema, &items.into()).unwrap_err();
    assert!(error.to_string().contains("VALIDATION_STEPS_MAX"), "{error}");
}
