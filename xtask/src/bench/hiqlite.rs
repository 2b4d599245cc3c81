//! The command line of hiqlite's nodes, which its driver runs.

use std::path::Path;

/// Returns the arguments of the node at index `member`.
pub(super) fn member_arguments(
    dir: &Path,
    member: usize,
    clients: &[String],
    peers: &[String],
) -> Vec<String> {
    vec![
        "node".to_owned(),
        format!("--id={}", member + 1),
        format!("--data-dir={}", dir.join(format!("n{member}")).display()),
        format!("--api={}", clients.join(",")),
        format!("--raft={}", peers.join(",")),
    ]
}
