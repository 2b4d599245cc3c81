// What is happening in the cluster: running operations, and the changes between two statuses.

import { badge, card, el, fill, prose } from "../dom.js";
import { clock, duration, plural, size } from "../format.js";
import { groupsInUse } from "./shard-map.js";

/** @import { Quarantine, Resize, Status } from "./status.js" */

const EVENTS_MAX = 6;
const MOVES_MAX = 3;
const HIGHLIGHT_MS = 10_000;

export class EventLog {
  list = el(
    "ul",
    { class: "rows" },
    el("li", { class: "muted" }, "No changes since this view was opened."),
  );
  element = card("Events", this.list);
  /** @type {HTMLElement[]} */
  events = [];
  /** @type {Map<string, number>} */
  electedAt = new Map();
  /** @type {Status | undefined} */
  previous;

  /** @param {Status} status */
  observe(status) {
    const previous = this.previous ?? status;
    this.previous = status;
    for (const { id, state } of status.nodes) {
      if (previous.nodes.find((node) => node.id === id)?.state !== state)
        this.add(`Node ${id} is ${state}`);
    }
    const [before, after] = [previous, status].map(({ shards }) => shards?.list.length);
    if (before && after && before !== after)
      this.add(`Resized from ${before} to ${plural(after, "shard")}`);
    const leaders = new Map(
      groupsInUse(previous).map(({ name, group }) => [name, group?.leader ?? null]),
    );
    const moved = groupsInUse(status)
      .map(({ name, group }) => ({ name, leader: group?.leader ?? null }))
      .filter(({ name, leader }) => leaders.has(name) && leaders.get(name) !== leader);
    for (const { name } of moved) this.electedAt.set(name, Date.now());
    for (const [leader, groups] of Map.groupBy(moved, ({ leader }) => leader)) {
      const names =
        groups.length > 4
          ? plural(groups.length, "group")
          : groups.map(({ name }) => name).join(", ");
      this.add(leader === null ? `No leader in ${names}` : `Node ${leader} now leads ${names}`);
    }
  }

  /** @param {string} group */
  hasNewLeader(group) {
    return Date.now() - (this.electedAt.get(group) ?? 0) < HIGHLIGHT_MS;
  }

  /** @param {string} text */
  add(text) {
    const event = el("li", {}, el("time", { class: "muted" }, clock(Date.now())), text);
    this.events = [event, ...this.events].slice(0, EVENTS_MAX);
    fill(this.list, this.events);
  }
}

/** @param {string} kind @param {string} text @param {string | null} [problem] @param {Node} [bar] */
function operation(kind, text, problem, bar) {
  const detail = problem && el("p", { class: "muted" }, prose(problem));
  return el(
    "li",
    {},
    badge(problem ? "warning" : "note", kind),
    el("div", {}, prose(text), detail),
    bar,
  );
}

/** @param {Resize} resize */
function resizing({ from, to, phase, paused, keys, sources, problem }) {
  if (phase === "done" || phase === "cancelled") return null;
  const copied = sources.reduce((sum, source) => sum + source.copied_permille / sources.length, 0);
  const value = { preparing: 0, copying: copied }[phase] ?? 1000;
  const text = `From ${from} to ${plural(to, "shard")}: ${paused ? "paused" : phase}, ${plural(keys, "key")} copied`;
  return operation(
    "resize",
    text,
    problem,
    el("progress", { value, max: 1000, "aria-label": "Copied" }),
  );
}

/** @param {NonNullable<Status["backup"]>} backup */
function backingUp({ node, destination, age_ms, written_bytes, problem }) {
  const age =
    age_ms === null
      ? "There is no restore point yet"
      : `The latest restore point is ${duration(age_ms)} old`;
  const text = `Node ${node} writes to ${destination}. ${age}.`;
  if (written_bytes === null) return operation("backup", text, problem);
  const bar = el("progress", { "aria-label": "Writing a full backup" });
  return operation("backup", `${text} Full backup: ${size(written_bytes)} so far.`, problem, bar);
}

/** @param {Quarantine} quarantine */
function repairing({ node, group, reason, blocked_by, received_bytes: value, total_bytes: max }) {
  const verb = blocked_by && max === null ? "cannot rebuild" : "is rebuilding";
  const text = `Node ${node} ${verb} ${group}: ${reason}`;
  if (value === null || max === null) return operation("repair", text, blocked_by);
  const stage = value < max ? `Received ${size(value)} of` : "Installing";
  const bar = el("progress", { value, max, "aria-label": "Received" });
  return operation("repair", `${text}. ${stage} ${size(max)}.`, blocked_by, bar);
}

/** @param {Status} status */
export function operations({ resize, backup, integrity, placement, restore_unfinished }) {
  const moves = placement?.under_way ?? [];
  const items = [
    resize && resizing(resize),
    restore_unfinished &&
      operation("restore", "A restore is running or was interrupted. Writes are refused."),
    ...integrity.quarantined.map(repairing),
    ...moves.slice(0, MOVES_MAX).map((move) => operation("move", move)),
    moves.length > MOVES_MAX && operation("move", `${moves.length - MOVES_MAX} more`),
    backup && backingUp(backup),
  ];
  return items.some(Boolean) && card("Operations", el("ul", { class: "rows" }, items));
}
