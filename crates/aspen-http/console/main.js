// The frame around the views: signing in, navigation, the namespace and the theme.

import { Problem, request, signIn } from "./api.js";
import { bytesOf, escaped, unescaped } from "./bytes.js";
import { badge, button, el, empty, failure, field, fill, form, input, select, svg } from "./dom.js";
import { loading } from "./live.js";
import { currentRoute, navigate } from "./route.js";
import { clusterView } from "./views/cluster.js";
import { documentsView } from "./views/documents.js";
import { keysView } from "./views/keys.js";
import { locksView } from "./views/locks.js";
import { queuesView } from "./views/queues.js";
import { seriesView } from "./views/series.js";
import { sqlView } from "./views/sql.js";
import { tablesView } from "./views/tables.js";

/** @typedef {{cluster_id: string, rights: string, scoped: boolean, etcd: boolean}} Ticket */
/**
 * @typedef {object} Context
 * @property {Ticket} ticket
 * @property {import("./bytes.js").Bytes} namespace
 * @property {import("./route.js").Parameters} params
 * @property {AbortSignal} signal Aborts when the user leaves the view.
 */

const VIEWS = [
  {
    id: "cluster",
    title: "Cluster",
    render: clusterView,
    icon: "M6 1h4v4H6zM1 11h4v4H1zM11 11h4v4h-4zM8 5v3M3 11V8h10v3",
  },
  {
    id: "keys",
    title: "Keys",
    render: keysView,
    icon: "M7 9a3.2 3.2 0 1 0 .01.01L14 2M12 4l2.5 2.5",
  },
  {
    id: "documents",
    title: "Documents",
    render: documentsView,
    icon: "M3 1h7l3 3v11H3zM6 7h4M6 11h4",
  },
  { id: "series", title: "Time series", render: seriesView, icon: "M1 2v12h14M4 10l3-4 3 2 4-5" },
  { id: "queues", title: "Queues", render: queuesView, icon: "M2 3v10M6 3v10M9 8h6M12 5l3 3-3 3" },
  { id: "locks", title: "Locks", render: locksView, icon: "M3 7h10v8H3zM5 7V4a3 3 0 0 1 6 0v3" },
  { id: "sql", title: "SQL", render: sqlView, icon: "M2 4l4 4-4 4M8 13h6" },
  {
    id: "tables",
    title: "Tables",
    render: tablesView,
    icon: "M1 2h14v12H1zM1 6h14M1 10h14M6 2v12",
  },
];

const RETRY_MS = 2000;

const main = el("main", { tabindex: -1 });
const menu = el("nav", { "aria-label": "Views" });
let leaving = new AbortController();

/** @param {Ticket} ticket */
function namespaceOf(ticket) {
  return sessionStorage.getItem("namespace") ?? bytesOf(ticket, "namespace");
}

/** @param {Ticket} ticket */
async function show(ticket) {
  leaving.abort();
  leaving = new AbortController();
  const { signal } = leaving;
  const { view: id, params } = currentRoute();
  const view = VIEWS.find((view) => view.id === id) ?? VIEWS[0];
  const control = main.querySelector(":focus")?.getAttribute("aria-label");
  document.title = `${view.title} · Aspen`;
  fill(
    menu,
    VIEWS.map((item, index) => menuItem(item, index + 1, item === view)),
  );
  const placeholder = loading();
  main.replaceChildren(el("h1", {}, view.title), placeholder);
  main.focus({ preventScroll: true });
  try {
    const content = await view.render({ ticket, params, signal, namespace: namespaceOf(ticket) });
    if (signal.aborted) return;
    placeholder.replaceWith(...content);
    if (control) focus(`[aria-label="${CSS.escape(control)}"]`);
  } catch (error) {
    placeholder.replaceWith(
      failure(error),
      el(
        "div",
        {},
        button("Try again", () => show(ticket)),
      ),
    );
  }
}

/** @param {string} selector */
function focus(selector) {
  const control = main.querySelector(selector);
  if (control instanceof HTMLElement) control.focus();
  if (control instanceof HTMLInputElement) control.selectionStart = control.value.length;
}

/** @param {(typeof VIEWS)[number]} view @param {number} shortcut @param {boolean} isCurrent */
function menuItem({ id, title, icon }, shortcut, isCurrent) {
  return el(
    "a",
    { href: `#${id}`, "aria-current": isCurrent && "page", "aria-keyshortcuts": shortcut },
    svg("svg", { viewBox: "0 0 16 16", "aria-hidden": true }, svg("path", { d: icon })),
    title,
    el("kbd", { "aria-hidden": true }, shortcut),
  );
}

/** @param {string} theme */
function setTheme(theme) {
  localStorage.setItem("theme", theme);
  document.documentElement.dataset.theme = theme;
}

/** @param {Ticket} ticket @param {string} theme */
function sidebar(ticket, theme) {
  const namespace = input(escaped(namespaceOf(ticket)), "none");
  const setNamespace = () => {
    sessionStorage.setItem("namespace", unescaped(namespace.value));
    navigate({});
  };
  const settings = el(
    "footer",
    {},
    form(setNamespace, field("Namespace", namespace, "wide")),
    field("Theme", select(["System", "Light", "Dark"], theme, setTheme)),
    badge("note", `${ticket.scoped ? "scoped " : ""}${ticket.rights} ticket`),
  );
  const name = el(
    "code",
    { class: "muted", title: `Cluster ${ticket.cluster_id}` },
    ticket.cluster_id.slice(0, 6),
  );
  return el("aside", {}, el("header", {}, logo(), "Aspen", name), menu, settings);
}

function logo() {
  return el("img", { src: "icon.svg", alt: "" });
}

/** @param {KeyboardEvent} event */
function onShortcut(event) {
  const isTyping = document.querySelector(":is(input, textarea, select):focus, dialog");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const view = VIEWS[Number(event.key) - 1];
  if (view) location.hash = view.id;
  if (event.key === "/") {
    event.preventDefault();
    focus("input, textarea");
  }
}

/** @param {string} title @param {string} advice */
function splash(title, advice) {
  fill(
    document.body,
    el("main", { class: "splash" }, logo(), el("h1", {}, "Aspen"), empty(title, advice)),
  );
}

async function start() {
  const theme = localStorage.getItem("theme") ?? "System";
  setTheme(theme);
  try {
    await signIn();
    /** @type {Ticket} */
    const ticket = await request("/ticket");
    fill(document.body, sidebar(ticket, theme), main);
    addEventListener("hashchange", () => show(ticket));
    addEventListener("keydown", onShortcut);
    await show(ticket);
  } catch (error) {
    const isRefused = error instanceof Problem && error.code === "unauthorized";
    splash(
      isRefused ? "Not signed in" : "Cannot reach the cluster",
      error instanceof Error ? error.message : "",
    );
    if (!isRefused) setTimeout(start, RETRY_MS);
  }
}

// Pasting a new link into an open tab changes only the fragment.
addEventListener("hashchange", () => location.hash.startsWith("#secret=") && location.reload());
splash("Connecting…", "This takes longer while nodes are down.");
await start();
