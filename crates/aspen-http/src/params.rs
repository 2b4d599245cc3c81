//! Parameters in a URL's path and query. Unlike axum's extractors, they allow any bytes.

use std::ops::RangeInclusive;

use aspen_core::{Key, KeyRange, LeaseId};
use aspen_text::fields::parse_lease;
use aspen_text::text::excerpt;
use axum::http::Uri;
use bytes::Bytes;
use percent_encoding::percent_decode_str;

use crate::problem::{Code, Result, invalid};

#[derive(Debug)]
pub(crate) struct Params(Vec<(&'static str, Bytes)>);

impl Params {
    /// Parses a URL that matches `template`. `known` has the query's names, separated by spaces.
    pub(crate) fn parse(template: &'static str, known: &'static str, uri: &Uri) -> Result<Self> {
        let segments = uri.path().splitn(template.split('/').count(), '/');
        let named = template.split('/').zip(segments).filter_map(|(pattern, segment)| {
            Some((pattern.strip_suffix('}')?.trim_start_matches(['{', '*']), decode(segment)))
        });
        let mut params = Self(named.collect());
        for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(name) = known.split_whitespace().find(|known| *known == name) else {
                let expected = if known.is_empty() { "none" } else { known }.replace(' ', ", ");
                let problem = format!("unknown parameter; expected {expected}");
                return Err(invalid(&excerpt(name.as_bytes(), 40), problem));
            };
            if params.get(name).is_some() {
                return Err(invalid(name, "given twice"));
            }
            params.0.push((name, decode(&value.replace('+', " "))));
        }
        Ok(params)
    }

    fn get(&self, name: &str) -> Option<&Bytes> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<Bytes> {
        self.get(name).cloned()
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>> {
        let text = self.get(name).map(|bytes| str::from_utf8(bytes));
        text.transpose().map_err(|_| invalid(name, "expected UTF-8"))
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        self.text(name)?.ok_or_else(|| invalid(name, "missing"))
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool> {
        match self.text(name)? {
            Some("true") => Ok(true),
            Some("false") | None => Ok(false),
            Some(_) => Err(invalid(name, "expected true or false")),
        }
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>> {
        let number = self.text(name)?.map(str::parse).transpose();
        number.map_err(|_| invalid(name, "expected a non-negative integer"))
    }

    pub(crate) fn limit(&self, default: u32, max: u32) -> Result<u32> {
        within("limit", self.number("limit")?.unwrap_or(default.into()), 1..=max)
    }

    pub(crate) fn lease(&self) -> Result<LeaseId> {
        parse_lease(self.required("lease")?).map_err(|problem| invalid("lease", problem))
    }

    pub(crate) fn key(&self) -> Result<Key> {
        Key::new(self.bytes("key").unwrap_or_default()).map_err(|error| invalid("key", error))
    }

    /// Reads `key`, `prefix`, or `from` and `to`. Without any, the range has all keys.
    pub(crate) fn range(&self) -> Result<KeyRange> {
        match ["key", "prefix", "from", "to"].map(|name| self.bytes(name)) {
            [Some(_), None, None, None] => Ok(KeyRange::single(&self.key()?)),
            [None, Some(prefix), None, None] => Ok(KeyRange::prefix(prefix)),
            [None, None, from, end] => Some(KeyRange { start: from.unwrap_or_default(), end })
                .filter(|range| !range.is_empty())
                .ok_or_else(|| invalid("to", "must be greater than `from`")),
            _ => Err(Code::Invalid.because("give only one of a key, a prefix, or `from` and `to`")),
        }
    }
}

pub(crate) fn within(name: &str, number: u64, allowed: RangeInclusive<u32>) -> Result<u32> {
    let number = number.try_into().ok().filter(|number| allowed.contains(number));
    number
        .ok_or_else(|| invalid(name, format!("expected {} to {}", allowed.start(), allowed.end())))
}

fn decode(text: &str) -> Bytes {
    percent_decode_str(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(uri: &'static str) -> Result<Params> {
        Params::parse("/t/{table}/{*key}", "prefix limit", &Uri::from_static(uri))
    }

    #[test]
    fn bytes_are_decoded_once_and_plus_is_a_space_only_in_the_query() {
        let params = parse("/t/a%2Fb//c+%ff/%2541/?prefix=+%2B%00").unwrap();
        assert_eq!(params.required("table").unwrap(), "a/b");
        assert_eq!(params.key().unwrap().as_bytes(), b"/c+\xff/%41/");
        assert_eq!(params.required("prefix").unwrap(), " +\0");
    }

    #[test]
    fn unknown_and_repeated_parameters_are_refused() {
        for uri in ["/t/a/b?prefx=a", "/t/a/b?limit=1&limit=2", "/t/a/b?key=c"] {
            assert_eq!(parse(uri).unwrap_err().code, Code::Invalid, "{uri}");
        }
    }
}
