//! Conditions on the tags of time series, such as `host=a,b`.

use std::collections::BTreeSet;
use std::str::FromStr;

use aspen_core::InvalidRequest;
use aspen_layers::time_series::{Matcher, Selector, Series, TimeSeries, TimeSeriesError};

const QUOTING: &str = r#"put each value in double quotes, as in site="Marlow, North","Ashby""#;

/// `host=a,b`, `host!=a`, `host` or `!host`. A value in double quotes is a JSON string.
///
/// A comma may also be part of a value, so a condition is usable only through [`selector`] and
/// [`matching`], which refuse it if the stored series give it both meanings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagCondition {
    matcher: Matcher,
    /// The tag and the whole text of a list without quotes.
    unsplit: Option<(String, String)>,
}

impl FromStr for TagCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (tag, is_negated, list) = match text.split_once('=') {
            Some((tag, list)) => (tag.trim_end_matches('!'), tag.ends_with('!'), Some(list)),
            None => (text.strip_prefix('!').unwrap_or(text), text.starts_with('!'), None),
        };
        if tag.is_empty() || tag.starts_with('!') {
            return Err("expected TAG=VALUE, TAG!=VALUE, TAG or !TAG".to_owned());
        }
        let matcher = match list {
            Some(list) => Matcher::In { tag: tag.to_owned(), values: parse_values(list)? },
            None => Matcher::Exists { tag: tag.to_owned() },
        };
        let unsplit = list.filter(|list| list.contains(',') && !list.starts_with('"'));
        Ok(Self {
            matcher: if is_negated { Matcher::Not(Box::new(matcher)) } else { matcher },
            unsplit: unsplit.map(|list| (tag.to_owned(), list.to_owned())),
        })
    }
}

fn parse_values(list: &str) -> Result<BTreeSet<String>, String> {
    let (mut values, mut rest) = (BTreeSet::new(), list);
    loop {
        let (value, after) = if rest.starts_with('"') {
            split_quoted(rest).ok_or_else(|| format!("the quotes are invalid; {QUOTING}"))?
        } else {
            let (value, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
            if value != list && value != value.trim() {
                return Err(format!("{list:?} may be one value or several; {QUOTING}"));
            }
            (value.to_owned(), after)
        };
        values.insert(value);
        let Some(next) = after.strip_prefix(',') else { return Ok(values) };
        rest = next;
    }
}

/// Splits off a JSON string that a comma or the end follows.
fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter();
    let value = strings.next()?.ok()?;
    let after = &text[strings.byte_offset()..];
    (after.is_empty() || after.starts_with(',')).then_some((value, after))
}

fn ambiguous(tag: &str, list: &str) -> InvalidRequest {
    InvalidRequest::new(format!("{list:?} is both a list and a value of tag {tag:?}; {QUOTING}"))
}

/// Returns the selector for the series of a metric that pass all conditions.
///
/// # Errors
/// If a list is also the value of a series' tag, or a read fails.
pub async fn selector(
    collection: &TimeSeries,
    metric: &str,
    conditions: &[TagCondition],
) -> Result<Selector, TimeSeriesError> {
    for (tag, list) in conditions.iter().filter_map(|condition| condition.unsplit.as_ref()) {
        if !collection.series(&Selector::metric(metric).with(tag, list)).await?.is_empty() {
            return Err(ambiguous(tag, list).into());
        }
    }
    let matchers = conditions.iter().map(|condition| condition.matcher.clone());
    Ok(matchers.fold(Selector::metric(metric), Selector::matching))
}

/// Returns the series that pass all conditions.
///
/// # Errors
/// If a list is also the value of a series' tag.
pub fn matching(
    mut all: Vec<Series>,
    conditions: &[TagCondition],
) -> Result<Vec<Series>, InvalidRequest> {
    for (tag, list) in conditions.iter().filter_map(|condition| condition.unsplit.as_ref()) {
        if all.iter().any(|series| series.tag(tag) == Some(list)) {
            return Err(ambiguous(tag, list));
        }
    }
    all.retain(|series| conditions.iter().all(|condition| condition.matcher.matches(series)));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_has_one_meaning_or_is_refused() {
        let hosts = ["a", "b", "a, b", "x!=y", "b,c"];
        let mut all = Vec::from(hosts.map(|host| Series::new("m", [("host", host)]).unwrap()));
        all.push(Series::new("m", [("core", "0")]).unwrap());
        let select = |text: &str| {
            let found = matching(all.clone(), &[text.parse()?]).map_err(|it| it.to_string())?;
            let places = (0..all.len()).filter(|place| found.contains(&all[*place]));
            Ok::<Vec<_>, String>(places.collect())
        };
        for (text, expected) in [
            ("host=a", &[0][..]),
            ("host=a,b", &[0, 1]),
            ("host!=a", &[1, 2, 3, 4, 5]),
            ("host", &[0, 1, 2, 3, 4]),
            ("!host", &[5]),
            ("host=", &[]),
            (r#"host="a, b""#, &[2]),
            (r#"host=a,"b,c""#, &[0, 4]),
            (r#"host="b","c""#, &[1]),
            ("host=x!=y", &[3]),
        ] {
            assert_eq!(select(text).as_deref(), Ok(expected), "{text}");
        }
        for (texts, problem) in [
            (&["", "=a", "!", "!=a", "!host=a"][..], "expected TAG"),
            (&["host=a, b", "host!=a ,b"], "one value or several"),
            (&["host=b,c", "host!=b,c"], "both a list and a value"),
            (&[r#"host="a"#, r#"host="a"b"#], "quotes are invalid"),
        ] {
            for text in texts {
                assert!(select(text).unwrap_err().contains(problem), "{text}");
            }
        }
    }
}
