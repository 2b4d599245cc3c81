// Queries of document collections, with their plans.

import { request, requestExact } from "../api.js";
import {
  badge,
  button,
  card,
  el,
  empty,
  field,
  form,
  input,
  select,
  table,
  viewer,
} from "../dom.js";
import { plural, shortened } from "../format.js";
import { once } from "../live.js";
import { currentPage, FIRST_PAGE, PAGE_SIZE, pageCard } from "../pages.js";
import { chosenName, navigate } from "../route.js";

/** @typedef {{id: string, document: Record<string, unknown>}} Found */

const COLUMNS_MAX = 8;

/** @param {import("../main.js").Context} context */
export async function documentsView({ namespace, params, signal }) {
  const options = { query: { namespace }, signal };
  /** @type {{collections: string[]}} */
  const { collections } = await request("/collections", options);
  if (!collections.length) {
    const example = `aspen doc create orders\naspen doc insert orders '{"customer": "ada", "total": 42}'`;
    return [
      empty("No collections yet", "A collection holds JSON documents and their indexes.", example),
    ];
  }
  const name = chosenName("collection", collections, params.name);
  const filter = input(params.filter ?? "", 'state = "open" and total >= 10');
  const order = input(params.order ?? "", "total:desc");
  const toolbar = form(
    () => navigate({ filter: filter.value, order: order.value, ...FIRST_PAGE }),
    field(
      "Collection",
      select(collections, name, (name) => navigate({ name, filter: "", order: "", ...FIRST_PAGE })),
    ),
    field("Filter", filter, "wide"),
    field("Order by", order),
    el("button", { class: "primary" }, "Find"),
  );
  const path = `/collections/${encodeURIComponent(name)}`;
  const order_by = order.value
    .split(",")
    .map((part) => part.trim())
    .filter(Boolean);
  const body = { filter: filter.value.trim() || undefined, order_by, limit: PAGE_SIZE };
  const result = once(async () => {
    const [page, plan] = await Promise.all([
      currentPage(params, (cursor) =>
        requestExact(`${path}/find`, { ...options, body: { ...body, cursor } }),
      ),
      request(`${path}/explain`, { ...options, body }),
    ]);
    const access = plan.access.scan ? badge("note", "full scan") : badge("good", "uses an index");
    return [
      card("Plan", el("div", { class: "plan" }, el("code", {}, plan.text), access)),
      results(page, params),
    ];
  });
  return [toolbar, result];
}

/**
 * @param {{documents: Found[], cursor: string | null, isNewer?: boolean}} page
 * @param {import("../route.js").Parameters} params
 */
function results({ documents, cursor, isNewer }, params) {
  if (!documents.length)
    return empty("No matching documents", "Strings in a filter need double quotes.");
  const repeatsId = documents.every(({ id, document }) =>
    [undefined, id].includes(
      typeof document.id === "string" ? document.id : JSON.stringify(document.id),
    ),
  );
  const queried = `${params.filter ?? ""} ${params.order ?? ""}`.split(/[^\p{L}\p{N}_]+/u);
  const fields = [...new Set(documents.flatMap(({ document }) => Object.keys(document)))].filter(
    (name) => name !== "id" || !repeatsId,
  );
  const names = fields.filter((name, index) => index < COLUMNS_MAX || queried.includes(name));
  const omitted = fields.length - names.length;
  const rows = documents.map(({ id, document }) => [
    button(
      id,
      () => viewer(id, el("pre", { class: "scroll" }, JSON.stringify(document, null, 2))),
      "link",
    ),
    ...names.map(
      (name) =>
        Object.hasOwn(document, name) &&
        el("code", {}, shortened(JSON.stringify(document[name]), 80)),
    ),
  ]);
  const advice = `Not shown: ${plural(omitted, "field")}. Select an id to see its whole document.`;
  const notice = omitted > 0 && el("p", { class: "muted" }, advice);
  const content = el("div", { class: "stack" }, table(["@id", ...names], rows), notice);
  return pageCard("document", params, { count: documents.length, cursor, isNewer }, content);
}
