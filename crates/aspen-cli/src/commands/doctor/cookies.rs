//! Findings about a rotation of the cookie.

use aspen_core::NodeId;
use aspen_core::request::access::{CookieReport, CookieUser};

use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use crate::commands::backup::shown::utc;

pub(super) fn examine(reports: &[(NodeId, CookieReport)]) -> Vec<Finding> {
    let cookies = reports.iter().map(|(node, report)| match report.secondary {
        Some(secondary) => {
            format!("node {node} has {:08x} and also accepts {secondary:08x}", report.primary)
        }
        None => format!("node {node} has {:08x}", report.primary),
    });
    let cookies = cookies.collect::<Vec<_>>().join("; ");
    let all = || reports.iter().map(|(_, report)| report);
    let is_accepted = |cookie| all().all(|it| it.primary == cookie || it.secondary == Some(cookie));
    let mut findings = Vec::new();
    if !all().all(|report| is_accepted(report.primary)) {
        let problem =
            format!("nodes refuse each other's tickets, as their cookies differ: {cookies}");
        let action = "give every node both cookies, as `cookie` and `secondary_cookie`";
        findings.push(Warning.of("cookie_mismatch", problem, action));
    } else if all().any(|report| report.secondary.is_some()) {
        let action = "once every node has the new cookie as `cookie` and nobody uses the old one, \
                      remove `secondary_cookie`";
        findings.push(Note.of(
            "cookie_rotation",
            format!("the cookie is being rotated: {cookies}"),
            action,
        ));
    }
    for (node, report) in reports {
        findings.extend(report.users.iter().map(|user| secondary_use(*node, user)));
    }
    findings
}

fn secondary_use(node: NodeId, user: &CookieUser) -> Finding {
    let (who, action) = match &user.name {
        Some(name) => (format!("ticket {name}"), format!("`aspen ticket reissue {name}`")),
        None => (format!("unnamed ticket {}", user.ticket), "`aspen ticket`".to_owned()),
    };
    let (severity, when) = match user.connections {
        0 => (Note, format!("was last used at {}", utc(user.last_ms))),
        _ => (Warning, "is in use".to_owned()),
    };
    let problem =
        format!("{who} of the secondary cookie {when} on node {node}, from {}", user.address);
    let action =
        format!("once every node has the new cookie as `cookie`, replace it with {action}");
    severity.of("secondary_cookie_used", problem, action)
}
