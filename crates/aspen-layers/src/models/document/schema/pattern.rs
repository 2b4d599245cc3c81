//! The cost of a schema's patterns, and the keyword `pattern`, which charges it.
//!
//! In the worst case, a match takes the text's length times the pattern's *width*: the number of
//! the pattern's positions that the engine may have to follow at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use jsonschema::paths::Location;
use jsonschema::{
    Keyword, PatternCache, PatternOptions, PatternSyntax, Regex, Retrieve, ValidationError,
    ValidationOptions, Validator,
};
use jsonschema_regex::{Search, is_valid_ecma_regex, search_form, to_standard_regex};
use regex_syntax::hir::{Class, Hir, HirKind, Look};
use serde_json::{Map, Value, json};

use super::dialect::escape_literal_brackets;
use super::meter::{self, Metered, MeteredValue};
use super::{Dialect, InvalidSchema};

/// The estimated memory of a schema's compiled patterns. Their caches can take as much again.
const SCHEMA_PATTERNS_BYTES_MAX: u64 = 128 << 20;

/// The engine's default size of one pattern's cache.
const CACHE_BYTES: u64 = 2 << 20;

/// The memory that one range of characters compiles to, and the most ranges of a named class.
const RANGE_BYTES: u64 = 64;
const NAMED_CLASS_RANGES: u64 = 1_000;

/// The distinct patterns of a schema.
pub(super) struct Patterns {
    dialect: Dialect,
    widths: BTreeMap<String, u64>,
    bytes: u64,
}

impl Patterns {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, widths: BTreeMap::new(), bytes: 0 }
    }

    /// Adds a pattern, and returns its width. One that is invalid fails later, when it is compiled.
    pub(super) fn add(&mut self, pattern: &str) -> Result<u64, InvalidSchema> {
        if let Some(width) = self.widths.get(pattern) {
            return Ok(*width);
        }
        self.charge(parsing_cost(pattern))?;
        let source = escape_literal_brackets(pattern);
        if self.dialect == Dialect::Standard && source != pattern {
            return Err(InvalidSchema::new(format!(
                "in the pattern {pattern:?}, the `]` at the start of a class ends that class; \
                 write `\\]` for a bracket, or `[\\s\\S]` for any character"
            )));
        }
        let (bytes, width) = measure(&source).unwrap_or((0, 1));
        self.charge(bytes)?;
        self.widths.insert(pattern.to_owned(), width);
        Ok(width)
    }

    fn charge(&mut self, bytes: u64) -> Result<(), InvalidSchema> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > SCHEMA_PATTERNS_BYTES_MAX {
            return Err(InvalidSchema::new(format!(
                "its patterns need more than {SCHEMA_PATTERNS_BYTES_MAX} bytes of memory \
                 (SCHEMA_PATTERNS_BYTES_MAX); use `maxLength` in place of large counts"
            )));
        }
        Ok(())
    }

    /// Returns the options that compile the schema with these patterns.
    pub(super) fn options(self) -> ValidationOptions<'static, Arc<dyn Retrieve>, Metered> {
        let options = jsonschema::options_for().offline().with_pattern_options(self.engine());
        // Checking a document's regular expression compares each group's name with the others.
        let options = options.with_format("regex", |text: &str| {
            let names = text.matches('<').count() as u64;
            meter::charge_match(text, 1 + names) && is_valid_ecma_regex(text)
        });
        let cache = PatternCache::new();
        options.with_keyword(
            "pattern",
            move |_: &Map<String, Value>, pattern: &Value, _: Location| {
                let compiled: Box<dyn for<'i> Keyword<'i, Metered>> =
                    Box::new(self.compile(pattern, &cache)?);
                Ok(compiled)
            },
        )
    }

    fn engine(&self) -> PatternOptions<Regex> {
        let share = SCHEMA_PATTERNS_BYTES_MAX / self.widths.len().max(1) as u64;
        // Any limit turns off the library's fast paths for simple patterns.
        if share >= CACHE_BYTES {
            return PatternOptions::regex();
        }
        PatternOptions::regex().dfa_size_limit(share as usize)
    }

    fn compile(
        &self,
        pattern: &Value,
        cache: &PatternCache,
    ) -> Result<Pattern, ValidationError<'static>> {
        let invalid = || {
            ValidationError::custom(format!(
                "{pattern} is not a regular expression, is too large, or uses look-around or \
                 backreferences"
            ))
        };
        let text = pattern.as_str().ok_or_else(invalid)?;
        let width = *self.widths.get(text).ok_or_else(invalid)?;
        let (mut source, mut engine) = (escape_literal_brackets(text).into_owned(), self.engine());
        if self.dialect == Dialect::Legacy && (text.contains(r"\b") || text.contains(r"\B")) {
            let translated = to_standard_regex(&source).map_err(|()| invalid())?;
            source = translated.replace(r"(?-u:\b)", r"\b").replace(r"(?-u:\B)", r"\B");
            engine = engine.syntax(PatternSyntax::Engine);
        }
        let options = jsonschema::options().with_pattern_options(engine);
        let built = options.with_pattern_cache(cache.clone()).build(&json!({"pattern": source}));
        let message = format!("value does not match \"{text}\"");
        Ok(Pattern { validator: built.map_err(|_| invalid())?, width, message })
    }
}

