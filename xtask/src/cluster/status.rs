//! The status of a cluster, as its command line reports it.

use super::Client;
use super::layout::Layout;
use super::node_command::NodeCommand;
use crate::failure::{Failure, Outcome};
use serde::Deserialize;
use serde_json::Value;
use std::fmt;

/// The meta group and one shard. A cluster that is being created shows fewer.
const GROUPS_MIN: usize = 2;

/// The parts of `aspen --json cluster status` that matter here; others are ignored.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub(crate) struct Status {
    pub(crate) groups: Vec<GroupStatus>,
    #[serde(default)]
    pub(crate) shards: Option<Shards>,
    #[serde(default)]
    pub(crate) placement: Option<Placement>,
}

/// The state of shard placement; missing while no leader has answered.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub(crate) struct Placement {
    /// Whether no shard has to move.
    pub(crate) at_rest: bool,
}

/// The shards and their placement.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub(crate) struct Shards {
    pub(crate) list: Vec<ShardStatus>,
}

/// One shard.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub(crate) struct ShardStatus {
    /// The name of its group.
    pub(crate) group: Value,
    /// The nodes that are to hold a replica.
    pub(crate) replicas: Vec<Value>,
}

/// One Raft group.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub(crate) struct GroupStatus {
    /// A name or a number.
    pub(crate) group: Value,
    /// The node that leads it, when one does.
    pub(crate) leader: Option<Value>,
    #[serde(default)]
    pub(crate) term: u64,
    pub(crate) voters: Vec<Value>,
    #[serde(default)]
    pub(crate) learners: Vec<Value>,
}

impl Status {
    /// Whether the meta group has a leader and `nodes` voters, and every shard a leader and the
    /// voters that it is to have and to keep.
    pub(crate) fn serves(&self, nodes: usize) -> bool {
        let shards: &[ShardStatus] = self.shards.as_ref().map_or(&[], |shards| &shards.list);
        let ready = |group: &GroupStatus| {
            // The etcd keyspace has as many voters as any shard.
            let shard = shards.iter().find(|it| it.group == group.group || group.group == "etcd");
            let wanted = shard.map_or(nodes, |shard| shard.replicas.len());
            group.leader.is_some() && group.voters.len() == wanted
        };
        let here = |shard: &ShardStatus| self.groups.iter().any(|it| it.group == shard.group);
        let at_rest = self.placement.as_ref().is_some_and(|placement| placement.at_rest);
        at_rest
            && self.groups.len() >= GROUPS_MIN
            && self.groups.iter().all(ready)
            && shards.iter().all(here)
    }

    /// The most groups that are listed one by one; of more, only those with a problem are.
    const LISTED_MAX: usize = 6;
}

impl Status {
    fn well(&self) -> usize {
        let is_well = |group: &&GroupStatus| group.leader.is_some() && group.learners.is_empty();
        self.groups.iter().filter(is_well).count()
    }

    /// How many groups each node leads.
    fn leaders(&self) -> String {
        let mut led = std::collections::BTreeMap::new();
        for leader in self.groups.iter().filter_map(|group| group.leader.as_ref()) {
            *led.entry(plain(leader)).or_insert(0) += 1;
        }
        let led: Vec<String> = led.iter().map(|(node, count)| format!("{node}: {count}")).collect();
        format!("groups led by node {}", led.join(", "))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_well = |group: &&GroupStatus| group.leader.is_some() && group.learners.is_empty();
        let all = self.groups.len() <= Self::LISTED_MAX;
        let listed = self.groups.iter().filter(|group| all || !is_well(group));
        let mut parts: Vec<String> = listed.map(ToString::to_string).collect();
        if !all {
            parts.insert(0, format!("{} groups, {} well", self.groups.len(), self.well()));
            parts.push(self.leaders());
        }
        f.write_str(&parts.join("; "))
    }
}

