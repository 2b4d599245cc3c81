//! JSON Patch and JSON Merge Patch, with limits.

use aspen_core::ErrorKind;
use json_patch::jsonptr::Pointer;
use json_patch::{PatchErrorKind, PatchOperation};
use serde_json::{Map, Value};

use super::field::is_equal;
use super::shape::{self, DOCUMENT_BYTES_MAX, DOCUMENT_DEPTH_MAX};

/// The maximum number of operations in a JSON Patch. Each one may copy the whole document.
pub const PATCH_OPERATIONS_MAX: usize = 1_000;

/// A change of a document.
#[derive(Clone, Debug, PartialEq)]
pub enum Patch {
    /// JSON Merge Patch (RFC 7386): an object whose fields replace the document's, level by level;
    /// null removes a field.
    Merge(Value),
    /// JSON Patch (RFC 6902): a sequence of operations, applied atomically.
    Operations(Operations),
}

/// The operations of a JSON Patch.
#[derive(Clone, Debug, PartialEq)]
pub struct Operations(json_patch::Patch);

/// The error for a patch that is invalid or cannot be applied. The document is left unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The value is not a JSON Patch.
    #[error("not a JSON Patch: {problem}")]
    NotAPatch {
        /// What is wrong.
        problem: String,
    },
    /// The patch has too many operations.
    #[error(
        "a patch of {count} operations exceeds the limit of {PATCH_OPERATIONS_MAX} \
         (PATCH_OPERATIONS_MAX)"
    )]
    TooMany {
        /// The number of operations.
        count: usize,
    },
    /// A `test` operation failed.
    #[error("the patch does not apply: operation {operation} tests {pointer:?}: value differs")]
    TestFailed {
        /// Which operation, counted from 0.
        operation: usize,
        /// The tested place, as a JSON Pointer.
        pointer: String,
    },
    /// An operation cannot be applied.
    #[error("the patch does not apply: operation {operation} at {pointer:?}: {problem}")]
    DoesNotApply {
        /// Which operation, counted from 0.
        operation: usize,
        /// Its target, as a JSON Pointer.
        pointer: String,
        /// The reason.
        problem: String,
    },
}

impl PatchError {
    /// Returns the error's kind, which tells the caller how to handle it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::TestFailed { .. } => ErrorKind::Conflict,
            Self::NotAPatch { .. } | Self::TooMany { .. } | Self::DoesNotApply { .. } => {
                ErrorKind::Invalid
            }
        }
    }
}

impl Patch {
    /// A JSON Merge Patch.
    pub fn merge(patch: Value) -> Self {
        Self::Merge(patch)
    }

    /// A JSON Patch, as the array of its operations.
    ///
    /// # Errors
    /// [`PatchError`] when it is invalid, or has more than [`PATCH_OPERATIONS_MAX`] operations.
    pub fn operations(patch: Value) -> Result<Self, PatchError> {
        let count = patch.as_array().map_or(0, Vec::len);
        if count > PATCH_OPERATIONS_MAX {
            return Err(PatchError::TooMany { count });
        }
        let parsed = serde_json::from_value(patch);
        let parsed =
            parsed.map_err(|error| PatchError::NotAPatch { problem: error.to_string() })?;
        Ok(Self::Operations(Operations(parsed)))
    }

    /// A patch of either kind: an array is a JSON Patch, anything else a JSON Merge Patch.
    ///
    /// # Errors
    /// As [`Patch::operations`].
    pub fn of(patch: Value) -> Result<Self, PatchError> {
        match patch.is_array() {
            true => Self::operations(patch),
            false => Ok(Self::merge(patch)),
        }
    }

    pub(super) fn text(&self) -> String {
        match self {
            Self::Merge(patch) => {
                let mut sorted = patch.clone();
                sorted.sort_all_objects();
                sorted.to_string()
            }
            Self::Operations(Operations(patch)) => patch.to_string(),
        }
    }

    /// Applies the patch to a document. The result may be invalid as a document, such as an array.
    ///
    /// # Errors
    /// [`PatchError`] when an operation does not apply.
    pub fn apply(&self, document: Value) -> Result<Value, PatchError> {
        self.apply_with(document, &|_, _, _| false)
    }

    /// `is_same` may also let a `test` pass, given its pointer, the value there and its operand.
    pub(super) fn apply_with(
        &self,
        mut document: Value,
        is_same: IsSame<'_>,
    ) -> Result<Value, PatchError> {
        match self {
            Self::Merge(patch) => merge(&mut document, patch),
            Self::Operations(Operations(patch)) => apply(&mut document, patch, is_same)?,
        }
        Ok(document)
    }

    pub(super) fn to_value(&self) -> Value {
        match self {
            Self::Merge(patch) => patch.clone(),
            Self::Operations(Operations(patch)) => serde_json::to_value(patch).unwrap_or_default(),
        }
    }
}

type IsSame<'a> = &'a dyn Fn(&str, &Value, &Value) -> bool;

