//! The meaning of the name `shard` in a query.
//!
//! It must not depend on the number of shards, although only the virtual tables have such a column.
//! So a query that is valid without the column, because `shard` is an alias, runs without it.

pub(super) fn names_shard(query: &str) -> bool {
    let code = without_strings_and_comments(&query.to_ascii_lowercase());
    let mut words = code.split(|character: char| !character.is_alphanumeric() && character != '_');
    words.any(|word| word == "shard")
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
