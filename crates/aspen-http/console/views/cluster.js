// The cluster: its health, nodes, load and findings.

import { request } from "../api.js";
import { chart } from "../chart.js";
import { badge, card, el, empty, prose } from "../dom.js";
import { plural } from "../format.js";
import { live } from "../live.js";
import { EventLog, operations } from "./activity.js";
import { groupsInUse, shardMap } from "./shard-map.js";

/** @import { Status } from "./status.js" */
/** @typedef {"requests_per_s" | "p50_ms" | "p99_ms" | "conflicts_per_minute"} Measure */
/** @typedef {{severity: "critical" | "warning" | "note", problem: string, action: string}} Finding */

const CHART_MS_MIN = 30_000;
const CHART_MS_MAX = 300_000;

/** Samples that are further apart are not joined by a line. */
const GAP_MS = 10_000;

/** @type {{at: number, load: Partial<Record<Measure, number | null>>}[]} */
let samples = [];

/** @param {import("../main.js").Context} context */
export function clusterView({ ticket, signal }) {
  const log = new EventLog();
  const overview = live({ signal, everyMs: 1000 }, async () => {
    /** @type {Status} */
    const status = await request("/cluster", { signal });
    log.observe(status);
    return [summary(status), shardMap(status, log, ticket.scoped), operations(status)];
  });
  if (ticket.scoped) {
    const advice = "Load, lag, disk use and findings need a ticket without prefixes.";
    return [overview, empty("This ticket is scoped", advice), log.element];
  }
  const load = live({ signal, everyMs: 0 }, async () =>
    charts(await request("/cluster/load", { signal })),
  );
  // It takes two samples of the status.
  const doctor = live({ signal, everyMs: 2000, patienceMs: 10_000 }, async () =>
    findings((await request("/cluster/doctor", { signal })).findings),
  );
  return [overview, load, el("div", { class: "columns" }, card("Doctor", doctor), log.element)];
}

/** @param {Status} status */
function summary(status) {
  const online = status.nodes.filter((node) => node.state === "online").length;
  const groups = groupsInUse(status);
  const serving = groups.filter(
    ({ name, group }) =>
      (group?.leader ?? null) !== null && !status.integrity.disputed.includes(name),
  );
  const isImpaired =
    online < status.nodes.length ||
    status.integrity.quarantined.length > 0 ||
    status.nodes.some((node) => node.ailments?.length);
  let [tone, title] = isImpaired ? ["warning", "Degraded"] : ["good", "Available"];
  if (serving.length < groups.length)
    [tone, title] = ["critical", serving.length ? "Partly unavailable" : "Unavailable"];
  const details = [
    `${online} of ${plural(status.nodes.length, "node")} online`,
    plural(status.shards?.list.length ?? 0, "shard"),
    `${serving.length} of ${plural(groups.length, "Raft group")} serving`,
  ];
  return el("p", { class: `notice summary ${tone}` }, el("strong", {}, title), details.join(" · "));
}

/** @param {Record<Measure, number | null>} load */
function charts(load) {
  const now = Date.now();
  const last = samples.at(-1)?.at ?? now;
  if (now - last > GAP_MS) samples.push({ at: last + 1, load: {} });
  samples = [...samples, { at: now, load }].filter(({ at }) => at > now - CHART_MS_MAX);
  /** @param {string} title @param {Record<string, Measure>} measures */
  const panel = (title, measures) => {
    /** @type {import("../chart.js").Line[]} */
    const lines = Object.entries(measures).map(([name, measure]) => ({
      name,
      points: samples.map(({ at, load }) => [at, load[measure] ?? null]),
    }));
    return card(title, chart(title, lines, Math.min(samples[0].at, now - CHART_MS_MIN), now));
  };
  return el(
    "div",
    { class: "columns" },
    panel("Throughput", { "requests/s": "requests_per_s" }),
    panel("Latency (ms)", { "p50 ≤": "p50_ms", "p99 ≤": "p99_ms" }),
    panel("Conflicts", { "last minute, 20 hottest keys": "conflicts_per_minute" }),
  );
}

/** @param {Finding[]} all */
function findings(all) {
  const similar = Map.groupBy(all, ({ severity, action }) => severity + action);
  const items = [...similar.values()].map((group) => {
    const [{ severity, action }] = group;
    const problems = group.map(({ problem }) => el("p", {}, prose(problem)));
    const list = el("div", { class: "scroll problems", "data-id": severity + action }, problems);
    const text = el("div", {}, list, el("p", { class: "muted" }, prose(action)));
    return el("li", {}, badge(severity, severity), text);
  });
  if (!items.length) items.push(el("li", {}, badge("good", "ok"), "No problems found"));
  return el("ul", { class: "rows" }, items);
}
