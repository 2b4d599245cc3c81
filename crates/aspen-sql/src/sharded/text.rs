//! The names and simple comparisons in a query's text.
//!
//! SQLite does not expose its syntax tree, so these come from the tokens alone. They are hints for
//! refusals, estimates and the choice of columns, and never decide which rows match.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{SqlError, SqlParameters};
use rusqlite::types::ValueRef;

use super::super::math::Number;
use super::super::run::value_ref;
use super::ShardedSql;
use super::named::compared_paths::ComparedPath;
use super::named::sorted_terms::SortedTerms;

/// The flags that describe the types of some values.
pub(super) const NUMBER: u16 = 1;
pub(super) const TEXT: u16 = 2;
pub(super) const NUMERIC_TEXT: u16 = 4;
/// A date and a time with a `T` between them, and with the space that SQLite writes.
pub(super) const ISO_TIME: u16 = 8;
pub(super) const SQLITE_TIME: u16 = 16;
/// Numeric text that is no code: it has a fraction, or more digits than an integer holds.
pub(super) const DECIMAL_TEXT: u16 = 32;
/// Text that starts with a letter.
pub(super) const WORD: u16 = 64;
/// Text that is no number.
pub(super) const NO_NUMBER: u16 = 128;
/// The JSON text of an array or an object.
pub(super) const NESTED: u16 = 256;

const LONG_SYMBOLS: [&str; 10] = ["->>", "->", "||", "<<", ">>", "<=", ">=", "<>", "!=", "=="];

/// The tokens that can precede a column of a result.
const COLUMN_STARTS: [&str; 4] = ["SELECT", "DISTINCT", "ALL", ","];

/// The operators that bind more tightly than a comparison.
const TEXT_OPERATORS: [&str; 3] = ["->>", "->", "||"];
const NUMBER_OPERATORS: [&str; 10] = ["+", "-", "*", "/", "%", "&", "|", "~", "<<", ">>"];

/// Common functions that return a number for any argument.
const NUMBER_FUNCTIONS: [&str; 9] =
    ["abs", "avg", "count", "julianday", "length", "round", "sum", "total", "unixepoch"];

pub(super) fn type_flags(value: ValueRef<'_>) -> u16 {
    match value {
        ValueRef::Integer(_) | ValueRef::Real(_) => NUMBER,
        // No number in a query equals it, because such a literal is refused.
        ValueRef::Text(text) if is_large_integer(text) => TEXT | DECIMAL_TEXT,
        ValueRef::Text(text @ [b'0'..=b'9' | b'-' | b'+', ..]) if Number::of(value).is_some() => {
            let is_decimal = text.contains(&b'.') || text.len() > 18;
            TEXT | NUMERIC_TEXT | if is_decimal { DECIMAL_TEXT } else { 0 }
        }
        ValueRef::Text(text) if is_nested(text) => TEXT | NO_NUMBER | NESTED,
        ValueRef::Text([_, _, _, _, b'-', _, _, b'-', _, _, between, _, _, b':', ..]) => {
            match between {
                b'T' => TEXT | NO_NUMBER | ISO_TIME,
                b' ' => TEXT | NO_NUMBER | SQLITE_TIME,
                _ => TEXT | NO_NUMBER,
            }
        }
        ValueRef::Text([first, ..]) if first.is_ascii_alphabetic() => TEXT | NO_NUMBER | WORD,
        ValueRef::Text(_) => TEXT | NO_NUMBER,
        ValueRef::Null | ValueRef::Blob(_) => 0,
    }
}

/// Returns whether a text is an unsigned 64-bit integer that no signed one holds.
fn is_large_integer(text: &[u8]) -> bool {
    let parsed = || str::from_utf8(text).ok()?.parse::<u64>().ok();
    matches!(text.len(), 19 | 20) && parsed().is_some_and(|it| i64::try_from(it).is_err())
}

