// One key: its value, metadata and earlier versions.

import { request } from "../api.js";
import { bytesOf, escaped, hex, toPlainText } from "../bytes.js";
import { button, card, el, empty, facts, table, viewer } from "../dom.js";
import { duration, indented, plural, shortened } from "../format.js";
import { live } from "../live.js";
import { deleteKey, editKey } from "./key-edit.js";

/** @import { Bytes } from "../bytes.js" */
/**
 * @typedef {{version: string, create_revision: string, mod_revision: string, lease?: string,
 *   number?: string}} Entry
 * @typedef {{versions: Entry[], remaining_ms: number | null}} History
 */

const DUMPED_BYTES_MAX = 16_384;
const VERSIONS_MAX = 10;

/** @param {Bytes} key @param {boolean} etcd @param {boolean} isWritable @param {AbortSignal} signal */
export function keyDetail(key, etcd, isWritable, signal) {
  return live({ signal, everyMs: 1000 }, async () => {
    /** @type {History} */
    const { versions, remaining_ms } = await request("/history", {
      query: { key, etcd, limit: VERSIONS_MAX },
      signal,
    });
    const [entry, ...earlier] = versions;
    if (!entry)
      return empty("This key does not exist", "It may have been deleted, or have expired.");
    const actions = isWritable && [
      button("Edit", () => editKey(entry)),
      button("Delete", () => deleteKey(entry), "danger"),
    ];
    const metadata = facts({
      Size: plural(bytesOf(entry, "value").length, "byte"),
      Version: entry.version,
      Created: `revision ${entry.create_revision}`,
      Modified: `revision ${entry.mod_revision}`,
      "Expires in": remaining_ms !== null && duration(remaining_ms),
      Lease: remaining_ms === null && (entry.lease ?? false),
      "As a counter": entry.number ?? false,
    });
    const heading = el("header", {}, el("h2", {}, el("code", {}, escaped(key))), actions);
    const current = el(
      "section",
      { class: "card", "aria-label": "Key" },
      heading,
      metadata,
      valueBlock(entry),
    );
    return [current, card("History", history(entry, earlier))];
  });
}

/** @param {Entry} entry */
function valueBlock(entry) {
  const value = bytesOf(entry, "value");
  const text = toPlainText(value.replaceAll("\r\n", "\n"));
  return el(
    "pre",
    { class: "scroll", "data-id": "value" },
    text === null ? hexDump(value) : indented(text),
  );
}

/** @param {Bytes} bytes */
function hexDump(bytes) {
  const rows = bytes.slice(0, DUMPED_BYTES_MAX).match(/.{1,16}/gs) ?? [];
  const lines = rows.map(
    (row) => `${hex(row, " ").slice(1).padEnd(49)}${row.replace(/[^ -~]/g, "·")}`,
  );
  if (bytes.length > DUMPED_BYTES_MAX)
    lines.push(`… and ${plural(bytes.length - DUMPED_BYTES_MAX, "byte")} more`);
  return lines.join("\n");
}

/** @param {Entry} current @param {Entry[]} earlier */
function history(current, earlier) {
  if (!earlier.length) {
    const reason =
      current.version === "1"
        ? "This is the first version."
        : "Earlier versions have been compacted.";
    return el("p", { class: "muted" }, reason);
  }
  const rows = earlier.map((entry) => [
    button(
      `Version ${entry.version}`,
      () => viewer(`Version ${entry.version}`, valueBlock(entry)),
      "link",
    ),
    entry.mod_revision,
    el("code", {}, entry.number ?? shortened(escaped(bytesOf(entry, "value")))),
  ]);
  const older = Number(earlier.at(-1)?.version) - 1;
  const advice = `Not shown: ${plural(older, "older version")}. SQL's kv_history has those that are kept.`;
  return [
    table(["Version", "Revision", "Value"], rows),
    older > 0 && el("p", { class: "muted" }, advice),
  ];
}
