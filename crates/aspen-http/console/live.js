// Regions that load data and say how current it is.

import { el, failure, fill } from "./dom.js";
import { clock } from "./format.js";

/** @typedef {import("./dom.js").Child | import("./dom.js").Child[]} Content */

/** With a node down, a healthy cluster's status takes up to 4.5 s. */
const PATIENCE_MS = 5000;

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** @param {AbortSignal} signal */
function visible(signal) {
  return new Promise((resolve) => {
    document.addEventListener("visibilitychange", resolve, { once: true, signal });
  });
}

function waiting() {
  return el(
    "p",
    { class: "notice warning", role: "status" },
    "Waiting for a response… The cluster may be busy, or have lost its majority.",
  );
}

/** Returns a placeholder, which explains a long wait. */
export function loading() {
  const element = el("div", {}, el("p", { class: "loading" }, "Loading…"));
  setTimeout(() => fill(element, waiting()), PATIENCE_MS);
  return element;
}

class Region {
  status = el("div");
  content = el("div", { class: "stack" }, loading());
  element = el("div", { class: "region" }, this.status, this.content);
  loadedAt = 0;

  /** @param {Content} content */
  show(content) {
    this.loadedAt = Date.now();
    this.content.classList.remove("stale");
    fill(this.status);
    fill(this.content, content);
  }

  /** @param {unknown} [error] Without one, an earlier error stays. */
  markStale(error) {
    if (!error && this.status.hasChildNodes()) return;
    const notice = error ? failure(error) : waiting();
    if (this.loadedAt)
      notice.prepend(el("strong", {}, `Not updated since ${clock(this.loadedAt)}. `));
    else fill(this.content);
    this.content.classList.add("stale");
    fill(this.status, notice);
  }
}

/**
 * Reloads a region periodically until the signal aborts. Watches would use up the six connections
 * that all of a browser's tabs share.
 * @param {{signal: AbortSignal, everyMs: number, patienceMs?: number}} options
 * @param {() => Promise<Content>} load
 */
export function live({ signal, everyMs, patienceMs = PATIENCE_MS }, load) {
  const region = new Region();
  const reload = async () => {
    const overdue = setTimeout(() => region.markStale(), patienceMs);
    try {
      region.show(await load());
    } catch (error) {
      region.markStale(error);
    } finally {
      clearTimeout(overdue);
    }
  };
  const run = async () => {
    while (!signal.aborted) {
      await reload();
      await sleep(everyMs);
      if (document.hidden) await visible(signal);
      // The tab was hidden, or the computer asleep.
      if (Date.now() - region.loadedAt > everyMs + patienceMs) region.markStale();
    }
  };
  void run();
  return region.element;
}

/** Loads content once, and labels it with the time. @param {() => Promise<Content>} load */
export function once(load) {
  const element = el("div", { class: "stack" }, loading());
  const started = Date.now();
  const stamp = () =>
    el("p", { class: "muted" }, `Read at ${clock(started)} in ${Date.now() - started} ms`);
  load().then(
    (content) => fill(element, content, stamp()),
    (error) => fill(element, failure(error)),
  );
  return element;
}