/// Recognizes JSON by its ends. Parsing every document that a query reads would take too long.
fn is_nested(text: &[u8]) -> bool {
    match text {
        b"[]" | b"{}" | [b'{', b'"', .., b'}'] => true,
        [b'[', b'"' | b'{' | b'[' | b'-' | b'0'..=b'9', .., b']'] => true,
        [b'[', items @ .., b']'] => {
            matches!(items.split(|it| *it == b',').next(), Some(b"true" | b"false" | b"null"))
        }
        _ => false,
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SqlToken {
    /// An identifier or keyword, and the identifier before its dot.
    Name(String, Option<String>),
    /// A literal, with its type flags.
    Literal(u16),
    Parameter(u16),
    Symbol(String),
}

impl SqlToken {
    /// Returns whether this is one of some names or symbols, in any case.
    pub(super) fn is(&self, words: &[&str]) -> bool {
        let (Self::Name(text, _) | Self::Symbol(text)) = self else { return false };
        is_one_of(text, words)
    }

    /// Returns whether this token gives the type of an operand, considering its outer neighbour.
    fn is_operand(&self, neighbour: Option<&Self>) -> bool {
        let touches = |operators: &[&str]| neighbour.is_some_and(|token| token.is(operators));
        let is_number = matches!(self, Self::Literal(NUMBER) | Self::Parameter(NUMBER));
        !touches(&TEXT_OPERATORS) && (is_number || !touches(&NUMBER_OPERATORS))
    }
}

/// A comparison of two columns or constants. Each is listed in both directions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SimpleComparison {
    pub(super) left: SqlToken,
    pub(super) right: SqlToken,
    pub(super) is_ordering: bool,
}

pub(super) struct QueryText {
    tokens: Vec<SqlToken>,
    /// See [`ShardedSql::names_in`].
    pub(super) names: BTreeSet<String>,
    pub(super) comparisons: BTreeSet<SimpleComparison>,
    /// Whether a subquery or a natural join lets one name belong to several tables.
    pub(super) shares_names: bool,
    pub(super) sorted: SortedTerms,
    pub(super) paths: Vec<ComparedPath>,
    /// An integer in the query that SQLite takes for a float.
    pub(super) rounded_integer: Option<String>,
}

impl ShardedSql {
    /// Returns the identifiers and keywords of a query as it spells them, and `*` if it selects all
    /// columns of some table.
    #[doc(hidden)]
    pub fn names_in(query: &str) -> BTreeSet<String> {
        names(&tokenize(query, &SqlParameters::default()))
    }
}

impl QueryText {
    pub(super) fn new(query: &str, parameters: &SqlParameters) -> Self {
        let (sorted, paths) = (SortedTerms::of(query), ComparedPath::all_in(query, parameters));
        let texts = token_texts(query);
        let is_rounded =
            |pair: &&[(_, &str)]| pair[0].1 != "-" && is_large_integer(pair[1].1.as_bytes());
        let rounded_integer = texts.windows(2).find(is_rounded).map(|pair| pair[1].1.to_owned());
        Self { sorted, paths, rounded_integer, ..Self::without_terms(query, parameters) }
    }

    /// Leaves `sorted`, `paths` and `rounded_integer` empty.
    pub(super) fn without_terms(query: &str, parameters: &SqlParameters) -> Self {
        let tokens = tokenize(query, parameters);
        let comparisons = comparisons(&tokens);
        let scopes = tokens.iter().filter(|token| token.is(&["SELECT", "NATURAL"])).count();
        let (sorted, paths, rounded_integer) = Default::default();
        let (names, shares_names) = (names(&tokens), scopes > 1);
        Self { names, tokens, comparisons, shares_names, sorted, paths, rounded_integer }
    }

    /// Returns the comparisons, with `column` in place of each `alias` that `is_alias` accepts and
    /// that the query defines only as `column AS alias`.
    pub(super) fn comparisons_of_sources(
        &self,
        is_alias: impl Fn(&str) -> bool,
    ) -> Vec<SimpleComparison> {
        let (mut sources, mut depth) = (BTreeMap::new(), 0);
        for window in self.tokens.windows(4) {
            depth += i32::from(window[0].is(&["("])) - i32::from(window[0].is(&[")"]));
            if let [before, source, word, SqlToken::Name(alias, None)] = window
                && word.is(&["AS"])
            {
                let is_column = before.is(&COLUMN_STARTS) && matches!(source, SqlToken::Name(..));
                sources
                    .entry(alias.to_ascii_lowercase())
                    .and_modify(|earlier| *earlier = None)
                    .or_insert_with(|| (is_column && is_alias(alias)).then_some((source, depth)));
            }
        }
        let source = |token: &SqlToken| {
            let SqlToken::Name(name, qualifier) = token else { return token.clone() };
            let found = sources.get(&name.to_ascii_lowercase()).copied().flatten();
            // Only the aliases of a subquery can be qualified.
            let found = found.filter(|(_, depth)| qualifier.is_none() || *depth > 0);
            found.map_or(token, |(source, _)| source).clone()
        };
        let resolve = |pair: &SimpleComparison| SimpleComparison {
            left: source(&pair.left),
            right: source(&pair.right),
            is_ordering: pair.is_ordering,
        };
        self.comparisons.iter().map(resolve).collect()
    }

    /// Returns whether the query gives something this name with `AS`.
    pub(super) fn defines(&self, name: &str) -> bool {
        self.tokens.windows(2).any(|pair| pair[0].is(&["AS"]) && pair[1].is(&[name]))
    }

    /// Returns whether the query may refer to a column of this name without naming its table.
    pub(super) fn uses_unqualified(&self, name: &str) -> bool {
        (1..self.tokens.len()).any(|place| {
            let token = &self.tokens[place];
            matches!(token, SqlToken::Name(_, None))
                && token.is(&[name, "NATURAL"])
                && !self.tokens[place - 1].is(&["AS", "FROM", "JOIN"])
                && !self.tokens.get(place + 1).is_some_and(|next| next.is(&["(", "BY"]))
        })
    }

    /// Returns the unqualified names in each subquery that names a table.
    pub(super) fn subqueries_of(&self, table: &str) -> Vec<BTreeSet<&str>> {
        let (mut open, mut found) = (Vec::<(BTreeSet<&str>, bool)>::new(), Vec::new());
        for token in &self.tokens {
            if token.is(&["("]) {
                open.push(Default::default());
            } else if let Some((names, has_table)) = open.pop_if(|_| token.is(&[")"])) {
                open.last_mut().into_iter().for_each(|(outer, _)| outer.extend(&names));
                found.extend(has_table.then_some(names));
            } else if let (SqlToken::Name(name, None), Some(innermost)) = (token, open.last_mut()) {
                innermost.0.insert(name);
                innermost.1 |= token.is(&[table]);
            }
        }
        found
    }

    /// Returns whether the query may need only the first rows of an order. To read all of them, a
    /// scan and a sort are faster than an index.
    pub(super) fn may_stop_early(&self) -> bool {
        self.tokens.iter().any(|token| token.is(&["LIMIT", "min", "max"]))
    }

    /// Returns whether some rows in any order may be enough, as for `LIMIT` or `EXISTS`. SQLite
    /// reports a limit only to a table that receives all of the query's conditions.
    pub(super) fn may_need_any_row(&self) -> bool {
        self.shares_names || self.tokens.iter().any(|token| token.is(&["LIMIT"]))
    }

    pub(super) fn has_star(&self) -> bool {
        self.names.contains("*")
    }

    /// Returns a table's name and the words after it, which include its aliases.
    pub(super) fn aliases(&self, table: &str) -> BTreeSet<&SqlToken> {
        let words = || self.tokens.iter().filter(|token| !token.is(&["AS"]));
        let pairs = words().zip(words().skip(1));
        let pairs = pairs.filter(|(name, _)| name.is(&[table]));
        pairs.flat_map(|(name, alias)| [name, alias]).collect()
    }

    /// Returns whether a column of this name is tested for equality with a parameter.
    pub(super) fn equals_parameter(&self, column: &str) -> bool {
        self.comparisons.iter().any(|SimpleComparison { left, right, is_ordering }| {
            !is_ordering && matches!(right, SqlToken::Parameter(_)) && left.is(&[column])
        })
    }
}

fn comparisons(tokens: &[SqlToken]) -> BTreeSet<SimpleComparison> {
    let mut comparisons = BTreeSet::new();
    let mut add = |one: &SqlToken, other: &SqlToken, is_ordering| {
        for (left, right) in [(one.clone(), other.clone()), (other.clone(), one.clone())] {
            comparisons.insert(SimpleComparison { left, right, is_ordering });
        }
    };
    let mut is_in_using = false;
    for (place, token) in tokens.iter().enumerate() {
        is_in_using = token.is(&["USING"]) || is_in_using && !token.is(&[")"]);
        let is_ordering = token.is(&["<", "<=", ">", ">=", "BETWEEN"]);
        let (before, after) = (&tokens[..place], &tokens[place + 1..]);
        let is_case = token.is(&["WHEN"]) && matches!(before, [.., word, _] if word.is(&["CASE"]));
        if is_in_using {
            add(token, token, false);
        } else if (is_ordering || is_case || token.is(&["=", "==", "!=", "<>", "IN", "IS"]))
            && let Some((left, right)) = operands(before, after)
        {
            add(left, right, is_ordering);
        }
    }
    comparisons
}

/// Refuses an order between a key's value and a number, which SQLite would compare as text.
pub(crate) fn refuse_number_against_value(
    query: &str,
    parameters: &SqlParameters,
    has_other_tables: bool,
) -> Result<(), SqlError> {
    if !query.as_bytes().windows(5).any(|word| word.eq_ignore_ascii_case(b"value")) {
        return Ok(());
    }
    let text = QueryText::without_terms(query, parameters);
    let views =
        Vec::from_iter(["kv", "kv_raw", "kv_history"].into_iter().flat_map(|it| text.aliases(it)));
    let has_other_values = has_other_tables
        || text.defines("value")
        || text.names.iter().any(|name| name.ends_with("_each") || name.ends_with("_tree"));
    let is_refused = |SimpleComparison { left, right, is_ordering }: &SimpleComparison| {
        let is_value = match left {
            SqlToken::Name(_, Some(table)) => views.iter().any(|alias| alias.is(&[table])),
            _ => !views.is_empty() && !has_other_values,
        };
        *is_ordering
            && is_value
            && left.is(&["value"])
            && matches!(right, SqlToken::Literal(NUMBER) | SqlToken::Parameter(NUMBER))
    };
    (!text.comparisons.iter().any(is_refused)).ok_or_else(|| {
        let problem = "`value` holds text, but the query compares it with a number; write \
                       CAST(value AS NUMERIC) or counter(value) to compare by value";
        SqlError::InvalidSql(problem.to_owned())
    })
}

fn names(tokens: &[SqlToken]) -> BTreeSet<String> {
    let name = |pair: &[SqlToken]| match &pair[1] {
        SqlToken::Name(name, _) => Some(name.clone()),
        token => {
            let starts_column = pair[0].is(&COLUMN_STARTS) || pair[0].is(&["."]);
            (starts_column && token.is(&["*"])).then(|| "*".to_owned())
        }
    };
    tokens.windows(2).filter_map(name).collect()
}

/// Returns the operands on both sides of an operator. Of a list or range, the first value counts.
fn operands<'a>(
    before: &'a [SqlToken],
    after: &'a [SqlToken],
) -> Option<(&'a SqlToken, &'a SqlToken)> {
    let mut before = before.iter().rev().skip_while(|token| token.is(&["NOT"]));
    let fillers = ["NOT", "(", "SELECT", "DISTINCT", "FROM", "+", "."];
    let mut after = after.iter().skip_while(|token| token.is(&fillers));
    let (left, right, following) = (before.next()?, after.next()?, after.next());
    let is_call = following.is_some_and(|token| token.is(&["("]));
    if is_call && right.is(&["datetime"]) || right.is(&["current_timestamp"]) {
        return left.is_operand(before.next()).then_some((left, &COMPUTED_TIME));
    }
    let is_computed = right.is(&["-"])
        || is_call && right.is(&NUMBER_FUNCTIONS)
        || following.is_some_and(|token| token.is(&NUMBER_OPERATORS));
    (left.is_operand(before.next()) && (is_computed || right.is_operand(following) && !is_call))
        .then_some((left, if is_computed { &COMPUTED_NUMBER } else { right }))
}

