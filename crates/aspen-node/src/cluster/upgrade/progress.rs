//! The progress of an upgrade, derived from the registry and from the members' responses.

use std::collections::BTreeMap;

use aspen_core::NodeId;
use aspen_core::capability::Capabilities;
use aspen_core::request::upgrade::{BuildInfo, MemberBuild, UpgradeStatus};

use crate::base::registry::Registry;

/// The members that responded, with their builds.
pub(super) type Responses = BTreeMap<NodeId, BuildInfo>;

pub(super) fn progress(registry: &Registry, responses: &Responses) -> UpgradeStatus {
    let member = |node: &NodeId| {
        let recorded = || registry.support.get(node).map(|record| record.build.clone());
        let build = responses.get(node).cloned().or_else(recorded);
        MemberBuild { node: *node, is_online: responses.contains_key(node), build }
    };
    let members: Vec<MemberBuild> = registry.nodes.keys().map(member).collect();
    let all = supported_by_any(registry, members.iter().flat_map(|member| &member.build));
    let pending = all.without(&registry.enabled);
    let waiting_for = members.iter().filter_map(|it| obstacle(it, &all, !pending.is_empty()));
    let is_upgraded = |member: &MemberBuild| lacking(member.build.as_ref(), &all).is_empty();
    UpgradeStatus {
        enabled: registry.enabled.clone(),
        waiting_for: waiting_for.collect(),
        finishes_at_ms: finishes_at_ms(registry).filter(|_| members.iter().all(is_upgraded)),
        is_finishing: !registry.required.without(&registry.enabled).is_empty(),
        pending,
        members,
    }
}

fn obstacle(member: &MemberBuild, all: &Capabilities, is_pending: bool) -> Option<String> {
    let MemberBuild { node, is_online, build } = member;
    let Some(build) = build.as_ref().filter(|_| *is_online) else {
        return is_pending.then(|| format!("node {node} is offline: start it or remove it"));
    };
    let (version, lacking) = (&build.version, all.without(&build.capabilities));
    (!lacking.is_empty())
        .then(|| format!("node {node} runs {version} without {lacking}: upgrade it"))
}

/// Returns when the upgrade finishes automatically, going by the members' records.
///
/// The most cautious setting of any member applies, because finishing cannot be undone.
pub(crate) fn finishes_at_ms(registry: &Registry) -> Option<u64> {
    let records = registry.nodes.keys().map(|node| registry.support.get(node));
    let records: Vec<_> = records.collect::<Option<_>>()?;
    let all = supported_by_any(registry, records.iter().map(|record| &record.build));
    if all == registry.enabled || records.iter().any(|record| record.build.capabilities != all) {
        return None;
    }
    let delays: Vec<u64> = records.iter().map(|it| it.finish_after_ms).collect::<Option<_>>()?;
    let last_upgraded_ms = records.iter().map(|record| record.since_ms).max()?;
    Some(last_upgraded_ms.saturating_add(delays.into_iter().max()?))
}

fn supported_by_any<'a>(
    registry: &Registry,
    builds: impl Iterator<Item = &'a BuildInfo>,
) -> Capabilities {
    builds.fold(registry.enabled.clone(), |all, build| all.union(&build.capabilities))
}

fn lacking(build: Option<&BuildInfo>, all: &Capabilities) -> Capabilities {
    build.map_or_else(|| all.clone(), |build| all.without(&build.capabilities))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use aspen_core::{EndpointKey, NodeRecord};

    use super::*;
    use crate::base::registry::SupportRecord;

    fn build(names: &[&str]) -> BuildInfo {
        let capabilities = names.iter().copied().collect();
        BuildInfo { version: format!("v{}", names.len()), commit: None, capabilities }
    }

    /// Three members that recorded `a` at 10, 20 and 30 ms, with a delay of 100 ms.
    fn upgraded() -> (Registry, Responses) {
        let (mut registry, mut responses) = (Registry::default(), Responses::new());
        for id in (1..=3).map(NodeId::new) {
            let endpoint = EndpointKey::new([0; 32]);
            registry.nodes.insert(id, NodeRecord { id, endpoint, addresses: Vec::new() });
            let (since_ms, finish_after_ms) = (id.get() * 10, Some(100));
            let record = SupportRecord { build: build(&["a"]), since_ms, finish_after_ms };
            registry.support.insert(id, record);
            responses.insert(id, build(&["a"]));
        }
        (registry, responses)
    }

    const SECOND: NodeId = NodeId::new(2);

    #[test]
    fn the_delay_counts_from_the_last_upgrade_and_the_most_cautious_setting_applies() {
        let (mut registry, responses) = upgraded();
        let status = progress(&registry, &responses);
        assert_eq!((status.waiting_for.len(), status.finishes_at_ms), (0, Some(130)));
        for (setting, at_ms) in [(Some(1), Some(130)), (Some(500), Some(530)), (None, None)] {
            registry.support.get_mut(&SECOND).unwrap().finish_after_ms = setting;
            assert_eq!(finishes_at_ms(&registry), at_ms);
        }
    }

    #[test]
    fn a_downgraded_node_blocks_the_upgrade_despite_its_record() {
        let (registry, mut responses) = upgraded();
        responses.insert(SECOND, build(&[]));
        let status = progress(&registry, &responses);
        assert_eq!(status.waiting_for, ["node 2 runs v0 without a: upgrade it"]);
        assert_eq!(status.finishes_at_ms, None);
    }

    #[test]
    fn a_node_without_a_record_supports_nothing() {
        let (mut registry, mut responses) = upgraded();
        registry.support.remove(&SECOND);
        responses.remove(&SECOND);
        let status = progress(&registry, &responses);
        assert_eq!((&status.members[1].build, finishes_at_ms(&registry)), (&None, None));
    }

    #[test]
    fn an_offline_node_blocks_only_an_unfinished_upgrade() {
        let (mut registry, mut responses) = upgraded();
        responses.remove(&SECOND);
        let status = progress(&registry, &responses);
        assert_eq!(status.waiting_for, ["node 2 is offline: start it or remove it"]);
        registry.enabled = status.pending;
        let status = progress(&registry, &responses);
        assert!(status.is_finished() && status.waiting_for.is_empty(), "{status:?}");
        assert_eq!(status.finishes_at_ms, None);
    }

    #[test]
    fn the_newest_member_sets_the_target() {
        let (mut registry, mut responses) = upgraded();
        registry.support.get_mut(&SECOND).unwrap().build = build(&["a", "b"]);
        responses.insert(SECOND, build(&["a", "b"]));
        let status = progress(&registry, &responses);
        assert_eq!(status.pending.to_string(), "a, b");
        assert_eq!(
            status.waiting_for,
            [1, 3].map(|id| format!("node {id} runs v1 without b: upgrade it"))
        );
        assert_eq!(finishes_at_ms(&registry), None);
    }

    #[test]
    fn the_record_is_pinned() {
        let json = r#"{"version":"v1","commit":null,"capabilities":["a"],"since_ms":20,"#;
        let json = format!(r#"{json}"finish_after_ms":100}}"#);
        let record = &upgraded().0.support[&SECOND];
        assert_eq!(serde_json::to_string(record).unwrap(), json);
        assert_eq!(&serde_json::from_str::<SupportRecord>(&json).unwrap(), record);
    }
}
