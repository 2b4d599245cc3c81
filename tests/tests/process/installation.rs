//! The walk through `docs/installation.md`: from the Debian package to an alert that fires.
//!
//! Each host has a root directory of its own. The test stands in for systemd: it runs the command
//! of the installed unit, and waits until that says that it is ready.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use aspen_tests::{cargo, program};
use serde_json::json;

use crate::hosts;
use crate::isolation::isolated;
use crate::shell::{
    Daemon, PATIENCE, are_installed, eventually, output, read, scrape, wait_for_voters, with,
};

static PAGE: LazyLock<String> = LazyLock::new(|| {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/installation.md"))
        .unwrap()
});
const UNIT: &str = "usr/lib/systemd/system/aspen.service";

struct Host {
    id: u64,
    root: PathBuf,
}

impl Host {
    fn install(dir: &Path, id: u64, package: &Path) -> Self {
        let host = Self { id, root: dir.join(id.to_string()) };
        fs::create_dir_all(host.root.join("var/lib/dpkg")).unwrap();
        host.dpkg("--install", package);
        host
    }

    fn dpkg(&self, action: &str, what: &Path) {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg("--root").arg(&self.root).arg("--log").arg(self.root.join("dpkg.log"));
        // Images for containers tell dpkg to leave out manual pages.
        dpkg.args(["--force-depends", "--force-script-chrootless", "--path-include=*", action]);
        output(dpkg.arg(what)).unwrap();
    }

    /// A shell on the host for a line, with its paths below the host's root.
    fn shell(&self, line: &str) -> Command {
        let root = self.root.display();
        let mut shell = hosts::on(self.id, Path::new("sh"));
        shell.env("PATH", format!("{root}/usr/bin:/usr/bin:/bin"));
        shell.args(["-ec", &line.replace("sudo ", "").replace(" /", &format!(" {root}/"))]);
        shell
    }

    /// Runs the lines of the page that have these parts, in one shell.
    fn follow(&self, parts: &[&str]) -> Result<String, String> {
        let line = |part: &&str| PAGE.lines().find(|line| line.contains(part)).unwrap();
        output(&mut self.shell(&parts.iter().map(line).collect::<Vec<_>>().join("\n")))
    }

    fn start(&self) -> Daemon {
        let (unit, socket) = (read(&self.root.join(UNIT)).unwrap(), self.root.join("notify"));
        let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
        let _ = fs::remove_file(&socket);
        let systemd = UnixDatagram::bind(&socket).unwrap();
        let mut shell =
            self.shell(&format!("exec {command} --ops-listen 0.0.0.0:9800 --ops-public"));
        shell
            .env("NOTIFY_SOCKET", socket)
            .env("CREDENTIALS_DIRECTORY", self.root.join("etc/aspen"));
        let (node, mut told) = (Daemon::start(&mut shell, self.root.join("journal")), [0; 7]);
        systemd.set_read_timeout(Some(PATIENCE)).unwrap();
        systemd.recv(&mut told).unwrap();
        assert_eq!(&told, b"READY=1");
        assert!(self.root.join("var/lib/aspen/ticket").exists());
        node
    }
}

fn build_package(dir: &Path, version: &str) -> PathBuf {
    let (mut xtask, package) = (cargo(), dir.join(format!("{version}.deb")));
    xtask.args(["xtask", "deb", "--programs"]).arg(program("aspen").parent().unwrap());
    xtask.args([
        "--",
        "--offline",
        "--fast",
        "--compress-system",
        "-Z",
        "gzip",
        "--deb-version",
        version,
    ]);
    output(xtask.arg("--output").arg(&package)).unwrap();
    package
}