/// Stands for any expression whose result is a number.
static COMPUTED_NUMBER: SqlToken = SqlToken::Literal(NUMBER);
static COMPUTED_TIME: SqlToken = SqlToken::Literal(TEXT | SQLITE_TIME);

/// Gives the `value` in `SELECT value FROM json_each(?)` the type of the list's first item.
fn type_list_items(tokens: &mut [SqlToken], argument: Option<ValueRef<'_>>) {
    let Some(ValueRef::Text([b'[', list @ ..])) = argument else { return };
    let flags = match list.trim_ascii_start() {
        [b'0'..=b'9' | b'-', ..] => NUMBER,
        [b'"', rest @ ..] => {
            type_flags(ValueRef::Text(rest.split(|byte| *byte == b'"').next().unwrap_or(rest)))
        }
        _ => return,
    };
    if let [.., item, _, function, _] = tokens
        && item.is(&["value"])
        && function.is(&["json_each"])
    {
        *item = SqlToken::Literal(flags);
    }
}

/// Returns the offset and the text of each token, without spaces and comments.
pub(super) fn token_texts(query: &str) -> Vec<(usize, &str)> {
    let (mut tokens, mut offset) = (Vec::new(), 0);
    while let Some(first) = query[offset..].chars().next() {
        let text = &query[offset..][..token_bytes(first, &query[offset..])];
        if !(first.is_ascii_whitespace() || text.starts_with("--") || text.starts_with("/*")) {
            tokens.push((offset, text));
        }
        offset += text.len();
    }
    tokens
}

