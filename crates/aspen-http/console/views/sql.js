// Read-only SQL.

import { parseExact, requestExact } from "../api.js";
import { bytesOf, escaped } from "../bytes.js";
import { button, card, el, empty, field, form, input, prose, table, viewer } from "../dom.js";
import { plural, shortened } from "../format.js";
import { once } from "../live.js";
import { remember } from "../route.js";

/** @typedef {Record<string, unknown>} Row */

const EXAMPLE = `SELECT key, value, version FROM kv
WHERE key BETWEEN ' ' AND char(0x10ffff) AND NOT instr(key, char(0)) LIMIT 20`;

/** @param {import("../main.js").Context} context */
export function sqlView({ ticket, namespace, params, signal }) {
  if (ticket.scoped)
    return [empty("This ticket is scoped", "SQL needs a ticket without prefixes.")];
  const advice = "Select from `kv`, `kv_history`, or any collection or typed table by its name.";
  const output = el("div", {}, empty("Run a read-only query", advice));
  const editor = el("textarea", { rows: 5, spellcheck: "false" }, params.query ?? EXAMPLE);
  const values = input(params.params ?? "", '[1, "a"] for ?, or {"name": 1} for :name');
  const ask = async () => {
    const body = { query: editor.value, params: parseExact(values.value.trim() || "[]") };
    return results(await requestExact("/sql", { query: { namespace }, body, signal }));
  };
  const run = () => {
    remember({ query: editor.value, params: values.value });
    output.replaceChildren(once(ask));
  };
  editor.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
  });
  const submit = el(
    "button",
    { class: "primary" },
    "Run",
    el("kbd", { "aria-hidden": true }, "Ctrl+Enter"),
  );
  const fields = [field("Query", editor, "full"), field("Parameters", values, "full")];
  return [form(run, ...fields, submit), output];
}

/** @param {{columns: string[], rows: Row[], truncated: boolean, warnings?: string[]}} reply */
function results({ columns, rows, truncated, warnings = [] }) {
  const title = truncated ? `The first ${plural(rows.length, "row")}` : plural(rows.length, "row");
  return card(
    title,
    ...warnings.map((text) => el("p", { class: "notice warning" }, prose(text))),
    table(
      columns,
      rows.map((row) => columns.map((column) => cell(row, column))),
    ),
  );
}

/** @param {Row} row @param {string} column */
function cell(row, column) {
  if (row[column] === null) return el("span", { class: "muted" }, "NULL");
  const isNumber = ["number", "object"].includes(typeof row[column]);
  const text = isNumber ? JSON.stringify(row[column]) : escaped(bytesOf(row, column));
  const expand = () => viewer(column, el("pre", { class: "scroll" }, text));
  return el(
    "code",
    {},
    shortened(text),
    shortened(text) !== text && button("Show all", expand, "link"),
  );
}
