// One page of a list that has cursors.

import { Problem } from "./api.js";
import { button, card, el } from "./dom.js";
import { plural } from "./format.js";
import { navigate } from "./route.js";

export const PAGE_SIZE = 50;
export const FIRST_PAGE = { cursor: undefined, skipped: undefined };

/**
 * Loads the current page. If its cursor has expired, it pages there from the start, and so shows
 * newer data than the earlier pages did.
 * @template {{cursor: string | null}} Page
 * @param {import("./route.js").Parameters} params @param {(cursor?: string) => Promise<Page>} load
 * @returns {Promise<Page & {isNewer?: boolean}>}
 */
export async function currentPage(params, load) {
  try {
    return await load(params.cursor);
  } catch (error) {
    if (!(error instanceof Problem && error.code === "compacted")) throw error;
  }
  let page = await load();
  for (let skipped = 0; skipped < Number(params.skipped) && page.cursor; skipped += PAGE_SIZE)
    page = await load(page.cursor);
  return { ...page, isNewer: true };
}

/**
 * The heading gives a total only on the last page, where it is known.
 * @param {string} noun @param {import("./route.js").Parameters} params
 * @param {{count: number, cursor: string | null, isNewer?: boolean}} page @param {Node} content
 */
export function pageCard(noun, params, { count, cursor, isNewer }, content) {
  const skipped = Number(params.skipped) || 0;
  const [first, last] = [skipped + 1, skipped + count];
  const total = `${cursor ? "more than " : ""}${plural(last, noun)}`;
  const span = [first, last].map((number) => number.toLocaleString("en")).join("–");
  const age = isNewer
    ? "Read again, because the state of the earlier pages has expired."
    : "Shown in the same state as the previous page.";
  const controls = el(
    "div",
    { class: "inline" },
    params.cursor && button("First page", () => navigate(FIRST_PAGE)),
    cursor && button("Next page", () => navigate({ cursor, skipped: `${last}` })),
    params.cursor && el("p", { class: "muted" }, age),
  );
  return card(cursor || skipped ? `${span} of ${total}` : total, content, controls);
}