/// Returns whether a token is one of some words or symbols, in any case.
pub(super) fn is_one_of(token: &str, words: &[&str]) -> bool {
    words.iter().any(|word| token.eq_ignore_ascii_case(word))
}

/// Returns whether a token is a keyword or a name, which may be quoted.
pub(super) fn is_name(token: &str) -> bool {
    token.starts_with(|first: char| {
        is_word(first) && !first.is_ascii_digit() && first != '$' || "\"`[".contains(first)
    })
}

fn tokenize(query: &str, parameters: &SqlParameters) -> Vec<SqlToken> {
    let (mut tokens, mut last_parameter) = (Vec::new(), 0_usize);
    for (_, text) in token_texts(query) {
        let first = text.chars().next().unwrap_or_default();
        let inner = || text.get(1..text.len() - 1).unwrap_or_default();
        let token = match first {
            '\'' => {
                let value = ValueRef::Text(inner().as_bytes());
                type_list_items(&mut tokens, Some(value));
                SqlToken::Literal(type_flags(value))
            }
            '"' => qualified(inner().replace("\"\"", "\""), &mut tokens),
            '`' | '[' => qualified(inner().to_owned(), &mut tokens),
            '0'..='9' => SqlToken::Literal(NUMBER),
            '?' | ':' | '@' | '$' => {
                let number = text[1..].parse().unwrap_or(last_parameter.saturating_add(1));
                last_parameter = last_parameter.max(number);
                let value = parameters.get(number, text).map(value_ref);
                type_list_items(&mut tokens, value);
                SqlToken::Parameter(value.map_or(0, type_flags))
            }
            _ if is_word(first) => qualified(text.to_owned(), &mut tokens),
            _ => SqlToken::Symbol(text.to_owned()),
        };
        tokens.push(token);
    }
    tokens
}

