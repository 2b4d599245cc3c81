//! External programs that `cargo xtask test --full` needs.

use crate::check::{Check, Verdict};
use crate::exec::{cargo, is_installed, run};
use crate::failure::{Failure, Outcome};

/// Programs that cargo installs.
const FROM_CARGO: [&str; 3] = ["cargo-nextest", "cargo-deny", "cargo-deb"];

/// Programs of the system, each with the Debian package that has it.
const FROM_SYSTEM: [(&str, &str); 25] = [
    ("c++", "g++"),
    ("chromium", "chromium"),
    ("curl", "curl"),
    ("dpkg", "dpkg"),
    ("dpkg-shlibdeps", "dpkg-dev"),
    ("etcd", "etcd-server"),
    ("etcdctl", "etcd-client"),
    ("etcdutl", "etcd-server"),
    ("firefox-esr", "firefox-esr"),
    ("git", "git"),
    ("ip", "iproute2"),
    ("jq", "jq"),
    ("nft", "nftables"),
    ("nginx", "nginx-light"),
    ("openssl", "openssl"),
    ("patroni", "patroni"),
    ("promtool", "prometheus"),
    ("protoc", "protobuf-compiler libprotobuf-dev"),
    ("socat", "socat"),
    ("sysctl", "procps"),
    ("systemd-analyze", "systemd"),
    ("systemd-sysusers", "systemd"),
    ("tmux", "tmux"),
    ("unshare", "util-linux"),
    ("xz", "xz-utils"),
];

/// Programs that Debian does not have, or only in a version that is too old.
const FROM_ELSEWHERE: [&str; 9] = [
    "iroh-relay",
    "kube-apiserver",
    "kube-controller-manager",
    "minio",
    "node",
    "npm",
    "rclone",
    "schemathesis",
    "weed",
];

/// Installs what cargo can install, and fails with the names of the other missing programs.
pub(crate) const TOOLS: Check = Check {
    id: "tools",
    name: "external programs",
    run: |_| {
        require_from_system(is_installed)?;
        if let Some(program) = FROM_ELSEWHERE.into_iter().find(|program| !is_installed(program)) {
            return Err(Failure::new(format!("not on the PATH: {program}; see docs/testing.md")));
        }
        FROM_CARGO.into_iter().try_for_each(install)?;
        Ok(Verdict::Passed)
    },
};

/// Runs `cargo install` unless the program is on the PATH.
pub(crate) fn install(program: &str) -> Outcome {
    if is_installed(program) {
        return Ok(());
    }
    run(&mut cargo(["install", "--locked", program])).map_err(|error| {
        Failure::of(format!("`{program}` is missing and cannot be installed"), error)
    })
}

fn require_from_system(is_installed: impl Fn(&str) -> bool) -> Outcome {
    let missing = FROM_SYSTEM.into_iter().filter(|(program, _)| !is_installed(program));
    let (programs, mut packages): (Vec<&str>, Vec<&str>) = missing.unzip();
    if programs.is_empty() {
        return Ok(());
    }
    packages.dedup();
    let (programs, packages) = (programs.join(", "), packages.join(" "));
    Err(Failure::new(format!(
        "not on the PATH: {programs}; on Debian, run `apt-get install {packages}`"
    )))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn every_missing_program_is_named_with_its_package() {
        require_from_system(|_| true).unwrap();
        let missing = require_from_system(|it| it != "promtool" && !it.starts_with("systemd"));
        assert_eq!(
            missing.unwrap_err().to_string(),
            "not on the PATH: promtool, systemd-analyze, systemd-sysusers; on Debian, run \
             `apt-get install prometheus systemd`"
        );
    }
}
