//! The validator's view of a document, which charges each read to a budget.
//!
//! Once the budget is spent, arrays, objects and strings look empty, so the validator descends no
//! further and soon returns. Its verdict is then meaningless.

use std::borrow::Cow;
use std::cell::Cell;

use jsonschema::json::{self, Json, NodeIdentity, SerdeJson};
use jsonschema::{JsonType, ValidationError};
use serde_json::{Map, Number, Value};

use super::memory_bytes;

/// How many bytes one step reads.
const STEP_BYTES: u64 = 16;

/// Arithmetic can use big integers, and an identity can become an entry of the validator's cache.
const COSTLY_STEPS: u64 = 16;

/// Errors hold these in place of the value, because nested errors copy it.
static HIDDEN: Value = Value::Null;
static SPENT: Value = Value::Bool(false);

thread_local! {
    /// The validator passes no context to the nodes that it makes for property names.
    static BUDGET: Cell<Budget> = const {
        Cell::new(Budget { steps: 0, bytes: 0, value_steps: 0, name_width: 0, error_bytes: 0 })
    };
}

/// What is left for one run of the validator, and the prices that depend on its schema.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    /// A step is about one comparison of small values.
    pub(super) steps: u64,
    /// The memory for errors.
    pub(super) bytes: u64,
    /// The price of visiting a value, which pays for subschemas that never read it.
    pub(super) value_steps: u64,
    /// The [width](super::pattern) of the patterns that a property name is matched against.
    pub(super) name_width: u64,
    pub(super) error_bytes: u64,
}

impl Budget {
    /// Runs the validator. Returns its result, and whether the budget ran out.
    pub(super) fn spend<T>(self, validate: impl FnOnce() -> T) -> (T, bool) {
        BUDGET.set(self);
        (validate(), BUDGET.get().steps == 0)
    }
}

/// Returns whether an error was found before the budget ran out.
pub(super) fn is_genuine(error: &ValidationError<'_>) -> bool {
    **error.instance() != SPENT
}

/// Charges the budget, and returns whether it sufficed.
fn charge(steps: u64, bytes: u64) -> bool {
    let mut budget = BUDGET.get();
    budget.bytes = budget.bytes.saturating_sub(bytes);
    budget.steps = if budget.bytes == 0 { 0 } else { budget.steps.saturating_sub(steps) };
    BUDGET.set(budget);
    budget.steps > 0
}

/// Charges the worst case of matching a text against patterns of this total width.
pub(super) fn charge_match(text: &str, width: u64) -> bool {
    charge((text.len() as u64).saturating_mul(width) / 8, 0)
}

fn charge_whole(value: &Value) -> bool {
    charge(1, 0) && charge(memory_bytes(value) / (2 * STEP_BYTES), 0)
}

fn visit(value: &Value) -> Option<MeteredValue<'_>> {
    charge(BUDGET.get().value_steps, 0).then_some(MeteredValue(value))
}

/// The representation of documents.
pub(super) struct Metered;

impl Json for Metered {
    type Node<'a> = MeteredValue<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>(
        buffer: &mut (),
        name: &str,
        validate: impl FnOnce(MeteredValue<'_>) -> T,
    ) -> T {
        SerdeJson::with_string_node(buffer, name, |name| validate(MeteredValue(name)))
    }
}

#[derive(Clone, Copy)]
pub(super) struct MeteredValue<'a>(pub(super) &'a Value);

impl<'a> json::Node<'a, Metered> for MeteredValue<'a> {
    type Object = Members<'a>;
    type Array = Items<'a>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Members<'a>> {
        charge(1, 0);
        self.0.as_object().map(Members)
    }

    fn as_array(&self) -> Option<Items<'a>> {
        let items = self.0.as_array()?;
        // `unevaluatedItems` allocates a flag for each item.
        Some(Items(if charge(1 + items.len() as u64 / 64, 0) { items } else { &[] }))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.0.as_str()?;
        Some(Cow::Borrowed(if charge(1 + text.len() as u64 / STEP_BYTES, 0) { text } else { "" }))
    }

    fn as_number(&self) -> Option<&'a Number> {
        self.0.as_number().inspect(|number| {
            charge(if number.is_f64() { COSTLY_STEPS } else { 1 }, 0);
        })
    }

    fn as_boolean(&self) -> Option<bool> {
        self.0.as_bool()
    }

    fn is_null(&self) -> bool {
        self.0.is_null()
    }

    fn json_type(&self) -> JsonType {
        charge(1, 0);
        json::Node::<SerdeJson>::json_type(&self.0)
    }

    fn equals_value(&self, expected: &Value) -> bool {
        charge_whole(expected) && json::cmp::equal(self.0, expected)
    }

    /// Called once for each error. Its message needs the value only if that is a property name.
    fn to_value(&self) -> Cow<'a, Value> {
        let text_bytes = self.0.as_str().map_or(0, str::len) as u64;
        Cow::Borrowed(if !charge(1, BUDGET.get().error_bytes + text_bytes) {
            &SPENT
        } else if self.0.is_string() {
            self.0
        } else {
            &HIDDEN
        })
    }

    fn identity(&self) -> Option<NodeIdentity> {
        charge(COSTLY_STEPS, 0);
        json::Node::<SerdeJson>::identity(&self.0)
    }
}

pub(super) struct Members<'a>(&'a Map<String, Value>);

type Member<'a> = (&'a String, &'a Value);
type Visited<I, T> = std::iter::MapWhile<I, fn(<I as Iterator>::Item) -> Option<T>>;

impl<'a> json::Object<'a, Metered> for Members<'a> {
    type Node = MeteredValue<'a>;
    type MemberName = &'a str;
    type MembersIter = Visited<serde_json::map::Iter<'a>, (&'a str, MeteredValue<'a>)>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, name: &String) -> Option<MeteredValue<'a>> {
        charge(1 + name.len() as u64 / STEP_BYTES, 0).then(|| visit(self.0.get(name)?))?
    }

    fn members(&self) -> Self::MembersIter {
        self.0.iter().map_while(|(name, value): Member<'a>| {
            // An error can list the name.
            charge(0, 32 + name.len() as u64);
            charge_match(name, 1 + BUDGET.get().name_width);
            Some((name.as_str(), visit(value)?))
        })
    }
}

pub(super) struct Items<'a>(&'a [Value]);

impl<'a> json::Array<'a, Metered> for Items<'a> {
    type Node = MeteredValue<'a>;
    type ElementsIter = Visited<std::slice::Iter<'a, Value>, MeteredValue<'a>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.iter().map_while(visit)
    }

    fn is_unique(&self) -> bool {
        self.0.iter().all(charge_whole) && json::unique::is_unique(self.0)
    }
}
