//! The manual's lists of requests and decisions against what exists. A test of `aspen-node` does
//! the same for metrics, which only a running node can list.

use super::Finding;
use super::tree::Tree;

const REQUESTS: &str = "crates/aspen-core/src/request/table.rs";
const FORMAT: &str = "docs/format.md";
const MONITORING: &str = "docs/monitoring.md";
const DECISIONS: &str = "docs/decisions.md";

pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut require = |page: &str, text: String, what: &str| {
        if !list_in(tree, page).is_some_and(|list| list.contains(&text)) {
            findings.push(Finding::error(page, format!("does not list {what}: add {text:?}")));
        }
    };
    for (id, label) in tree.text(REQUESTS).unwrap_or_default().lines().filter_map(request_in) {
        require(FORMAT, format!("\n| {id} |"), "a request");
        require(MONITORING, format!("`{label}`"), "a kind of request");
    }
    let decisions = tree.text(DECISIONS).unwrap_or_default();
    for title in decisions.lines().filter_map(|line| line.strip_prefix("### ")) {
        require(DECISIONS, format!("](#{})", anchor(title)), "a decision");
    }
    findings
}

/// Other tables of the formats have numbered rows too.
fn list_in<'a>(tree: &'a Tree, page: &str) -> Option<&'a str> {
    let text = tree.text(page)?;
    if page == FORMAT {
        text.split_once("### Encoded requests")?.1.split("\n#").next()
    } else {
        Some(text)
    }
}

/// Returns the id and the label, if the line starts a row of the table of requests.
fn request_in(line: &str) -> Option<(u16, &str)> {
    let (id, rest) = line.trim_start().split_once(" \"")?;
    Some((id.parse().ok()?, rest.split_once('"')?.0))
}

fn anchor(title: &str) -> String {
    let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages_at_fault(format: &str, monitoring: &str, index: &str) -> Vec<String> {
        let decisions = format!("{index}\n### QUIC's `ACK`s\n");
        let tree = Tree::of([
            (REQUESTS, "    7 \"get_time\" Read Local any: GetTime => u64;"),
            (FORMAT, format),
            (MONITORING, monitoring),
            (DECISIONS, &decisions),
        ]);
        check(&tree).into_iter().map(|finding| finding.place).collect()
    }

    #[test]
    fn each_list_must_be_complete() {
        assert!(
            pages_at_fault("### Encoded requests\n| 7 | time", "`get_time`", "[a](#quics-acks)")
                .is_empty()
        );
        let incomplete =
            pages_at_fault("\n| 7 | other\n### Encoded requests\n| 17 | time", "`get_times`", "");
        assert_eq!(incomplete, [FORMAT, MONITORING, DECISIONS]);
    }
}
