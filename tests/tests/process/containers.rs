//! The files for containers, without an engine: their commands and settings form clusters.

use std::path::Path;
use std::process::Command;

use aspen_tests::program;
use yaml_rust2::{Yaml, YamlLoader};

use crate::hosts;
use crate::isolation::isolated;
use crate::shell::{Daemon, eventually, output, read, scrape, wait_for_voters};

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

#[test]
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
        let _nodes = [1, 2, 3].map(|id| {
            let flags = texts(&file["services"][&*format!("node{id}")]["command"]);
            let mut node = container(dir, id, &["aspen-node"], &variables);
            Daemon::start(node.args(flags), dir.join(format!("{id}.log")))
        });
        wait_for_voters(&eventually(|| read(&dir.join("3/ticket"))), &[1, 2, 3]);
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
        hosts::publish_names(dir, |id| format!("aspen-{id}.{service}.shop.svc"), &addresses());
        std::fs::write(dir.join("cookie"), "secret").unwrap();
        let variables = node["env"].as_vec().unwrap().iter();
        let variables: Vec<_> =
            variables.filter_map(|it| it["name"].as_str().zip(it["value"].as_str())).collect();
        let _pods = [1, 2, 3].map(|id| {
            let mut pod = container(dir, id, &texts(&node["command"]), &variables);
            pod.env("POD", format!("aspen-{id}")).env("NAMESPACE", "shop");
            Daemon::start(&mut pod, dir.join(format!("{id}.log")))
        });
        let issue = ["aspen", "--ticket-file", "/data/node/ticket", "ticket", "--names"];
        let ticket = eventually(|| output(&mut container(dir, 1, &issue, &variables)));
        std::fs::write(dir.join("ticket"), &ticket).unwrap();
        wait_for_voters(&ticket, &[1, 2, 3]);
        eventually(|| {
            scrape(&format!("10.88.0.3:{}", node["ports"][1]["containerPort"].as_i64().unwrap()))
        });
    });
}
