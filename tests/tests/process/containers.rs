//! The files for containers, without an engine: their commands and settings form clusters.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use aspen_tests::program;
use yaml_rust2::{Yaml, YamlLoader};

use crate::hosts;
use crate::isolation::isolated;
use crate::shell::{Daemon, aspen, eventually, output, read, scrape, wait_for_voters, with};

static GUIDE: LazyLock<String> = LazyLock::new(|| {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/installation.md"))
        .unwrap()
});
const DOCKERFILE: &str = include_str!("../../../packaging/Dockerfile");
const COMPOSE: &str = include_str!("../../../packaging/compose.yaml");
const KUBERNETES: &str = include_str!("../../../packaging/kubernetes.yaml");

fn texts(list: &Yaml) -> Vec<&str> {
    list.as_vec().unwrap().iter().map(|item| item.as_str().unwrap()).collect()
}

fn addresses() -> [String; 3] {
    [1, 2, 3].map(|id| format!("10.88.0.{id}"))
}

/// A command on a host with the image's environment and more; its volumes are below `dir`.
fn container(dir: &Path, id: u64, command: &[&str], variables: &[(&str, &str)]) -> Command {
    let root = dir.display();
    let mounted = |text: &str| {
        text.replace("/data/node", &format!("{root}/{id}")).replace("/secrets", &root.to_string())
    };
    let image = DOCKERFILE.lines().find_map(|line| line.strip_prefix("ENV ")).unwrap().split(' ');
    let variables = image.filter_map(|it| it.split_once('=')).chain(variables.iter().copied());
    let mut container = hosts::on(id, Path::new(command[0]));
    container.args(command[1..].iter().map(|it| mounted(it)));
    container.envs(variables.map(|(name, value)| (name, mounted(value))));
    container
        .env("PATH", format!("{}:/usr/bin:/bin", program("aspen").parent().unwrap().display()));
    container
}

const VOTERS_AFTERWARDS: [u64; 3] = [2, 3, 1_000_001];

/// Forms a cluster with the guide's command that begins with `exec`, and wipes the first node.
fn form_and_replace(dir: &Path, start: impl Fn(u64) -> Daemon, exec: &str) -> [Daemon; 3] {
    let [first, second, third] = [1, 2, 3].map(&start);
    let init = GUIDE.lines().find_map(|line| line.strip_prefix(exec)).unwrap();
    output(&mut container(dir, 1, &init.split(' ').collect::<Vec<_>>(), &[])).unwrap();
    let ticket = |id: u64| eventually(|| read(&dir.join(format!("{id}/ticket"))));
    wait_for_voters(&ticket(3), &[1, 2, 3]);
    eventually(|| output(&mut aspen(&ticket(3), "kv set greeting hello")));

    drop(first);
    std::fs::remove_dir_all(dir.join("1")).unwrap();
    let first = start(1);
    wait_for_voters(&ticket(1), &VOTERS_AFTERWARDS);

    // The same command restarts the replacement, and the majority now needs it.
    drop((first, second));
    let first = start(1);
    eventually(|| with("hello", output(&mut aspen(&ticket(1), "kv get greeting"))?));
    [first, start(2), third]
}

#[test]
#[ignore = "slow; `cargo xtask test --full` runs it"]
fn process_the_services_of_compose_form_a_cluster() {
    isolated("containers::process_the_services_of_compose_form_a_cluster", async {
        hosts::connect();
        let (dir, file) =
            (tempfile::tempdir().unwrap(), &YamlLoader::load_from_str(COMPOSE).unwrap()[0]);
        let (dir, shared) = (dir.path(), &file["x-node"]);
        hosts::publish_names(dir, |id| format!("node{id}"), &addresses());
        let variables = shared["environment"].as_hash().unwrap().iter();
        let variables: Vec<_> =
            variables.map(|it| it.0.as_str().zip(it.1.as_str()).unwrap()).collect();
        let start = |id| {
            let flags = texts(&file["services"][&*format!("node{id}")]["command"]);
            let mut node = container(dir, id, &["aspen-node"], &variables);
            Daemon::start(node.args(flags), dir.join(format!("{id}.log")))
        };
        let _nodes = form_and_replace(dir, start, "docker compose exec node1 ");
        output(&mut container(dir, 3, &texts(&shared["healthcheck"]["test"])[1..], &variables))
            .unwrap();
    });
}

#[test]
fn process_the_pods_of_kubernetes_form_a_cluster() {
    isolated("containers::process_the_pods_of_kubernetes_form_a_cluster", async {
        hosts::connect();
        let (dir, objects) =
            (tempfile::tempdir().unwrap(), YamlLoader::load_from_str(KUBERNETES).unwrap());
        let (dir, node) = (dir.path(), &objects[1]["spec"]["template"]["spec"]["containers"][0]);
        let service = objects[1]["spec"]["serviceName"].as_str().unwrap();
        let names = |id| format!("aspen-{id}.{service}.shop.svc {service}.shop.svc");
        hosts::publish_names(dir, names, &addresses());
        std::fs::write(dir.join("cookie"), "secret").unwrap();
        let variables = node["env"].as_vec().unwrap().iter();
        let variables: Vec<_> =
            variables.filter_map(|it| it["name"].as_str().zip(it["value"].as_str())).collect();
        let start = |id| {
            let mut pod = container(dir, id, &texts(&node["command"]), &variables);
            // The last one makes glibc return every address of a name in /etc/hosts.
            pod.env("POD", format!("aspen-{id}"))
                .env("NAMESPACE", "shop")
                .env("RESOLV_MULTI", "on");
            Daemon::start(&mut pod, dir.join(format!("{id}.log")))
        };
        let _pods = form_and_replace(dir, start, "kubectl exec aspen-1 -- ");
        let issue = ["aspen", "--ticket-file", "/data/node/ticket", "ticket", "--names"];
        let ticket = eventually(|| output(&mut container(dir, 1, &issue, &variables)));
        wait_for_voters(&ticket, &VOTERS_AFTERWARDS);
        eventually(|| {
            scrape(&format!("10.88.0.3:{}", node["ports"][1]["containerPort"].as_i64().unwrap()))
        });
    });
}
