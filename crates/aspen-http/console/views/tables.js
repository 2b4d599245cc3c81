// The entries of typed tables.

import { request, requestExact } from "../api.js";
import { escaped, fromText } from "../bytes.js";
import { button, el, empty, field, form, input, select, table, viewer } from "../dom.js";
import { indented, shortened } from "../format.js";
import { once } from "../live.js";
import { currentPage, FIRST_PAGE, PAGE_SIZE, pageCard } from "../pages.js";
import { chosenName, navigate } from "../route.js";

/**
 * @typedef {{key?: unknown, value?: unknown, value_base64?: string, stored_key_base64: string,
 *   mod_revision: string}} Row
 */

/** @param {import("../main.js").Context} context */
export async function tablesView({ namespace, params, signal }) {
  /** @type {{tables: string[]}} */
  const { tables } = await request("/tables", { query: { namespace }, signal });
  if (!tables.length) {
    const advice = "A table is listed while it has entries. In Python:";
    return [empty("No tables yet", advice, 'db.table("stock")["lamp"] = 3')];
  }
  const name = chosenName("table", tables, params.name);
  const from = input(params.from ?? "", '"lamp", 7 or ["ada", 2]');
  const toolbar = form(
    () => navigate({ from: from.value.trim(), ...FIRST_PAGE }),
    field(
      "Table",
      select(tables, name, (name) => navigate({ name, from: "", ...FIRST_PAGE })),
    ),
    field("From key, in JSON", from, "wide"),
    el("button", { class: "primary" }, "Show"),
  );
  const query = {
    namespace,
    key_type: "json",
    from: fromText(from.value) || undefined,
    limit: PAGE_SIZE,
  };
  const result = once(async () => {
    /** @type {{entries: Row[], cursor: string | null, isNewer?: boolean}} */
    const { entries, cursor, isNewer } = await currentPage(params, (cursor) =>
      requestExact(`/tables/${encodeURIComponent(name)}`, { query: { ...query, cursor }, signal }),
    );
    if (!entries.length) return empty("No rows from this key on", "Strings sort before numbers.");
    const content = table(["Key", "Value", "Revision"], entries.map(cells));
    return pageCard("row", params, { count: entries.length, cursor, isNewer }, content);
  });
  return [toolbar, result];
}

/** Plain writes can store keys and values that do not decode. @param {Row} row */
function cells(row) {
  const key = JSON.stringify(row.key) ?? escaped(atob(row.stored_key_base64));
  const value = JSON.stringify(row.value) ?? escaped(atob(row.value_base64 ?? ""));
  const show = () => viewer(key, el("pre", { class: "scroll" }, indented(value)));
  return [
    button(shortened(key, 80), show, "link"),
    el("code", {}, shortened(value)),
    row.mod_revision,
  ];
}