impl fmt::Display for GroupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = self.leader.as_ref().map_or("none".to_string(), plain);
        write!(f, "group {}: leader {leader}, term {}, ", plain(&self.group), self.term)?;
        write!(f, "voters {}", list(&self.voters))?;
        if self.learners.is_empty() {
            Ok(())
        } else {
            write!(f, ", learners {}", list(&self.learners))
        }
    }
}

fn list(values: &[Value]) -> String {
    values.iter().map(plain).collect::<Vec<_>>().join(",")
}

/// A JSON value without the quotes of a string.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), String::from)
}

/// Prints which processes run, and then the status that the cluster's command line prints.
pub(super) fn print(layout: &Layout) -> Outcome {
    for node in layout.node_ids() {
        match layout.running_pid(node) {
            Some(pid) => println!("node {node}: running, pid {pid}"),
            None => println!("node {node}: not running"),
        }
    }
    println!("{}", client(layout)?.ask(["cluster", "status"])?.trim_end());
    Ok(())
}

/// A client of a cluster that another command launched; its program is next to the nodes'.
fn client(layout: &Layout) -> Outcome<Client> {
    let ids = layout.node_ids();
    let first = ids.first().ok_or_else(|| Failure::new("the cluster has no nodes"))?;
    let program = NodeCommand::load(layout, *first)?.program.with_file_name("aspen");
    let files = [layout.ticket(), layout.node_ticket(*first)];
    let client = files.iter().find_map(|file| Client::with_ticket_file(&program, file));
    client.ok_or_else(|| Failure::new("the cluster has no ticket yet: it never served"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn status(leader: &str, voters: &str) -> Status {
        let json = format!(
            r#"{{"cluster_id":"c","nodes":[{{"id":1}}],"placement":{{"at_rest":true}},"groups":[
                {{"group":"meta","leader":1,"term":2,"last_applied":9,"voters":[1,2,3],"learners":[]}},
                {{"group":0,"leader":{leader},"term":3,"voters":{voters}}}]}}"#
        );
        serde_json::from_str(&json).unwrap()
    }

    #[test]
    fn a_cluster_serves_when_every_group_has_a_leader_and_all_voters() {
        assert!(status("2", "[1,2,3]").serves(3));
        assert!(!status("null", "[1,2,3]").serves(3));
        assert!(!status("2", "[1,2]").serves(3));
        let moving = Some(Placement { at_rest: false });
        assert!(!Status { placement: moving, ..status("2", "[1,2,3]") }.serves(3));
        assert!(!Status { groups: Vec::new(), shards: None, placement: None }.serves(0));
    }

    #[test]
    fn a_shard_needs_no_more_voters_than_it_is_to_have() {
        let mut five = status("2", "[1,2,3]");
        five.groups[0].voters = (1..=5).map(Value::from).collect();
        assert!(!five.serves(5));
        let shard = |group: u64| ShardStatus {
            group: group.into(),
            replicas: vec![1.into(), 2.into(), 3.into()],
        };
        five.shards = Some(Shards { list: vec![shard(0)] });
        assert!(five.serves(5));
        five.shards = Some(Shards { list: vec![shard(0), shard(1)] });
        assert!(!five.serves(5), "nobody tells of the second");
    }

    #[test]
    fn many_groups_are_summarized() {
        let mut many = status("2", "[1,2,3]");
        many.groups.extend(vec![many.groups[1].clone(); 7]);
        many.groups[3].leader = None;
        let line = many.to_string();
        assert!(line.starts_with("9 groups, 8 well; group 0: leader none"), "{line}");
        assert!(line.ends_with("groups led by node 1: 1, 2: 7"), "{line}");
    }

    #[test]
    fn a_status_reads_as_one_line() {
        let line = status("null", "[1,2]").to_string();
        assert_eq!(
            line,
            "group meta: leader 1, term 2, voters 1,2,3; group 0: leader none, term 3, voters 1,2"
        );
    }
}