/// Makes a name, and takes its qualifier from the end of the earlier tokens.
fn qualified(name: String, tokens: &mut Vec<SqlToken>) -> SqlToken {
    let table = match &tokens[..] {
        [.., SqlToken::Name(table, _), dot] if dot.is(&["."]) => table.clone(),
        _ => return SqlToken::Name(name, None),
    };
    tokens.truncate(tokens.len() - 2);
    SqlToken::Name(name, Some(table))
}

fn is_word(character: char) -> bool {
    !character.is_ascii() || character.is_ascii_alphanumeric() || matches!(character, '_' | '$')
}

/// Returns the length of the token or comment at the start of `text`.
fn token_bytes(first: char, text: &str) -> usize {
    let through = |start: usize, close: &str| {
        text[start..].find(close).map_or(text.len(), |place| start + place + close.len())
    };
    match first {
        _ if text.starts_with("--") => through(2, "\n"),
        _ if text.starts_with("/*") => through(2, "*/"),
        '[' => through(1, "]"),
        '\'' | '"' | '`' => {
            let mut end = 0;
            // A doubled quote continues the token.
            while text[end..].starts_with(first) {
                end = through(end + 1, &text[..1]);
            }
            end
        }
        _ if is_word(first) || matches!(first, '?' | ':' | '@') => {
            let continues = |next: char| is_word(next) || next == '.' && first.is_ascii_digit();
            text.len() - text[first.len_utf8()..].trim_start_matches(continues).len()
        }
        _ => LONG_SYMBOLS.into_iter().find(|symbol| text.starts_with(symbol)).map_or(1, str::len),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_exclude_strings_and_comments_wherever_the_text_ends() {
        let query = "SELECT t.é, \"a\"\"é\", [b c], 'no''no', count(*), 1.5*?2 /* no */ -- no";
        let names = Vec::from_iter(ShardedSql::names_in(query));
        assert_eq!(names, ["a\"é", "b c", "count", "é"]);
        for (end, _) in query.char_indices() {
            assert!(!QueryText::new(&query[..end], &().into()).names.contains("no"));
        }
    }
}