#[test]
#[ignore = "needs cargo-deb"]
fn process_three_hosts_in_ten_minutes() {
    if !are_installed(&["dpkg", "cargo-deb", "systemd-sysusers"]) {
        return;
    }
    isolated("installation::process_three_hosts_in_ten_minutes", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let package = build_package(dir.path(), "1");
        let hosts = [1, 2, 3].map(|id| Host::install(dir.path(), id, &package));
        check_files(&hosts[0].root);
        let cookie = read(&hosts[0].root.join("etc/aspen/cookie")).unwrap();
        let init = PAGE.lines().find(|line| line.starts_with("sudo aspen-node init")).unwrap();
        let mut init = hosts[0].shell(init).spawn().unwrap();
        let [_first, _second, third] = hosts.each_ref().map(|host| {
            fs::write(host.root.join("etc/aspen/cookie"), &cookie).unwrap();
            host.follow(&[&format!("'id = {}", host.id)]).unwrap();
            host.start()
        });
        assert!(init.wait().unwrap().success());
        wait_for_voters(
            &eventually(|| read(&hosts[0].root.join("var/lib/aspen/ticket"))),
            &[1, 2, 3],
        );
        let used = || hosts[2].follow(&["export ASPEN_TICKET", "aspen kv set", "aspen top --once"]);
        eventually(|| with("3     online", used()?));

        drop(third);
        let metrics = eventually(|| with("aspen_net_peers_online 1\n", scrape("10.88.0.1:9800")?));
        if are_installed(&["promtool"]) {
            see_alert_fire(&hosts[0].root, &metrics);
        }

        let host = &hosts[2];
        host.dpkg("--install", &build_package(dir.path(), "2"));
        assert_eq!(read(&host.root.join("etc/aspen/cookie")).unwrap(), cookie);
        let third = host.start();
        eventually(|| with("3     online", used()?));
        drop(third);
        host.dpkg("--purge", Path::new("aspen"));
        let left = ["usr/bin/aspen", "etc/aspen/cookie", "var/lib/aspen/log.redb"];
        assert_eq!(left.map(|it| host.root.join(it).exists()), [false, false, true]);
    });
}

fn check_files(root: &Path) {
    for file in [
        "man/man1/aspen-top.1.gz",
        "man/man1/aspen-node.1.gz",
        "bash-completion/completions/aspen",
        "zsh/vendor-completions/_aspen-node",
        "aspen/dashboard.json",
    ] {
        assert!(
            fs::metadata(root.join("usr/share").join(file)).is_ok_and(|it| it.len() > 100),
            "{file}"
        );
    }
    let cookie = fs::metadata(root.join("etc/aspen/cookie")).unwrap();
    assert_eq!((cookie.len(), cookie.mode() & 0o777), (64, 0o600));
    with("aspen:", read(&root.join("etc/passwd")).unwrap()).unwrap();
    if are_installed(&["systemd-analyze"]) {
        let rating = ["security", "--offline=true", "--threshold=20"];
        output(Command::new("systemd-analyze").args(rating).arg(root.join(UNIT))).unwrap();
    }
}

/// Lets Prometheus' tool evaluate the installed rules over ten minutes of these metrics.
fn see_alert_fire(root: &Path, metrics: &str) {
    let samples =
        metrics.lines().filter(|line| !line.starts_with('#')).filter_map(|it| it.rsplit_once(' '));
    let series =
        samples.map(|(series, value)| json!({"series": series, "values": format!("{value}+0x10")}));
    let firing = |alert: &str, count: u8| {
        let alerts = format!("ALERTS{{alertname='{alert}',alertstate='firing'}}");
        let expr = format!("count({alerts}) or vector(0)");
        json!({"expr": expr, "eval_time": "9m", "exp_samples": [{"labels": "{}", "value": count}]})
    };
    let test = json!({
        "interval": "1m",
        "input_series": series.collect::<Vec<_>>(),
        "promql_expr_test": [firing("AspenPeerDisconnected", 1), firing("AspenReplicaStopped", 0)],
    });
    let tests = json!({"rule_files": ["usr/share/aspen/alerts.yml"], "tests": [test]});
    fs::write(root.join("test.yml"), tests.to_string()).unwrap();
    output(Command::new("promtool").args(["test", "rules"]).arg(root.join("test.yml"))).unwrap();
}
