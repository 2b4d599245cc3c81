//! Linux namespaces, in which a test cuts its own links and fills its own disks.
//!
//! A test that needs them runs itself again inside new namespaces, as their root user, which takes
//! no privilege on most systems. Where this is not allowed, or not on Linux, the test is skipped
//! with a message.

use std::path::{Path, PathBuf};
use std::process::Command;

use aspen_tests::{program, skip, wait_for_cores};

use crate::shell::are_installed;

/// Set in the process that runs inside the namespaces.
const INSIDE: &str = "ASPEN_TEST_ISOLATED";

/// The flags of `unshare` for new user, mount and network namespaces.
const UNSHARE: [&str; 4] = ["--user", "--map-root-user", "--mount", "--net"];

/// The routing table that drops packets, and the priority of the rules that select it.
const CUT_TABLE: &str = "77";
const CUT_PRIORITY: &str = "10";

/// Runs the test of this name (with its module) inside namespaces of its own.
pub(crate) fn isolated(name: &str, test: impl Future<Output = ()>) {
    if std::env::var_os(INSIDE).is_some() {
        run("ip", "link set lo up");
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        return runtime.worker_threads(2).enable_all().build().unwrap().block_on(test);
    }
    // A wrong name would select no test below, and pass.
    assert_eq!(std::thread::current().name(), Some(name));
    if cfg!(target_os = "linux") && !are_installed(&["unshare", "ip"]) {
        return;
    }
    if !is_possible() {
        return skip("namespaces", &format!("`unshare {}` is refused", UNSHARE.join(" ")));
    }
    wait_for_cores();
    // Building may need the network.
    program("aspen-node");
    let status = Command::new("unshare")
        .args(UNSHARE)
        .arg(std::env::current_exe().unwrap())
        .args([name, "--exact", "--include-ignored", "--nocapture"])
        .env(INSIDE, "yes")
        .status()
        .unwrap();
    assert!(status.success(), "{name} failed inside its namespaces");
}

fn is_possible() -> bool {
    let tried = Command::new("unshare").args(UNSHARE).arg("ip").arg("rule").output();
    tried.is_ok_and(|tried| tried.status.success())
}

pub(crate) fn run(program: &str, arguments: &str) {
    let status = Command::new(program).args(arguments.split(' ')).status().unwrap();
    assert!(status.success(), "{program} {arguments}: {status}");
}

/// The network between nodes that each have their own address.
///
/// All addresses are on the loopback device, and the kernel routes by source and target: packets of
/// a link that was cut go to a device that drops them silently.
pub(crate) struct Links {
    ids: Vec<u64>,
}

impl Links {
    /// Addresses for so many nodes.
    pub(crate) fn new(count: u64) -> Self {
        run("ip", "link add swallow type veth peer name nobody");
        run("ip", "link set swallow arp off up");
        run("ip", "link set nobody arp off up");
        run("ip", &format!("route add default dev swallow table {CUT_TABLE}"));
        // By default the table of local addresses has priority 0, and no rule can precede it.
        run("ip", "rule add priority 100 lookup local");
        run("ip", "rule del priority 0");
        let ids: Vec<u64> = (1..=count).collect();
        ids.iter().for_each(|id| run("ip", &format!("addr add {}/32 dev lo", address(*id))));
        Self { ids }
    }

    /// The flags of a node.
    pub(crate) fn arguments(id: u64) -> Vec<String> {
        let listen = format!("{}:0", address(id));
        ["--reach", "lan", "--listen", &listen].map(str::to_owned).into()
    }

    /// Drops what one node sends to another; the opposite direction stays open.
    pub(crate) fn cut(&self, from: u64, to: u64) {
        let (from, to) = (address(from), address(to));
        let rule =
            format!("rule add priority {CUT_PRIORITY} from {from} to {to} lookup {CUT_TABLE}");
        run("ip", &rule);
    }

    /// Opens that direction again.
    pub(crate) fn heal(&self, from: u64, to: u64) {
        let (from, to) = (address(from), address(to));
        run(
            "ip",
            &format!("rule del priority {CUT_PRIORITY} from {from} to {to} lookup {CUT_TABLE}"),
        );
    }

    /// Cuts every link between these nodes and the others, in both directions.
    pub(crate) fn cut_off(&self, side: &[u64]) {
        self.each_link(side, |from, to| self.cut(from, to));
    }

    /// Undoes [`Links::cut_off`].
    pub(crate) fn rejoin(&self, side: &[u64]) {
        self.each_link(side, |from, to| self.heal(from, to));
    }

    /// Limits the bandwidth to a node; returns whether the system supports that.
    pub(crate) fn throttle(&self, to: u64, bytes_per_s: u64) -> bool {
        let try_run = |arguments: &str| {
            let done = Command::new("tc").args(arguments.split(' ')).output();
            done.is_ok_and(|done| done.status.success())
        };
        let (to, bits) = (address(to), bytes_per_s * 8);
        try_run("qdisc add dev lo root handle 1: htb")
            && try_run(&format!("class add dev lo parent 1: classid 1:1 htb rate {bits}bit"))
            && try_run(&format!(
                "filter add dev lo parent 1: protocol ip u32 match ip dst {to}/32 flowid 1:1"
            ))
    }

    fn each_link(&self, side: &[u64], mut act: impl FnMut(u64, u64)) {
        for one in side {
            for other in self.ids.iter().filter(|id| !side.contains(id)) {
                act(*one, *other);
                act(*other, *one);
            }
        }
    }
}

fn address(id: u64) -> String {
    format!("10.77.0.{id}")
}

/// A small file system in memory.
pub(crate) struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Mounts one.
    pub(crate) fn mount(path: &Path, mebibytes: u64) -> Self {
        std::fs::create_dir_all(path).unwrap();
        let at = path.display();
        run("mount", &format!("-t tmpfs -o size={mebibytes}m aspen-test {at}"));
        Self { path: path.to_owned() }
    }

    /// Fills it, and leaves so much free.
    pub(crate) fn fill(&self, mebibytes_left: u64) {
        let disk = rustix::fs::statvfs(&self.path).unwrap();
        let left = mebibytes_left * 1024 * 1024;
        let bytes = (disk.f_bavail * disk.f_frsize).saturating_sub(left);
        // A running node may take some of the space meanwhile.
        if let Err(error) = std::fs::write(self.filler(), vec![1; usize::try_from(bytes).unwrap()])
        {
            assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
        }
    }

    /// Makes room again.
    pub(crate) fn empty(&self) {
        std::fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.path.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Open files keep it in use; it is freed when the last of them is closed.
        run("umount", &format!("--lazy {}", self.path.display()));
    }
}
