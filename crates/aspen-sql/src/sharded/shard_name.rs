//! The meaning of the name `shard` in a query.
//!
//! It must not depend on the number of shards, although only the virtual tables have such a column.
//! So a query that is valid without the column, because `shard` is an alias, runs without it.

/// How a query uses the name `shard`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardName {
    Absent,
    /// It is the column if the query is invalid without that.
    AliasOrColumn,
    /// It is in double quotes, which SQLite would read as a string if there were no such column.
    Column,
}

impl ShardName {
    pub(super) fn in_query(query: &str) -> Self {
        let code = without_strings_and_comments(&query.to_ascii_lowercase());
        let mut words =
            code.split(|character: char| !character.is_alphanumeric() && character != '_');
        if code.contains("\"shard\"") {
            Self::Column
        } else if words.any(|word| word == "shard") {
            Self::AliasOrColumn
        } else {
            Self::Absent
        }
    }
}

fn without_strings_and_comments(mut query: &str) -> String {
    let mut code = String::new();
    while let Some(next) = query.chars().next() {
        let skipped =
            [("'", "'"), ("--", "\n"), ("/*", "*/")].into_iter().find_map(|(open, close)| {
                Some(query.strip_prefix(open)?.split_once(close).map_or("", |(_, rest)| rest))
            });
        code.push(if skipped.is_some() { ' ' } else { next });
        query = skipped.unwrap_or(&query[next.len_utf8()..]);
    }
    code
}