struct Pattern {
    validator: Validator,
    width: u64,
    message: String,
}

impl<'i> Keyword<'i, Metered> for Pattern {
    fn validate(&self, value: MeteredValue<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) { Ok(()) } else { Err(ValidationError::custom(&self.message)) }
    }

    fn is_valid(&self, MeteredValue(value): MeteredValue<'i>) -> bool {
        let Some(text) = value.as_str() else { return true };
        meter::charge_match(text, self.width) && self.validator.is_valid(value)
    }
}

/// Bounds the work of parsing, in bytes. Named classes are expanded, as are classes that may be
/// case-folded, and the translation can parse the pattern again for each control escape or name.
fn parsing_cost(pattern: &str) -> u64 {
    let count = |parts: &[&str]| parts.iter().map(|it| pattern.matches(it).count() as u64).sum();
    let flags = pattern.split("(?").skip(1).map(|rest| rest.split([':', ')']).next());
    let folded: u64 =
        if flags.flatten().any(|it| it.contains('i')) { count(&["[", ".", r"\"]) } else { 0 };
    let (named, controls): (u64, u64) =
        (count(&[r"\p", r"\P"]), count(&[r"\c", r"\0", r"\b", "<"]));
    (named + folded) * NAMED_CLASS_RANGES * RANGE_BYTES + controls * pattern.len() as u64
}

/// Returns the memory and the width of a pattern, in the form that the library compiles.
fn measure(pattern: &str) -> Option<(u64, u64)> {
    let translated = to_standard_regex(pattern).ok()?;
    let hir = regex_syntax::parse(&translated).ok()?;
    let width = |hir: &Hir| width(hir, hir.properties().look_set_prefix().contains(Look::Start));
    let (ranges, width) = match search_form(pattern, &translated) {
        Some(Search::RepeatedClass(_)) => (0, 1),
        Some(Search::Collapsed(collapsed)) => {
            let shorter = regex_syntax::parse(&collapsed).ok()?;
            // A legacy pattern with word boundaries is compiled as it is written.
            let hir = if hir.properties().look_set().contains_word() { hir } else { shorter };
            (ranges(&hir), width(&hir))
        }
        None => (ranges(&hir), width(&hir)),
    };
    Some((ranges.saturating_mul(RANGE_BYTES), width.max(1)))
}

/// Counts the ranges of characters, with repetitions written out.
fn ranges(hir: &Hir) -> u64 {
    let own = match hir.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(Class::Unicode(class)) => class.ranges().len(),
        _ => 1,
    };
    let parts = hir.kind().subs().iter().map(ranges).fold(0, u64::saturating_add);
    parts.saturating_mul(copies(hir)).saturating_add(own as u64)
}

fn copies(hir: &Hir) -> u64 {
    let HirKind::Repetition(repetition) = hir.kind() else { return 1 };
    repetition.max.unwrap_or(repetition.min).max(1).into()
}

/// `starts_once` says that a match can enter this part at only one place of the text.
fn width(hir: &Hir, mut starts_once: bool) -> u64 {
    match hir.kind() {
        HirKind::Literal(literal) if !starts_once => literal.0.len() as u64,
        HirKind::Repetition(repetition) if starts_once && has_fixed_length(&repetition.sub) => {
            width(&repetition.sub, true)
        }
        HirKind::Repetition(repetition) => {
            copies(hir).saturating_mul(width(&repetition.sub, false))
        }
        HirKind::Concat(parts) => parts.iter().fold(0, |sum: u64, part| {
            let own = width(part, starts_once);
            starts_once &= has_fixed_length(part);
            sum.saturating_add(own)
        }),
        kind => {
            kind.subs().iter().map(|part| width(part, starts_once)).fold(1, u64::saturating_add)
        }
    }
}

fn has_fixed_length(hir: &Hir) -> bool {
    match hir.kind() {
        HirKind::Alternation(_) => false,
        HirKind::Repetition(repetition) if repetition.max != Some(repetition.min) => false,
        kind => kind.subs().iter().all(has_fixed_length),
    }
}