/// RFC 7386. `json_patch` would move an object's last field into the place of a removed one.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else { return target.clone_from(patch) };
    let mut fields = match target.take() {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    // In one pass, because each removal alone would shift all later fields.
    fields.retain(|name, _| !changes.get(name).is_some_and(Value::is_null));
    for (name, change) in changes.iter().filter(|(_, change)| !change.is_null()) {
        merge(fields.entry(name).or_insert(Value::Null), change);
    }
    *target = fields.into();
}

/// Makes a field the last of its object, from where `json_patch` removes it without moving others.
fn move_to_end(document: &mut Value, field: &Pointer) -> Option<()> {
    let (parent, name) = field.split_back()?;
    let fields = document.pointer_mut(parent.as_str())?.as_object_mut()?;
    let (name, value) = fields.shift_remove_entry(&*name.decoded())?;
    fields.insert(name, value);
    Some(())
}

/// Applies operations one by one, and checks limits before each: otherwise a few operations that
/// copy the document into itself could exhaust the memory or the stack.
fn apply(
    document: &mut Value,
    patch: &[PatchOperation],
    is_same: IsSame<'_>,
) -> Result<(), PatchError> {
    let mut len = shape::len_bytes(document);
    for (at, operation) in patch.iter().enumerate() {
        let added = added_by(document, operation)
            .map_err(|problem| does_not_apply(at, operation, problem))?;
        len += added;
        // The estimate is never much too low, but it still includes replaced and removed values, so
        // it is computed again before it counts as exceeded.
        if len > 2 * DOCUMENT_BYTES_MAX {
            len = shape::len_bytes(document) + added;
        }
        if len > 2 * DOCUMENT_BYTES_MAX {
            let problem = "the document would exceed twice DOCUMENT_BYTES_MAX".to_owned();
            return Err(does_not_apply(at, operation, problem));
        }
        apply_one(document, operation, is_same).map_err(|kind| refused(at, operation, &kind))?;
    }
    Ok(())
}

fn apply_one(
    document: &mut Value,
    operation: &PatchOperation,
    is_same: IsSame<'_>,
) -> Result<(), PatchErrorKind> {
    // `json_patch` tells 10 from 10.0, which RFC 6902 (section 4.6) compares by value.
    if let PatchOperation::Test(test) = operation {
        let found = document.pointer(test.path.as_str()).ok_or(PatchErrorKind::InvalidPointer)?;
        let passes =
            is_equal(found, &test.value) || is_same(test.path.as_str(), found, &test.value);
        return passes.then_some(()).ok_or(PatchErrorKind::TestFailed);
    }
    match operation {
        PatchOperation::Remove(remove) => move_to_end(document, &remove.path),
        PatchOperation::Move(moved) if moved.from == moved.path => {
            let found = document.pointer(moved.from.as_str());
            return found.map(drop).ok_or(PatchErrorKind::InvalidFromPointer);
        }
        PatchOperation::Move(moved) => move_to_end(document, &moved.from),
        _ => None,
    };
    json_patch::patch(document, std::slice::from_ref(operation)).map_err(|error| error.kind)
}

/// The most bytes that an operation adds.
fn added_by(document: &Value, operation: &PatchOperation) -> Result<usize, String> {
    let (value, path) = match operation {
        PatchOperation::Add(add) => (Some(&add.value), &add.path),
        PatchOperation::Replace(replace) => (Some(&replace.value), &replace.path),
        PatchOperation::Copy(copy) => (document.pointer(copy.from.as_str()), &copy.path),
        PatchOperation::Move(moved) => (document.pointer(moved.from.as_str()), &moved.path),
        PatchOperation::Remove(_) | PatchOperation::Test(_) => return Ok(0),
    };
    let Some(value) = value else { return Ok(0) };
    let room = DOCUMENT_DEPTH_MAX.checked_sub(path.count());
    match room.and_then(|room| shape::depth(value, room)) {
        Some(_) => Ok(shape::len_bytes(value)),
        None => Err("it would be nested deeper than DOCUMENT_DEPTH_MAX".to_owned()),
    }
}

fn refused(at: usize, operation: &PatchOperation, kind: &PatchErrorKind) -> PatchError {
    match kind {
        PatchErrorKind::TestFailed => {
            PatchError::TestFailed { operation: at, pointer: operation.path().to_string() }
        }
        PatchErrorKind::InvalidPointer => {
            does_not_apply(at, operation, "the path does not exist".to_owned())
        }
        PatchErrorKind::InvalidFromPointer => {
            does_not_apply(at, operation, "the \"from\" path does not exist".to_owned())
        }
        other => does_not_apply(at, operation, other.to_string()),
    }
}

