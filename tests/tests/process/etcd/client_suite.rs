//! The tests of the crate `etcd-client`, in the version that `bench/peer-etcd` uses.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;

use super::auth::add_users;
use super::endpoint::cluster;
use crate::isolation::isolated;
use crate::shell::{output, with};

/// Member changes are not supported.
const SKIPPED: [&str; 1] = ["--skip=test_cluster"];

/// Returns the test programs. Only the first call needs the network.
fn build() -> Vec<PathBuf> {
    let cargo = |arguments: &str, manifest: &Path| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("etcd-client"));
        let text =
            output(cargo.args(arguments.split(' ')).arg("--manifest-path").arg(manifest)).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Json>>()
    };
    let peer = Path::new(env!("CARGO_MANIFEST_DIR")).join("../bench/peer-etcd/Cargo.toml");
    let metadata = cargo("metadata --locked --format-version=1", &peer);
    let package =
        metadata[0]["packages"].as_array().unwrap().iter().find(|it| it["name"] == "etcd-client");
    let manifest = Path::new(package.unwrap()["manifest_path"].as_str().unwrap());
    let built =
        cargo("build --locked --test=client --test=namespace --message-format=json", manifest);
    built.iter().filter_map(|message| Some(message["executable"].as_str()?.into())).collect()
}

#[test]
#[ignore = "needs protoc, and builds etcd-client"]
fn process_the_tests_of_etcd_client_pass() {
    let suites = build();
    assert_eq!(suites.len(), 2);
    // They expect port 2379, a root user and short-lived tokens.
    isolated("etcd::client_suite::process_the_tests_of_etcd_client_pass", async {
        let flags = "--etcd-listen-client-urls http://127.0.0.1:2379 --etcd-auth-token-ttl 3";
        let (_cluster, [endpoint]) = cluster(flags).await;
        add_users(endpoint, "YQ==", "");
        for suite in suites {
            let mut suite = Command::new(suite);
            suite.args(SKIPPED).args(["--include-ignored", "--test-threads=1"]);
            print!("{}", with("... ok", output(&mut suite).unwrap()).unwrap());
        }
    });
}
