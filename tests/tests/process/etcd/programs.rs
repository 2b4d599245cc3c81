//! Programs that were written for etcd. `docs/testing.md` says how to install them.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use aspen_tests::ProcessCluster;
use serde_json::json;

use super::endpoint::{Endpoint, cluster, free_ports, keyspace, real_etcd};
use crate::shell::{Daemon, aspen, eventually, output, read, with};

pub(super) fn command(dir: &Path, line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    command.args(words).current_dir(dir).env("HOME", dir);
    command
}

fn urls(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",")
}

async fn kill_leader(cluster: &mut ProcessCluster) -> u64 {
    let leader = keyspace(cluster, |_| true).await.node.get();
    cluster.kill(leader);
    leader
}

fn kubectl(dir: &Path, arguments: &str) -> Result<String, String> {
    output(&mut command(dir, &format!("kubectl --kubeconfig kubeconfig {arguments}")))
}

/// Starts an API server and a controller manager.
fn kubernetes(dir: &Path, endpoints: &[Endpoint], watch_cache: bool) -> [Daemon; 2] {
    let ([port], urls) = (free_ports(), urls(endpoints));
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let server = format!("https://127.0.0.1:{port}");
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": {"server": server, "certificate-authority": "crt"}}],
        "users": [{"name": "u", "user": {"token": "test"}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    });
    for (name, text) in [
        ("crt", made.cert.pem()),
        ("key", made.signing_key.serialize_pem()),
        ("tokens", "test,admin,admin,system:masters".to_owned()),
        ("kubeconfig", config.to_string()),
    ] {
        std::fs::write(dir.join(name), text).unwrap();
    }
    let api = format!(
        "kube-apiserver --etcd-servers={urls} --secure-port={port} --watch-cache={watch_cache}
         --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
         --tls-cert-file=crt --tls-private-key-file=key --token-auth-file=tokens
         --authorization-mode=RBAC --service-account-issuer={server} --service-account-key-file=crt
         --service-account-signing-key-file=key --service-cluster-ip-range=10.0.0.0/24
         --etcd-compaction-interval=3s --event-ttl=5s"
    );
    let api = Daemon::start(&mut command(dir, &api), dir.join("api.log"));
    eventually(|| kubectl(dir, "get --raw /readyz"));
    let controllers = "kube-controller-manager --kubeconfig=kubeconfig --secure-port=0
        --leader-elect=false --controllers=deployment,replicaset,garbagecollector,serviceaccount";
    [Daemon::start(&mut command(dir, controllers), dir.join("controllers.log")), api]
}

