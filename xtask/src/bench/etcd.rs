//! The command line of etcd's members.

use std::path::Path;

/// Backend quota: the default of 2 GiB would end long runs.
const QUOTA_BYTES: u64 = 8 << 30;

/// Returns the arguments of the member at index `member`.
pub(super) fn member_arguments(
    dir: &Path,
    member: usize,
    clients: &[String],
    peers: &[String],
) -> Vec<String> {
    let (client, peer) = (&clients[member], &peers[member]);
    let all = peers.iter().enumerate().map(|(index, peer)| format!("n{index}={peer}"));
    let all: Vec<String> = all.collect();
    let data = dir.join(format!("n{member}"));
    let flags = [
        ("--name", format!("n{member}")),
        ("--data-dir", data.display().to_string()),
        ("--listen-client-urls", client.clone()),
        ("--advertise-client-urls", client.clone()),
        ("--listen-peer-urls", peer.clone()),
        ("--initial-advertise-peer-urls", peer.clone()),
        ("--initial-cluster", all.join(",")),
        ("--initial-cluster-token", "bench".to_string()),
        ("--initial-cluster-state", "new".to_string()),
        ("--quota-backend-bytes", QUOTA_BYTES.to_string()),
    ];
    flags.into_iter().flat_map(|(flag, value)| [flag.to_string(), value]).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn every_member_knows_all_peers_and_its_own_addresses() {
        let clients = ["http://c0".to_string(), "http://c1".to_string()];
        let peers = ["http://p0".to_string(), "http://p1".to_string()];
        let arguments = member_arguments(Path::new("d"), 1, &clients, &peers).join(" ");
        assert!(arguments.contains("--initial-cluster n0=http://p0,n1=http://p1"), "{arguments}");
        assert!(arguments.contains("--listen-client-urls http://c1"), "{arguments}");
        assert!(arguments.contains("--data-dir d/n1"), "{arguments}");
    }
}
