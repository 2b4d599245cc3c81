// Plots of time series.

import { request } from "../api.js";
import { chart, LINES_MAX, withGaps } from "../chart.js";
import { card, el, empty, field, form, input, select } from "../dom.js";
import { duration } from "../format.js";
import { live } from "../live.js";
import { chosenName, navigate } from "../route.js";

/** @typedef {{tags: Record<string, string>, windows: Record<string, string | number | null>[]}} Group */
/** @typedef {(body: object) => Promise<Group[]>} Ask */

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const SPANS = new Map([
  ["All time", 0],
  ["Last 15 minutes", 15 * MINUTE],
  ["Last hour", HOUR],
  ["Last day", DAY],
  ["Last 30 days", 30 * DAY],
]);
const AGGREGATES = ["avg", "min", "max", "sum", "count", "last", "rate", "increase", "p50", "p99"];

/** From a minute up, these are multiples of the default roll-ups. */
const WIDTHS = [1000, 10_000, MINUTE, 5 * MINUTE, HOUR, 6 * HOUR, DAY, 7 * DAY, 30 * DAY];
const WIDEST = 365 * DAY;
const WINDOWS_MAX = 400;

/** The store's whole range of times. A query from its start covers what the retention has left. */
const TIME_MS_MAX = 9e12;

/** @param {import("../main.js").Context} context */
export async function seriesView({ namespace, params, signal }) {
  const options = { query: { namespace }, signal };
  /** @type {{collections: string[]}} */
  const { collections } = await request("/timeseries", options);
  if (!collections.length) {
    const example = "aspen ts create metrics\naspen ts ingest metrics points.csv";
    return [
      empty("No time series yet", "Create a collection, and load points from a file.", example),
    ];
  }
  /** @param {string} name @param {string[]} choices */
  const choice = (name, choices) =>
    select(choices, params[name] ?? "", (value) => navigate({ [name]: value }));
  chosenName("time series", collections, params.name);
  const collection = choice("name", collections);
  const path = `/timeseries/${encodeURIComponent(collection.value)}`;
  /** @type {{series: {metric: string}[]}} */
  const { series } = await request(path, options);
  const metric = choice("metric", [...new Set(series.map(({ metric }) => metric))]);
  const [aggregate, span] = [choice("aggregate", AGGREGATES), choice("span", [...SPANS.keys()])];
  const tags = input(params.where ?? "", "host=a,b; region!=west");
  const toolbar = form(
    () => navigate({ where: tags.value }),
    [field("Collection", collection), field("Metric", metric), field("Tags", tags, "wide")],
    [
      field("Aggregate", aggregate),
      field("Range", span),
      el("button", { class: "primary" }, "Plot"),
    ],
  );
  if (!series.length) return [toolbar, empty("No points yet", "Load some with `aspen ts ingest`.")];
  // A semicolon inside quotes belongs to a value.
  const where = (tags.value.match(/(?:"(?:\\.|[^"\\])*"|[^;])+/g) ?? [])
    .map((part) => part.trim())
    .filter(Boolean);
  /** @type {Ask} */
  const ask = async (body) =>
    (await request(`${path}/query`, { ...options, body: { metric: metric.value, where, ...body } }))
      .groups;
  const load = () => plot(ask, metric.value, aggregate.value, SPANS.get(span.value));
  return [toolbar, live({ signal, everyMs: 5000 }, load)];
}

/** @param {number} from @param {number} to */
function windowing(from, to, narrowest = 0) {
  const fits = (/** @type {number} */ width) =>
    width >= narrowest && (to - from) / width <= WINDOWS_MAX;
  const width = WIDTHS.find(fits) ?? WIDEST;
  return { width, range: { from_ns: `${from}000000`, to_ns: `${to}000000`, window: `${width}ms` } };
}

/**
 * Queries a range. Where only roll-ups remain, it asks for whole hours, and then for whole days.
 * @param {Ask} ask @param {number} from @param {number} to @param {object} body
 */
async function askWhole(ask, from, to, body) {
  for (const step of [1, HOUR]) {
    const { width, range } = windowing(from - (from % step), Math.ceil(to / step) * step, step);
    try {
      return { width, found: await ask({ ...range, ...body }) };
    } catch (error) {
      if (!String(error).includes("the retention has removed")) throw error;
    }
  }
  const { width, range } = windowing(from - (from % DAY), Math.ceil(to / DAY) * DAY, DAY);
  return { width, found: await ask({ ...range, ...body }) };
}

/** @param {Group["windows"][number]} window */
function startOf(window) {
  return Math.round(Number(window.time_ns) / 1e6);
}

/**
 * Finds the span that has points, by counting them in ever narrower windows.
 * @param {Ask} ask @returns {Promise<[number, number]>}
 */
async function extent(ask, from = -TIME_MS_MAX, to = TIME_MS_MAX) {
  const { width, found } = await askWhole(ask, from, to, { aggregate: ["count"] });
  const starts = found.flatMap(({ windows }) => windows.map(startOf));
  if (!starts.length) return [from, to];
  const [first, end] = [Math.min(...starts), Math.max(...starts) + width];
  return windowing(first, end).width < windowing(from, to).width
    ? extent(ask, first, end)
    : [first, end];
}

/** @param {Ask} ask @param {string} metric @param {string} aggregate @param {number} [span] */
async function plot(ask, metric, aggregate, span) {
  const [from, to] = span ? [Date.now() - span, Date.now()] : await extent(ask);
  const body = { aggregate: [aggregate], by_series: true };
  const { width, found } = await askWhole(ask, from, to, body);
  const groups = found.filter(({ windows }) => windows.length);
  if (!groups.length) return empty("No matching points", "Choose a longer range or other tags.");
  /** @type {import("../chart.js").Line[]} */
  const lines = groups.slice(0, LINES_MAX).map(({ tags, windows }) => ({
    name:
      Object.entries(tags)
        .map((pair) => pair.join("="))
        .join(" ") || metric,
    points: withGaps(
      windows.map((window) => [
        startOf(window),
        typeof window[aggregate] === "number" ? window[aggregate] : null,
      ]),
      width,
    ),
  }));
  const title = `${metric}: ${aggregate} in windows of ${duration(width)}`;
  const more =
    groups.length > LINES_MAX &&
    `Showing ${LINES_MAX} of ${groups.length} series. Select others by their tags.`;
  return card(title, el("div", { class: "tall" }, chart(title, lines, from, to)), more);
}