/// Waits until the controllers have created or deleted pods.
fn scale(dir: &Path, pods: usize) {
    eventually(|| kubectl(dir, &format!("scale deployment web --replicas {pods}")));
    eventually(|| {
        let listed = kubectl(dir, "get pods --chunk-size 4 -o name")?;
        if listed.lines().count() == pods { Ok(()) } else { Err(listed) }
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd and Kubernetes"]
async fn process_kubernetes_moves_from_etcd_survives_failovers_and_moves_back() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, kinds) = (temporary.path(), "pods,deployments,secrets,clusterroles,namespaces");
    let objects = || kubectl(dir, &format!("get {kinds} -o jsonpath={{.items[*].metadata.uid}}"));
    let (etcd, old) = real_etcd(dir);
    let control_plane = kubernetes(dir, &[old], true);
    std::fs::write(dir.join("large"), vec![7; 1024 * 1024]).unwrap();
    eventually(|| kubectl(dir, "create secret generic large --from-file large"));
    kubectl(dir, "create deployment web --image none").unwrap();
    scale(dir, 5);
    let mut before = objects().unwrap();
    drop(control_plane);
    output(&mut command(dir, &format!("etcdctl --endpoints {old} snapshot save saved"))).unwrap();
    drop(etcd);

    let (mut cluster, endpoints) = cluster::<3>("").await;
    let mut import = aspen(&cluster.ticket(), "import --format etcd-snapshot saved");
    output(import.current_dir(dir)).unwrap();
    for watch_cache in [true, false] {
        let _control_plane = kubernetes(dir, &endpoints, watch_cache);
        assert_eq!(objects().unwrap(), before);
        scale(dir, 10);
        let killed = kill_leader(&mut cluster).await;
        scale(dir, 20);
        cluster.restart(killed);
        scale(dir, 3);
        endpoints.iter().for_each(|endpoint| endpoint.wait_until_healthy());
        // Consistent reads from the cache depend on progress requests.
        let metrics = kubectl(dir, "get --raw /metrics").unwrap();
        let cached = r#"apiserver_watch_cache_consistent_read_total{fallback="false""#;
        assert_eq!(metrics.contains(cached), watch_cache);
        before = objects().unwrap();
    }

    let (source, flags) = (endpoints[1].to_string(), "--bump-revision 1000000000 --mark-compacted");
    let (_etcd, new) = super::snapshot::move_to_etcd(cluster.directory(), &source, flags);
    let _control_plane = kubernetes(dir, &[new], true);
    assert_eq!(objects().unwrap(), before);
    scale(dir, 6);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcdctl"]
async fn process_a_rolling_restart_fails_no_call_and_streams_resume() {
    let (mut cluster, endpoints) = cluster::<3>("").await;
    let dir = cluster.directory().to_owned();
    endpoints[0].ok("lease/grant", json!({"ID": 7, "TTL": 5}));
    let clients =
        [("load", "check perf"), ("watch", "watch --rev 1 a"), ("lease", "lease keep-alive 7")];
    let _clients = clients.map(|(log, line)| {
        // The log takes only standard error.
        let line = format!("exec etcdctl --endpoints {} {line} >&2", urls(&endpoints));
        Daemon::start(Command::new("sh").args(["-c", &line]), dir.join(log))
    });
    for (id, endpoint) in (1..).zip(endpoints) {
        let mut load = endpoint.watch_all(0).await;
        let first = load.next_revision().await;
        while load.next_revision().await < first + 500 {}
        drop(load);
        cluster.terminate(id).await;
        cluster.restart(id);
        endpoint.wait_until_healthy();
        endpoint.put("a", id.to_string(), 7).await.unwrap();
    }
    eventually(|| with("PUT\na\n1\nPUT\na\n2\nPUT\na\n3\n", read(&dir.join("watch"))?));
    let load = read(&dir.join("load")).unwrap();
    assert!(!load.contains("unary invoker failed"), "{load}");
}

const GRPCIO: &str = r#"
import grpc, sys
options = [("grpc.lb_policy_name", "round_robin"), ("grpc.enable_http_proxy", 0)]
channel = grpc.insecure_channel("ipv4:" + sys.argv[1], options, grpc.Compression.Gzip)
put = channel.unary_unary("/etcdserverpb.KV/Put")
for call in range(300):
    put(b"\x0a\x01a\x12\x7f" + b"v" * 127, timeout=30, metadata=[("call", str(call) * 40)])
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Python's grpcio"]
async fn process_grpcio_balances_over_three_endpoints() {
    let (_cluster, endpoints) = cluster::<3>("").await;
    let addresses = urls(&endpoints).replace("http://", "");
    output(Command::new("python3").args(["-c", GRPCIO, &addresses])).unwrap();
    for endpoint in endpoints {
        assert_eq!(endpoint.all_keys().await[0].version, 300);
        with(r#""OK",grpc_method="Put""#, endpoint.http("GET /metrics", "").unwrap().1).unwrap();
    }
}

/// Patroni, and the PostgreSQL that would outlive it.
struct Patroni {
    daemon: Option<Daemon>,
    pid_file: std::path::PathBuf,
    api: Endpoint,
}

impl Patroni {
    fn start(dir: &Path, name: &str, etcd: Endpoint) -> Self {
        let [api, database] = free_ports();
        let address = |port| format!("127.0.0.1:{port}");
        let config = json!({
            "scope": "test", "name": name, "watchdog": {"mode": "off"},
            "etcd3": {"host": address(etcd.0), "username": "app", "password": "apppwd"},
            "restapi": {"listen": address(api), "connect_address": address(api)},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 9}},
            "postgresql": {
                "listen": address(database), "connect_address": address(database),
                "data_dir": dir.join(name), "basebackup": {"checkpoint": "fast"},
                "authentication":
                    {"superuser": {"username": "s"}, "replication": {"username": "r"}},
                "parameters": {"unix_socket_directories": ""},
            },
        });
        std::fs::write(dir.join(format!("{name}.yml")), config.to_string()).unwrap();
        let mut patroni = command(dir, &format!("patroni {name}.yml"));
        if rustix::process::geteuid().is_root() {
            // PostgreSQL refuses to run as root.
            patroni.uid(65_534).gid(65_534);
        }
        let daemon = Some(Daemon::start(&mut patroni, dir.join(format!("{name}.log"))));
        Self { daemon, pid_file: dir.join(name).join("postmaster.pid"), api: Endpoint(api) }
    }

    fn wait_until(&self, role: &str) {
        eventually(|| with("Ok((200", format!("{:?}", self.api.http(&format!("GET /{role}"), ""))));
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        self.daemon = None;
        let pid = read(&self.pid_file).ok().and_then(|text| text.lines().next()?.parse().ok());
        if let Some(pid) = pid.and_then(rustix::process::Pid::from_raw) {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::QUIT);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Patroni and PostgreSQL"]
async fn process_patroni_fails_over() {
    let (mut cluster, endpoints) = cluster::<3>("").await;
    let dir = tempfile::tempdir().unwrap();
    std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o777)).unwrap();
    // From `/service/` to `/service0`.
    super::auth::add_users(endpoints[0], "L3NlcnZpY2Uv", "L3NlcnZpY2Uw");
    endpoints[0].ok("auth/enable", json!({}));
    let first = Patroni::start(dir.path(), "first", endpoints[0]);
    first.wait_until("primary");
    let second = Patroni::start(dir.path(), "second", endpoints[1]);
    second.wait_until("replica");
    // Patroni hides a broken watch by reading again.
    let log = read(&dir.path().join("first.log")).unwrap();
    assert!(!log.contains("watchprefix failed"), "{log}");
    kill_leader(&mut cluster).await;
    drop(first);
    second.wait_until("primary");
}

const PYTHON: &str = r#"
import etcd3gw, sys
client = etcd3gw.client(host="127.0.0.1", port=sys.argv[1], timeout=30)
events, cancel = client.watch("py")
with client.lock("held", ttl=30):
    assert client.create("py", "1") and client.replace("py", "1", "2")
print(next(events)["kv"]["value"], client.get("py"))
cancel()
"#;

const NODE: &str = r#"
const client = new (require("etcd3").Etcd3)({hosts: `127.0.0.1:${process.argv[1]}`});
setTimeout(() => process.exit(1), 30000);
(async () => {
  const watcher = await client.watch().key("js").create();
  const event = new Promise(resolve => watcher.on("put", resolve));
  await client.lock("held").do(() => client.lease(30).put("js").value("1").exec());
  console.log(`${(await event).value} ${await client.get("js").string()}`);
  process.exit(0);
})();
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd, etcdctl, Python's etcd3gw and Node's etcd3"]
async fn process_clients_work_after_an_import_from_a_running_etcd() {
    let (cluster, [_, endpoint, _]) = cluster("").await;
    let dir = cluster.directory();
    let (_etcd, old) = real_etcd(dir);
    old.ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    old.put("a", "1", 0).await.unwrap();
    old.put("a", "moved", 7).await.unwrap();
    output(&mut aspen(&cluster.ticket(), &format!("import --format etcd-snapshot {old}"))).unwrap();
    assert_eq!(endpoint.all_keys().await, old.all_keys().await);
    for (arguments, expected) in [
        ("get --prefix a", "moved"),
        ("lease timetolive 7 --keys", "attached keys([a])"),
        ("lock name echo locked", "locked"),
        ("member list", "aspen-3"),
        ("endpoint health --cluster -w json", r#""health":true"#),
        ("endpoint status --cluster", "3.6.0"),
        ("defrag", "Finished"),
    ] {
        let mut etcdctl = command(dir, &format!("etcdctl --endpoints {endpoint} {arguments}"));
        with(expected, output(&mut etcdctl).unwrap()).unwrap();
    }
    let port = endpoint.0.to_string();
    let script =
        |program, flag: &str, text: &str| output(Command::new(program).args([flag, text, &port]));
    assert_eq!(script("python3", "-c", PYTHON).unwrap(), "b'1' [b'2']\n");
    assert_eq!(script("node", "-e", NODE).unwrap(), "1 1\n");
}
