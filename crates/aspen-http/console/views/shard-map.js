// The map of replicas: a row for each node, and a cell for each Raft group.

import { badge, card, el, table } from "../dom.js";
import { compact } from "../format.js";

/** @import { ClusterNode, Group, Status } from "./status.js" */
/** @typedef {{name: string, label: string, members: number[], group?: Group}} Column */

/** With more groups, cells shrink and lose their labels. */
const LABELLED_GROUPS_MAX = 34;

/** The same threshold as in `aspen doctor`. */
const LAG_ENTRIES_TOLERATED = 1000;

const ROLES = [
  "leader",
  "new leader",
  "follower",
  "learner",
  "lagging",
  "leaderless",
  "damaged",
  "offline",
];

/** A shard has no `group` if none of its replicas responds. @param {Status} status @returns {Column[]} */
export function groupsInUse(status) {
  const byName = new Map(status.groups.map((group) => [group.group, group]));
  /** @param {string} name @param {string} label @param {number[]} placed */
  const column = (name, label, placed) => {
    const group = byName.get(name);
    return { name, label, group, members: group ? [...group.voters, ...group.learners] : placed };
  };
  return [
    ...["meta", "etcd"].filter((name) => byName.has(name)).map((name) => column(name, name, [])),
    ...(status.shards?.list ?? []).map(({ shard, group, replicas }) =>
      column(group, `${shard}`, replicas),
    ),
  ];
}

/** @param {Status} status @param {ClusterNode} node @param {Column} column */
function roleOf({ integrity }, { id, state }, { name, group, members }) {
  if (!members.includes(id)) return "absent";
  if (state === "offline") return "offline";
  const isQuarantined = integrity.quarantined.some(
    (replica) => replica.node === id && replica.group === name,
  );
  if (isQuarantined || integrity.disputed.includes(name)) return "damaged";
  if (!group || group.leader === null) return "leaderless";
  if (group.leader === id) return "leader";
  if ((group.replication[id]?.lag_entries ?? 0) > LAG_ENTRIES_TOLERATED) return "lagging";
  return group.learners.includes(id) ? "learner" : "follower";
}

/** Only leaders know the lag. @param {ClusterNode} node @param {Column[]} columns */
function lag({ id, state }, columns) {
  const groups = columns.filter(({ members }) => members.includes(id)).map(({ group }) => group);
  if (state === "offline" || groups.some((group) => !group || group.leader === null)) return "–";
  return compact(Math.max(0, ...groups.map((group) => group?.replication[id]?.lag_entries ?? 0)));
}

/** @param {ClusterNode} node */
function disk({ disk_used_percent: value }) {
  if (value === null) return "–";
  const meter = el("meter", {
    value,
    max: 100,
    low: 80,
    high: 95,
    optimum: 0,
    "aria-label": "Disk use",
  });
  return el("span", { class: "inline" }, meter, `${value} %`);
}

/** @param {ClusterNode} node */
function health({ state, ailments }) {
  if (state === "offline") return badge("critical", state);
  return ailments?.length
    ? badge("warning", ailments[0].cause.replaceAll("_", " "))
    : badge("good", state);
}

/** @param {Status} status @param {import("./activity.js").EventLog} log @param {boolean} isScoped */
export function shardMap(status, log, isScoped) {
  const columns = groupsInUse(status);
  const isDense = columns.length > LABELLED_GROUPS_MAX;
  const rows = status.nodes.map((node) => {
    const cells = columns.map((column) => {
      const role = roleOf(status, node, column);
      const moved = role === "leader" && log.hasNewLeader(column.name) ? " new" : "";
      const attributes = {
        class: `replica ${role}${moved}`,
        role: "img",
        title: `${column.name}: ${role}`,
      };
      return el("span", attributes, !isDense && column.label);
    });
    const place = el(
      "p",
      { class: "muted" },
      [node.address, node.zone].filter(Boolean).join(" · "),
    );
    return [
      el("div", { class: "node" }, el("strong", {}, `Node ${node.id}`), place),
      health(node),
      el("div", { class: isDense ? "replicas dense" : "replicas" }, cells),
      columns.filter(({ group }) => group?.leader === node.id).length,
      isScoped ? "–" : lag(node, columns),
      disk(node),
    ];
  });
  const legend = ROLES.map((role) =>
    el("span", {}, el("i", { class: `swatch replica ${role}` }), role),
  );
  const map = table(["Node", "State", "Replicas", "Leads", "Lag (entries)", "Disk"], rows);
  return card("Nodes and shards", map, el("div", { class: "legend" }, legend));
}