fn does_not_apply(at: usize, operation: &PatchOperation, problem: String) -> PatchError {
    PatchError::DoesNotApply { operation: at, pointer: operation.path().to_string(), problem }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use serde_json::json;

    use super::*;

    fn operations(patch: Value) -> Patch {
        Patch::operations(patch).unwrap()
    }

    #[test]
    fn the_examples_of_the_rfcs() {
        let document = json!({"a": "b", "c": {"d": "e", "f": "g"}});
        let merge = Patch::merge(json!({"a": "z", "c": {"f": null}}));
        assert_eq!(merge.apply(document).unwrap(), json!({"a": "z", "c": {"d": "e"}}));
        let patch = operations(json!([
            {"op": "test", "path": "/a/b/c", "value": "foo"},
            {"op": "remove", "path": "/a/b/c"},
            {"op": "add", "path": "/a/b/c", "value": ["foo", "bar"]},
            {"op": "replace", "path": "/a/b/c", "value": 42},
            {"op": "move", "from": "/a/b/c", "path": "/a/b/d"},
            {"op": "copy", "from": "/a/b/d", "path": "/a/b/e"},
        ]));
        let patched = patch.apply(json!({"a": {"b": {"c": "foo"}}})).unwrap();
        assert_eq!(patched, json!({"a": {"b": {"d": 42, "e": 42}}}));
    }

    #[test]
    fn the_other_fields_keep_their_order() {
        let moved = |to: &str| json!([{"op": "move", "from": "/in/a~1", "path": to}]);
        for (patch, expected) in [
            (json!({"in": {"a/": null}}), r#"{"b":2,"c":3}"#),
            (json!({"in": {"b": {"x": 1, "y": null}}}), r#"{"a/":1,"b":{"x":1},"c":3}"#),
            (json!([{"op": "remove", "path": "/in/a~1"}]), r#"{"b":2,"c":3}"#),
            (moved("/in/d"), r#"{"b":2,"c":3,"d":1}"#),
            (moved("/in/a~1"), r#"{"a/":1,"b":2,"c":3}"#),
        ] {
            let patched = Patch::of(patch).unwrap().apply(json!({"in": {"a/": 1, "b": 2, "c": 3}}));
            assert_eq!(patched.unwrap()["in"].to_string(), expected);
        }
    }

    #[test]
    fn what_does_not_apply_is_told() {
        let apply = |patch: Value| operations(patch).apply(json!({"a": 1})).unwrap_err();
        let error = apply(json!([{"op": "remove", "path": "/a"}, {"op": "remove", "path": "/a"}]));
        assert_eq!(
            error.to_string(),
            "the patch does not apply: operation 1 at \"/a\": the path does not exist"
        );
        let error = apply(json!([{"op": "test", "path": "/a", "value": 2}]));
        assert_eq!(error.kind(), ErrorKind::Conflict);
        assert!(error.to_string().contains("operation 0 tests \"/a\""), "{error}");
        let error = apply(json!([{"op": "move", "from": "/b", "path": "/c"}]));
        assert!(error.to_string().contains("from"), "{error}");
        for patch in [json!([{"op": "burn", "path": "/a"}]), json!({"op": "add"}), json!([7])] {
            assert!(matches!(Patch::operations(patch), Err(PatchError::NotAPatch { .. })));
        }
        let many = json!(vec![json!({"op": "remove", "path": "/a"}); PATCH_OPERATIONS_MAX + 1]);
        assert!(matches!(Patch::operations(many), Err(PatchError::TooMany { .. })));
    }

    #[test]
    fn a_test_compares_numbers_by_their_value() {
        let document = json!({"price": 10, "sizes": [1.5, {"width": 2.0, "unit": "cm"}]});
        let test = |path: &str, value: Value| {
            let patch = operations(json!([{"op": "test", "path": path, "value": value}]));
            patch.apply(document.clone()).is_ok()
        };
        assert!(test("/price", json!(10.0)));
        assert!(test("/sizes", json!([1.5, {"unit": "cm", "width": 2}])));
        assert!(!test("/price", json!("10")));
        assert!(!test("/sizes/1", json!({"width": 2})));
        // As floats these two would be equal.
        let large =
            operations(json!([{"op": "test", "path": "", "value": 9_007_199_254_740_993_u64}]));
        assert!(large.apply(json!(9_007_199_254_740_992_u64)).is_err());
    }

    /// Each copy doubles the document; each add goes one level deeper.
    #[test]
    fn a_patch_cannot_grow_a_document_without_bound() {
        let copies: Vec<_> =
            (0..60).map(|at| json!({"op": "copy", "from": "", "path": format!("/{at}")})).collect();
        let error = operations(json!(copies)).apply(json!({"a": "x".repeat(10_000)})).unwrap_err();
        assert!(error.to_string().contains("DOCUMENT_"), "{error}");
        let deeper: Vec<_> =
            (1..200).map(|at| json!({"op": "add", "path": "/a".repeat(at), "value": {}})).collect();
        let error = operations(json!(deeper)).apply(json!({})).unwrap_err();
        assert!(error.to_string().contains("DOCUMENT_DEPTH_MAX"), "{error}");
        let wide = json!({"s": "x".repeat(4_000_000), "l": []});
        let copies = vec![json!({"op": "copy", "from": "/s", "path": "/l/-"}); 100];
        let error = operations(json!(copies)).apply(wide).unwrap_err();
        assert!(error.to_string().contains("DOCUMENT_BYTES_MAX"), "{error}");
    }
}
