//! InfluxDB's line protocol: `measurement,tag=a field=1.5,count=2i 1700000000000000000`.

/// The parts of a line, without their escapes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ProtocolLine {
    pub(super) measurement: String,
    pub(super) tags: Vec<(String, String)>,
    /// Each name with its digits, or `None` for a string or a boolean.
    pub(super) fields: Vec<(String, Option<String>)>,
    pub(super) time: Option<String>,
}

/// Returns whether a line is a comment, or the statement with which an export starts.
pub(super) fn is_preamble(line: &str) -> bool {
    line.trim().is_empty() || line.starts_with('#') || line.starts_with("CREATE DATABASE ")
}

/// Returns whether an input starts with a line of this format.
pub(super) fn is_line_protocol(start: &[u8]) -> bool {
    let start = String::from_utf8_lossy(start);
    let first = start.lines().find(|line| !is_preamble(line));
    first.is_some_and(|line| !line.starts_with(['{', '[']) && parse(line).is_some())
}

pub(super) fn parse(line: &str) -> Option<ProtocolLine> {
    let (series, rest) =
        line.trim().split_at_checked(split(line.trim(), ' ', false).next()?.len())?;
    let mut sections = split(rest, ' ', true).filter(|section| !section.is_empty());
    let (fields, time) = (sections.next()?, sections.next());
    let is_valid = sections.next().is_none() && time.is_none_or(|it| it.parse::<i64>().is_ok());
    let mut series = split(series, ',', false);
    let measurement = unescaped(series.next().filter(|_| is_valid)?);
    let tag = |text| pair(text).map(|(name, value)| (name, unescaped(value)));
    let field = |text| {
        let (name, value) = pair(text)?;
        let digits = value.strip_suffix(['i', 'u']).unwrap_or(value);
        let is_text = value.len() > 1 && value.starts_with('"') && value.ends_with('"');
        let is_boolean =
            ["t", "f", "true", "false"].iter().any(|it| value.eq_ignore_ascii_case(it));
        let number = digits.parse::<f64>().is_ok().then(|| digits.to_owned());
        (number.is_some() || is_text || is_boolean).then_some((name, number))
    };
    Some(ProtocolLine {
        measurement,
        tags: series.map(tag).collect::<Option<_>>()?,
        fields: split(fields, ',', true).map(field).collect::<Option<_>>()?,
        time: time.map(str::to_owned),
    })
}

fn pair(text: &str) -> Option<(String, &str)> {
    let name = split(text, '=', false).next()?;
    Some((unescaped(name), text.get(name.len() + 1..)?))
}

/// Splits at each separator that is neither escaped nor, if `has_strings`, in quotes.
fn split(text: &str, separator: char, has_strings: bool) -> impl Iterator<Item = &str> {
    let (mut is_escaped, mut is_quoted) = (false, false);
    text.split(move |character| {
        let is_plain = !is_escaped;
        is_escaped = is_plain && character == '\\';
        is_quoted ^= is_plain && has_strings && character == '"';
        is_plain && !is_quoted && character == separator
    })
}

fn unescaped(text: &str) -> String {
    text.replace("\\,", ",").replace("\\ ", " ").replace("\\=", "=")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_strings_hide_separators() {
        let line =
            parse(r#"a\ b,site=x\,\ y,k\==v n=1i,say="1, \"2\" c=3",ok=T,f\ x=-2e3 17"#).unwrap();
        let text = str::to_owned;
        let fields = [("n", Some("1")), ("say", None), ("ok", None), ("f x", Some("-2e3"))];
        let expected = ProtocolLine {
            measurement: text("a b"),
            tags: vec![(text("site"), text("x, y")), (text("k="), text("v"))],
            fields: fields.map(|(name, value)| (text(name), value.map(text))).to_vec(),
            time: Some(text("17")),
        };
        assert_eq!(line, expected);
        for other in ["time,value", "local time,value", "m v=1 noon", "m,tag v=1", "m v=x 1"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
