//! JSON Schema validation of documents.
//!
//! Invariant: no schema or document takes unbounded time, memory or stack. The validator cannot be
//! interrupted, so two things bound it. [`graph`] measures a schema before it is compiled, and
//! limits the work that it does on one value. [`meter`] counts the values that the validator reads,
//! and shows it no more once a budget is spent.

mod dialect;
mod graph;
mod meter;
mod pattern;
#[cfg(test)]
mod tests;

use std::fmt;

use aspen_core::InvalidRequest;
use jsonschema::error::ValidationErrorKind;
use jsonschema::{ValidationError, Validator};
use serde_json::Value;

pub(super) use self::dialect::Dialect;
use self::graph::{Costs, Graph};
use self::meter::{Budget, Metered, MeteredValue};
use super::{DOCUMENT_DEPTH_MAX, DocumentError, shape};

/// The largest schema, in bytes of compact JSON: every handle of the collection compiles it.
pub const SCHEMA_BYTES_MAX: usize = 256 * 1024;

/// The maximum number of violations that an error lists. Any others are only counted.
pub const SCHEMA_PROBLEMS_MAX: usize = 8;

/// The steps that the validation of one document can take, and how many each of its bytes adds.
const VALIDATION_STEPS_MAX: u64 = 50_000_000;
const VALIDATION_STEPS_PER_BYTE: u64 = 50;

/// The memory for locating a document's violations, by a high estimate.
const VIOLATION_BYTES_MAX: u64 = 256 << 20;

/// Upper bounds on the stack. Its pages are only reserved until they are used.
const COMPILE_STACK_BYTES: usize = 32 << 20;
const BASE_STACK_BYTES: usize = 256 << 10;
const SUBSCHEMA_STACK_BYTES: usize = 8 << 10;
const DROP_STACK_BYTES: usize = 2 << 10;

/// A violation of the collection's schema at one place of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaProblem {
    /// The place, as a JSON Pointer (RFC 6901); empty for the document itself.
    pub pointer: String,
    /// What is wrong there.
    pub problem: String,
}

impl fmt::Display for SchemaProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pointer.as_str() {
            "" => f.write_str(&self.problem),
            pointer => write!(f, "{pointer}: {}", self.problem),
        }
    }
}

/// The error of a document that violates its collection's schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the document violates the schema: {}{}", list(.problems), and_more(*.more))]
pub struct SchemaViolation {
    /// The first violations, at most [`SCHEMA_PROBLEMS_MAX`].
    pub problems: Vec<SchemaProblem>,
    /// The number of further violations that were found.
    pub more: usize,
}

