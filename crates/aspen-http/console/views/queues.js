// Queues, with their oldest messages and dead letters.

import { request } from "../api.js";
import { bytesOf, escaped, percentEncoded } from "../bytes.js";
import {
  badge,
  button,
  card,
  el,
  empty,
  failure,
  fill,
  readOnlyNotice,
  table,
  viewer,
} from "../dom.js";
import { duration, plural, shortened } from "../format.js";
import { live } from "../live.js";
import { chosenName, link } from "../route.js";

/** @typedef {{ready: number, delayed: number, in_flight: number, dead: number}} Queue */
/** @typedef {{id: string | null, attempts: number, age_s?: number | null, reason?: string}} Message */

const DEAD_LETTERS_PAGE = 10;
const RELOAD_MS = 2000;

/** @param {import("../main.js").Context} context */
export function queuesView({ ticket, namespace, params, signal }) {
  const status = el("div", { class: "pinned" });
  /** The dead letters that were retried since the last reload. */
  const retried = new Set();
  /** @param {string} name @param {Message} message */
  const retryButton = (name, { id }) => {
    const done = el(
      "p",
      { class: "notice", role: "status" },
      `Message ${id} is back in the queue.`,
    );
    const retry = async () => {
      if (retried.has(id)) return;
      retried.add(id);
      try {
        await request(`/queues/${percentEncoded(name)}/retry`, {
          query: { namespace },
          body: { id },
        });
        fill(status, done);
        setTimeout(() => retried.delete(id), RELOAD_MS);
      } catch (error) {
        retried.delete(id);
        fill(status, failure(error));
      }
    };
    const control = button("Retry", retry, "link");
    control.ariaLabel = control.dataset.id = `Retry message ${id}`;
    return control;
  };
  const load = async () => {
    /** @type {{queues: Queue[]}} */
    const { queues } = await request("/queues", { query: { namespace }, signal });
    const names = queues.map((queue) => bytesOf(queue, "name"));
    const name = chosenName("queue with messages named", names, params.name);
    if (!queues.length) {
      return empty(
        "No queued messages",
        "A queue is listed while it has messages.",
        "aspen queue send jobs hello",
      );
    }
    const chosen = queues[names.indexOf(name)];
    /** @param {object} query */
    const peek = (query) =>
      request(`/queues/${percentEncoded(name)}`, { query: { namespace, ...query }, signal });
    /** @param {string} [from] */
    const deadFrom = (from) => peek({ dead: true, from, limit: DEAD_LETTERS_PAGE + 1 });
    const [ready, page] = await Promise.all([peek({}), deadFrom(params.from)]);
    // Retries can empty the last page.
    const dead = params.from && !page.messages.length ? await deadFrom() : page;
    const rows = queues.map((queue) => queueRow(queue, queue === chosen));
    const retry = ticket.rights === "read" ? undefined : retryButton.bind(null, name);
    const [next] = dead.messages.splice(DEAD_LETTERS_PAGE);
    /** @param {string} title @param {Message[]} shown @param {number} all */
    const titled = (title, shown, all) =>
      `${title} ${escaped(name)}${shown.length < all ? ` (${shown.length} of ${all})` : ""}`;
    const letters = messageCard(
      titled("Dead letters in", dead.messages, chosen.dead),
      "Attempts",
      dead.messages,
      retry,
    );
    if (params.from && dead === page)
      letters.append(el("a", { href: link({ from: undefined }) }, "First page"), " ");
    if (next) letters.append(el("a", { href: link({ name, from: next.id }) }, "Next page"));
    return [
      card(
        plural(queues.length, "queue"),
        table(["Queue", "Ready", "Delayed", "In flight", "Dead letters"], rows),
      ),
      messageCard(titled("Next in", ready.messages, chosen.ready), "Age", ready.messages),
      letters,
    ];
  };
  return [status, ...readOnlyNotice(ticket), live({ signal, everyMs: RELOAD_MS }, load)];
}

/** @param {Queue} queue @param {boolean} isChosen */
function queueRow(queue, isChosen) {
  const name = bytesOf(queue, "name");
  const title = el(
    "a",
    { href: link({ name, from: undefined }), "data-id": name, "aria-current": isChosen },
    escaped(name),
  );
  return [
    title,
    queue.ready.toLocaleString("en"),
    queue.delayed.toLocaleString("en"),
    queue.in_flight,
    queue.dead && badge("warning", `${queue.dead}`),
  ];
}

/**
 * @param {string} title @param {string} detail @param {Message[]} messages
 * @param {(message: Message) => Node} [action]
 */
function messageCard(title, detail, messages, action) {
  const hasReasons = messages.some((message) => message.reason);
  const rows = messages.map((message) => [
    el("span", { class: "inline" }, message.id ?? "–", action?.(message)),
    typeof message.age_s === "number" ? duration(message.age_s * 1000) : message.attempts || "–",
    readable(`Message ${message.id ?? ""}`, escaped(bytesOf(message, "body"))),
    ...(hasReasons ? [readable("Last failure", message.reason ?? "–")] : []),
  ]);
  const header = ["Id", detail, "Body", ...(hasReasons ? ["Last failure"] : [])];
  return card(title, rows.length ? table(header, rows) : el("p", { class: "muted" }, "None"));
}

/** Shows the start of a text, which opens all of it. @param {string} title @param {string} text */
function readable(title, text) {
  const start = shortened(text);
  const open = () => viewer(title, el("pre", { class: "scroll" }, text));
  return el("code", {}, start, start !== text && button("Show all", open, "link"));
}
