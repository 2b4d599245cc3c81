// Queues, with their oldest messages and dead letters.

import { request } from "../api.js";
import { bytesOf, escaped, percentEncoded } from "../bytes.js";
import { badge, button, card, el, empty, failure, fill, table, viewer } from "../dom.js";
import { duration, plural, shortened } from "../format.js";
import { live } from "../live.js";
import { link } from "../route.js";

/** @typedef {{ready: number, delayed: number, in_flight: number, dead: number}} Queue */
/** @typedef {{id: string | null, attempts: number, age_s?: number | null, reason?: string}} Message */

/** @param {import("../main.js").Context} context */
export function queuesView({ ticket, namespace, params, signal }) {
  const status = el("div");
  /** @param {string} name @param {Message} message */
  const retryButton = (name, { id }) => {
    const done = el(
      "p",
      { class: "notice", role: "status" },
      `Message ${id} is back in the queue.`,
    );
    const retry = () =>
      request(`/queues/${percentEncoded(name)}/retry`, { query: { namespace }, body: { id } }).then(
        () => fill(status, done),
        (error) => fill(status, failure(error)),
      );
    const control = button("Retry", retry, "link");
    control.ariaLabel = control.dataset.id = `Retry message ${id}`;
    return control;
  };
  const load = async () => {
    /** @type {{queues: Queue[]}} */
    const { queues } = await request("/queues", { query: { namespace }, signal });
    if (!queues.length) {
      return empty(
        "No queued messages",
        "A queue is listed while it has messages.",
        "aspen queue send jobs hello",
      );
    }
    const chosen = queues.find((queue) => bytesOf(queue, "name") === params.name) ?? queues[0];
    const name = bytesOf(chosen, "name");
    const [ready, dead] = await Promise.all(
      [false, true].map((dead) =>
        request(`/queues/${percentEncoded(name)}`, { query: { namespace, dead }, signal }),
      ),
    );
    const rows = queues.map((queue) => queueRow(queue, queue === chosen));
    const retry = ticket.rights === "read" ? undefined : retryButton.bind(null, name);
    const shown = dead.messages.length;
    const part = shown < chosen.dead ? ` (first ${shown} of ${chosen.dead})` : "";
    const lists = [
      messageCard(`Next in ${escaped(name)}`, "Age", ready.messages),
      messageCard(`Dead letters in ${escaped(name)}${part}`, "Attempts", dead.messages, retry),
    ];
    return [
      card(
        plural(queues.length, "queue"),
        table(["Queue", "Ready", "Delayed", "In flight", "Dead letters"], rows),
      ),
      ...lists,
    ];
  };
  return [live({ signal, everyMs: 2000 }, load), status];
}

/** @param {Queue} queue @param {boolean} isChosen */
function queueRow(queue, isChosen) {
  const name = bytesOf(queue, "name");
  const title = el(
    "a",
    { href: link({ name }), "data-id": name, "aria-current": isChosen },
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
