// Keys as folders, one page at a time.

import { request } from "../api.js";
import { bytesOf, escaped, unescaped } from "../bytes.js";
import { button, el, empty, field, form, input, readOnlyNotice, select } from "../dom.js";
import { shortened } from "../format.js";
import { live } from "../live.js";
import { link, navigate, remember } from "../route.js";
import { keyDetail } from "./key-detail.js";
import { createKey } from "./key-edit.js";

/** @import { Bytes } from "../bytes.js" */
/** @typedef {{items: {folder: boolean}[], skipsBinary?: boolean}} Page */

const BINARY_KEYS_MAX = 3;

/** @param {Bytes} path */
function folderOf(path) {
  return path.slice(0, path.lastIndexOf("/") + 1);
}

/** @param {Bytes} prefix @param {Bytes} [key] */
function place(prefix, key) {
  return { prefix, key, from: undefined };
}

/** @param {import("../main.js").Context} context */
export function keysView({ ticket, namespace, params, signal }) {
  const prefix = params.prefix ?? (ticket.scoped ? namespace : "");
  const etcd = params.keyspace === "etcd";
  const isWritable = ticket.rights !== "read" && !etcd;
  const detail = el(
    "div",
    {},
    empty("No key selected", "Select a key to see its value and history."),
  );
  let selected = params.key;
  let selection = new AbortController();
  /** @param {Bytes} key */
  const choose = (key) => {
    selection.abort();
    [selected, selection] = [key, new AbortController()];
    remember({ key });
    for (const item of list.querySelectorAll("button"))
      item.ariaCurrent = item.dataset.id === escaped(key) ? "true" : null;
    detail.replaceChildren(
      keyDetail(key, etcd, isWritable, AbortSignal.any([signal, selection.signal])),
    );
  };
  const list = live({ signal, everyMs: 1000 }, async () =>
    listing(await loadPage({ prefix, from: params.from, etcd }, signal), prefix, selected, choose),
  );
  if (selected) choose(selected);
  addEventListener("keydown", (event) => moveFocus(event, list), { signal });
  const search = input(escaped(prefix), "users/  (write other bytes as \\xff)");
  const keyspaces = select(["Aspen", "etcd"], params.keyspace ?? "", (keyspace) =>
    navigate({ ...place(""), keyspace }),
  );
  const toolbar = form(
    () => navigate(place(unescaped(search.value))),
    ticket.etcd && field("Keyspace", keyspaces),
    field("Prefix", search, "wide"),
    el("button", {}, "Search"),
    isWritable &&
      button("New key", () => createKey(prefix, (key) => navigate(place(prefix, key))), "primary"),
  );
  const browser = el(
    "section",
    { class: "card", "aria-label": "Folder" },
    breadcrumbs(prefix),
    list,
  );
  return [toolbar, ...readOnlyNotice(ticket), el("div", { class: "split" }, browser, detail)];
}

/**
 * The keys of documents start with a control byte. They would push all others off the first page.
 * @param {{prefix: Bytes, from?: Bytes, etcd: boolean}} query @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
async function loadPage(query, signal) {
  const page = await request("/tree", { query, signal });
  const from = `${query.prefix} `;
  const isBinary = (/** @type {object} */ item) => bytesOf(item, "key") < from;
  if (query.from !== undefined || page.items.filter(isBinary).length <= BINARY_KEYS_MAX)
    return page;
  const rest = await request("/tree", { query: { ...query, from }, signal });
  return rest.items.length ? { ...rest, skipsBinary: true } : page;
}

/** @param {Bytes} prefix */
function breadcrumbs(prefix) {
  const folders = [...prefix.matchAll(/[^/]*\//g)].map(({ 0: name, index }) =>
    el("a", { href: link(place(prefix.slice(0, index) + name)) }, escaped(name)),
  );
  const root = el("a", { href: link(place("")) }, "All keys");
  return el("nav", { class: "breadcrumbs", "aria-label": "Path" }, root, folders);
}

/**
 * @param {Page} page @param {Bytes} prefix
 * @param {Bytes | undefined} selected @param {(key: Bytes) => void} choose
 */
function listing(page, prefix, selected, choose) {
  if (!page.items.length) {
    return prefix
      ? empty("No keys with this prefix", "New keys appear here as they are written.")
      : empty("No keys yet", "Write one, and it appears here.", "aspen kv set greeting hello");
  }
  const items = page.items.map((item) => {
    const key = bytesOf(item, "key");
    const name = shortened(escaped(key.slice(folderOf(prefix).length) || key));
    const id = { "data-id": escaped(key) };
    return item.folder
      ? el("a", { ...id, class: "folder", href: link(place(key)) }, name)
      : el("button", { ...id, "aria-current": key === selected, onclick: () => choose(key) }, name);
  });
  const from = bytesOf(page, "next");
  return [
    el("div", { class: "scroll items", "data-id": "\\x" }, items),
    page.skipsBinary &&
      el("a", { href: link({ from: prefix }) }, "Binary keys, such as those of documents"),
    from && el("a", { href: link({ from, key: undefined }) }, "Next page"),
  ];
}

/** @param {KeyboardEvent} event @param {HTMLElement} list */
function moveFocus(event, list) {
  const item = list.querySelector(":focus");
  // Opening a folder focuses the view.
  const first = document.querySelector("main:focus .items > *");
  const next = {
    ArrowDown: item?.nextElementSibling ?? first,
    ArrowUp: item?.previousElementSibling,
  }[event.key];
  if (!(next instanceof HTMLElement)) return;
  event.preventDefault();
  next.focus();
}
