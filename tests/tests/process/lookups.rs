//! Nodes without a direct path that have all changed their relays, and find each other by look-ups.
//!
//! The services are the test's own, in a network that reaches nothing else.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::process::Command;

use aspen_tests::program;

use crate::isolation::{isolated, run};
use crate::relays::relay;
use crate::shell::{Daemon, aspen, eventually, output, read, serve_http, wait_for_voters, with};

/// `lookup` gets the new relay of the first node, and returns the flags that find it.
async fn find_each_other(lookup: impl FnOnce(&str) -> String) {
    let dir = tempfile::tempdir().unwrap();
    let start = |id, url: &str, flags: &str| {
        let listen = if id == 1 { "127.0.0.1:0" } else { "[::1]:0" };
        let flags = format!("--listen {listen} --reach relay --relay-url {url} {flags}");
        Daemon::node(Command::new(program("aspen-node")), dir.path(), id, &flags)
    };
    let ticket = || eventually(|| read(&dir.path().join("1/ticket")));
    let ((old, url), new) = (relay().await, [relay().await, relay().await]);
    let first = start(1, &url, "--bootstrap");
    let second = start(2, &url, &format!("--peer {}", first.peer()));
    wait_for_voters(&ticket(), &[1, 2]);
    eventually(|| output(&mut aspen(&ticket(), "kv set greeting hello")));
    with("needs a relay", output(&mut aspen(&ticket(), "doctor")).unwrap_err()).unwrap();
    drop((first, second, old));

    let flags = lookup(&new[0].1);
    let _nodes = [start(1, &new[0].1, &flags), start(2, &new[1].1, &flags)];
    assert_eq!(eventually(|| output(&mut aspen(&ticket(), "kv get greeting"))), "hello\n");
}

#[test]
fn process_by_a_pkarr_relay() {
    let lookup = |_: &str| {
        let mut packets = BTreeMap::new();
        let address = serve_http(move |key, packet| {
            packets.extend((!packet.is_empty()).then(|| (key.to_owned(), packet)));
            packets.get(key).cloned()
        });
        format!("--lookup-pkarr http://{address}/pkarr")
    };
    isolated("lookups::process_by_a_pkarr_relay", find_each_other(lookup));
}

#[test]
fn process_by_a_dht() {
    isolated("lookups::process_by_a_dht", async {
        let dht = n0_mainline::Testnet::new(3).await.unwrap();
        find_each_other(|_| format!("--lookup-dht {}", dht.bootstrap.join(","))).await;
    });
}

#[test]
fn process_by_dns() {
    isolated("lookups::process_by_dns", async {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "nameserver 127.0.0.1\n").unwrap();
        run("mount", &format!("--bind {} /etc/resolv.conf", file.path().display()));
        let lookup = |url: &str| {
            let (socket, text) = (UdpSocket::bind("127.0.0.1:53").unwrap(), format!("relay={url}"));
            std::thread::spawn(move || answer_with_text(&socket, &text));
            "--lookup-dns nodes.example.org.".to_owned()
        };
        find_each_other(lookup).await;
    });
}

/// Answers every question with one TXT record (RFC 1035, section 4.1).
fn answer_with_text(socket: &UdpSocket, text: &str) {
    let (mut query, len) = ([0; 512], u8::try_from(text.len()).unwrap());
    while let Ok((_, from)) = socket.recv_from(&mut query) {
        let question = &query[12..][..query[12..].iter().position(|it| *it == 0).unwrap() + 5];
        let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
        let record = [0xc0, 12, 0, 16, 0, 1, 0, 0, 0, 1, 0, len + 1, len];
        socket.send_to(&[&header, question, &record, text.as_bytes()].concat(), from).unwrap();
    }
}
