//! A reader for the JUnit reports of nextest, pytest and Node.js.

use crate::failure::{Failure, Outcome};
use std::path::Path;

/// One run of one test.
pub(crate) struct TestCase {
    /// The test's binary or module.
    pub(crate) class: String,
    pub(crate) name: String,
    pub(crate) seconds: f64,
    pub(crate) failed: bool,
    /// The reason, if it was skipped.
    pub(crate) skipped: Option<String>,
}

/// Reads a report. Fails if it has no tests.
pub(crate) fn read(path: &Path) -> Outcome<Vec<TestCase>> {
    let bytes = std::fs::read(path).map_err(|error| Failure::of(path.display(), error))?;
    let cases = parse(&String::from_utf8_lossy(&bytes));
    if cases.is_empty() { Err(Failure::of(path.display(), "no test has run")) } else { Ok(cases) }
}

/// All three runners escape `<` in text and attributes, so it always starts a tag.
pub(crate) fn parse(xml: &str) -> Vec<TestCase> {
    let case = |element: &str| TestCase {
        class: attribute(element, "classname"),
        name: attribute(element, "name"),
        seconds: attribute(element, "time").parse().unwrap_or_default(),
        failed: element.contains("<failure") || element.contains("<error"),
        skipped: element.split_once("<skipped").map(|(_, tag)| attribute(tag, "message")),
    };
    xml.split("<testcase").skip(1).map(case).collect()
}

/// Returns an attribute of the tag that `text` starts in, or an empty string.
fn attribute(text: &str, name: &str) -> String {
    let tag = text.split('<').next().unwrap_or_default();
    let rest = tag.split_once(&format!(" {name}=\"")).unwrap_or_default().1;
    let value = rest.split('"').next().unwrap_or_default().to_owned();
    [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")]
        .iter()
        .fold(value, |value, (entity, character)| value.replace(entity, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_failures_and_skips_are_told_apart() {
        let cases = parse(
            r#"<testsuite name="all" skipped="1"><testcase classname="m" name="a" time="1.5"/>
            <testcase name="b"><failure message="no">&lt;testcase &lt;skipped</failure></testcase>
            <testcase name="c"><skipped type="skipped" message="x &lt; 3"/></testcase>"#,
        );
        let results = cases.iter().map(|case| (&*case.name, case.failed, case.skipped.as_deref()));
        let expected = [("a", false, None), ("b", true, None), ("c", false, Some("x < 3"))];
        assert_eq!(Vec::from_iter(results), expected);
        assert_eq!((&*cases[0].class, cases[0].seconds), ("m", 1.5));
    }
}