fn list(problems: &[SchemaProblem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn and_more(more: usize) -> String {
    if more == 0 { String::new() } else { format!("; and {more} more") }
}

/// Why a schema cannot be used.
#[derive(Clone, Debug)]
pub(super) struct InvalidSchema {
    pointer: String,
    problem: String,
}

impl InvalidSchema {
    fn new(problem: impl fmt::Display) -> Self {
        Self { pointer: String::new(), problem: problem.to_string() }
    }

    /// Adds the remedy for a schema that is already stored.
    pub(super) fn of_stored(mut self) -> Self {
        self.problem += "; replace the collection's schema to write documents again";
        self
    }
}

impl From<InvalidSchema> for DocumentError {
    fn from(InvalidSchema { pointer, problem }: InvalidSchema) -> Self {
        Self::InvalidSchema { pointer, problem }
    }
}

/// A compiled schema.
pub(super) struct Schema {
    /// `None` only while it is dropped.
    validator: Option<Validator<Metered>>,
    costs: Costs,
}

impl Schema {
    /// Compiles a schema of the draft that `$schema` names, 2020-12 by default. Nothing is fetched:
    /// a reference must point into the schema itself or to a published draft. Patterns run in
    /// linear time, so they cannot use look-around or back-references.
    pub(super) fn compile(schema: &Value, dialect: Dialect) -> Result<Self, InvalidSchema> {
        stacker::grow(COMPILE_STACK_BYTES, || {
            check_size(schema, dialect)?;
            let Graph { costs, patterns, subschemas } = Graph::of(schema, dialect)?;
            let built = patterns.options().build(&dialect.rewrite(schema, &subschemas));
            let validator = built.map_err(|error| InvalidSchema {
                pointer: error.instance_path().to_string(),
                problem: error.masked().to_string(),
            })?;
            Ok(Self { validator: Some(validator), costs })
        })
    }

    /// Checks a document, which has `bytes` of JSON and is within the limit on depth.
    pub(super) fn check(&self, document: &Value, bytes: usize) -> Result<(), DocumentError> {
        let Some(validator) = &self.validator else { return Ok(()) };
        let levels = shape::depth(document, DOCUMENT_DEPTH_MAX).ok_or(DocumentError::TooDeep)? + 1;
        let stack = BASE_STACK_BYTES + levels * self.costs.depth * SUBSCHEMA_STACK_BYTES;
        let budget = Budget {
            steps: VALIDATION_STEPS_MAX + VALIDATION_STEPS_PER_BYTE * bytes as u64,
            bytes: u64::MAX,
            value_steps: 1 + self.costs.work / 32,
            name_width: self.costs.name_width,
            error_bytes: 0,
        };
        stacker::maybe_grow(stack, stack, || {
            match budget.spend(|| validator.is_valid(MeteredValue(document))) {
                (_, true) => Err(too_costly(budget.steps).into()),
                (true, _) => Ok(()),
                (false, _) => Err(self.locate(validator, document, levels as u64, budget).into()),
            }
        })
    }

    /// Lists the violations of an invalid document. That tries every branch of a `oneOf` at every
    /// level, so it can take exponentially more than the verdict.
    fn locate(
        &self,
        validator: &Validator<Metered>,
        document: &Value,
        levels: u64,
        budget: Budget,
    ) -> SchemaViolation {
        let paths = levels * self.costs.path_bytes + longest_pointer(document);
        let error_bytes = 512 + self.costs.keyword_bytes + paths;
        // Once the budget is spent, each level of the document still finishes its subschemas.
        let overrun = (levels * self.costs.work).saturating_mul(error_bytes);
        let mut errors = Vec::new();
        if let Some(bytes) = VIOLATION_BYTES_MAX.checked_sub(overrun) {
            let all = || validator.iter_errors(MeteredValue(document)).filter(meter::is_genuine);
            errors = Budget { bytes, error_bytes, ..budget }.spend(|| all().collect()).0;
        }
        let mut problems: Vec<_> = errors.iter().take(SCHEMA_PROBLEMS_MAX).map(problem).collect();
        if problems.is_empty() {
            let problem = "finding the place would take too much memory or time".to_owned();
            problems.push(SchemaProblem { pointer: String::new(), problem });
        }
        SchemaViolation { problems, more: errors.len().saturating_sub(SCHEMA_PROBLEMS_MAX) }
    }
}

impl Drop for Schema {
    /// A subschema owns those that it refers to, so dropping recurses along references.
    fn drop(&mut self) {
        let stack = BASE_STACK_BYTES + self.costs.subschemas * DROP_STACK_BYTES;
        stacker::maybe_grow(stack, stack, || self.validator = None);
    }
}

fn check_size(schema: &Value, dialect: Dialect) -> Result<(), InvalidSchema> {
    // A stored schema is as deep as the parser allows at most.
    if dialect == Dialect::Standard && shape::depth(schema, DOCUMENT_DEPTH_MAX).is_none() {
        return Err(InvalidSchema::new(DocumentError::TooDeep));
    }
    let text = schema.to_string();
    shape::check_numbers(text.as_bytes()).map_err(InvalidSchema::new)?;
    match text.len() {
        ..=SCHEMA_BYTES_MAX => Ok(()),
        bytes => Err(InvalidSchema::new(format!(
            "{bytes} bytes exceed the limit of {SCHEMA_BYTES_MAX} bytes (SCHEMA_BYTES_MAX)"
        ))),
    }
}

fn too_costly(steps: u64) -> InvalidRequest {
    InvalidRequest::new(format!(
        "checking the document against the schema takes more than {steps} steps \
         (VALIDATION_STEPS_MAX); simplify the schema's patterns or alternatives, or the document"
    ))
}

fn problem(error: &ValidationError<'_>) -> SchemaProblem {
    let problem = match error.kind() {
        // The library's message needs the array, which the meter keeps out of errors.
        ValidationErrorKind::AdditionalItems { limit } => {
            format!("value has more than {limit} items")
        }
        _ => error.masked().to_string(),
    };
    SchemaProblem { pointer: error.instance_path().to_string(), problem }
}

/// Returns an upper bound on the length of a JSON Pointer into a value.
fn longest_pointer(value: &Value) -> u64 {
    let longest = match value {
        Value::Array(items) => items.iter().map(|item| 8 + longest_pointer(item)).max(),
        Value::Object(members) => {
            members.iter().map(|(name, it)| 1 + 2 * name.len() as u64 + longest_pointer(it)).max()
        }
        _ => None,
    };
    longest.unwrap_or(0)
}

/// Estimates the memory of a copy of a value.
fn memory_bytes(value: &Value) -> u64 {
    let contents = match value {
        Value::String(text) => text.len() as u64,
        Value::Array(items) => items.iter().map(memory_bytes).sum(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| 48 + name.len() as u64 + memory_bytes(value)).sum()
        }
        _ => 0,
    };
    size_of::<Value>() as u64 + contents
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Schema")
    }
}
