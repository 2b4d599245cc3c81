// Line charts over time.

import { el, fill, svg } from "./dom.js";
import { clock, compact } from "./format.js";

/** @typedef {[timeMs: number, value: number | null]} Point A null value leaves a gap. */
/** @typedef {{name: string, points: Point[]}} Line */

/** The stylesheet has this many colors. */
export const LINES_MAX = 8;

const SIZE = 1000;
const DAY_MS = 86_400_000;

/** The axis leaves out zero if the values differ by less than this share. */
const NARROW = 0.25;

/** Points that are this many times further apart than usual have a gap between them. */
const GAP_DISTANCES = 3;

/** Returns round values, from the top, that enclose all points. @param {Line[]} lines */
function ticks(lines) {
  const values = lines.flatMap(({ points }) => points.flatMap(([, value]) => value ?? []));
  let [low, high] = [Math.min(...values), Math.max(...values)];
  const spread = (high - low) / Math.abs(high);
  // A smaller spread is the rounding error of equal values.
  if (!(spread > 1e-12 && spread < NARROW)) {
    low = Math.min(0, low);
    high = Math.max(0, high) || (low ? 0 : 1);
  }
  const rough = high / 4 - low / 4;
  const magnitude = 10 ** Math.floor(Math.log10(rough));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= rough) ?? 10);
  const [bottom, top] = [Math.floor(low / step), Math.ceil(high / step)];
  return Array.from({ length: top - bottom + 1 }, (_, index) => (top - index) * step);
}

/**
 * Breaks a line where points are missing, judged by their usual distance, and ends it.
 * @param {Point[]} points @param {number} width The least distance.
 * @returns {Point[]}
 */
export function withGaps(points, width) {
  const distances = points.slice(1).map(([time], index) => time - points[index][0]);
  const usual = distances.toSorted((a, b) => a - b)[(distances.length - 1) >> 1] ?? width;
  /** @type {(point: Point, index: number) => Point[]} */
  const beforeGap = (point, index) =>
    distances[index] > GAP_DISTANCES * usual ? [point, [point[0] + usual, null]] : [point];
  const [last] = points[points.length - 1];
  return [...points.flatMap(beforeGap), [last + GAP_DISTANCES * usual, null]];
}

/** @param {Point[]} points @param {(time: number, value: number) => string} place */
function outline(points, place) {
  const steps = points.map(([time, value], index) => {
    if (value === null) return "";
    // The empty segment makes a single point visible.
    return (points[index - 1]?.[1] ?? null) === null
      ? `M${place(time, value)}h0`
      : `L${place(time, value)}`;
  });
  return steps.join("");
}

/** Formats with enough digits to tell the marks apart. @param {number[]} marks */
function formatter(marks) {
  if (marks.includes(0)) return compact;
  const steps = Math.abs(marks[0] / (marks[0] - marks[1]));
  const maximumSignificantDigits = Math.ceil(Math.log10(steps) || 0) + 2;
  return new Intl.NumberFormat("en", { maximumSignificantDigits }).format;
}

/** @param {Line[]} lines @param {number} time @param {(value: number) => string} format */
function legendAt(lines, time, format) {
  return lines.map(({ name, points }, index) => {
    const value = points.findLast(([at]) => at <= time)?.[1] ?? null;
    const shown = el("strong", {}, value === null ? "–" : format(value));
    return el("span", {}, el("i", { class: `swatch line-${index}` }), name, shown);
  });
}

/** @param {string} label @param {Line[]} lines @param {number} from @param {number} to */
export function chart(label, lines, from, to) {
  const marks = ticks(lines);
  const format = formatter(marks);
  /** @param {number} value */
  const y = (value) => (SIZE * (marks[0] - value)) / (marks[0] - marks[marks.length - 1]);
  /** @param {number} time @param {number} value */
  const place = (time, value) => `${Math.max(0, (SIZE * (time - from)) / (to - from))} ${y(value)}`;
  /** @param {number} time */
  const when = (time) =>
    to - from < DAY_MS && Date.now() - from < DAY_MS
      ? clock(time)
      : new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });
  const legend = el("figcaption", { class: "legend" }, legendAt(lines, to, format));
  const cursor = svg("path", { class: "cursor" });
  const plot = svg(
    "svg",
    {
      viewBox: `0 0 ${SIZE} ${SIZE}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": label,
    },
    svg("path", { class: "grid", d: marks.map((mark) => `M0 ${y(mark)}H${SIZE}`).join("") }),
    lines.map(({ points }, index) =>
      svg("path", { class: `line line-${index}`, d: outline(points, place) }),
    ),
    cursor,
  );
  plot.addEventListener("pointermove", ({ offsetX }) => {
    const share = offsetX / plot.clientWidth;
    const time = from + share * (to - from);
    cursor.setAttribute("d", `M${share * SIZE} 0V${SIZE}`);
    // The values are those of the last points before the pointer, so the label has their time.
    const shown = lines.map(({ points }) => points.findLast(([at]) => at <= time));
    const times = shown.flatMap((point) => (point && point[1] !== null ? [point[0]] : []));
    fill(legend, legendAt(lines, time, format), when(times.length ? Math.max(...times) : time));
  });
  plot.addEventListener("pointerleave", () => {
    cursor.removeAttribute("d");
    fill(legend, legendAt(lines, to, format));
  });
  const values = axis("values", marks.map(format));
  return el(
    "figure",
    {},
    legend,
    values,
    plot,
    axis("times", [from, (from + to) / 2, to].map(when)),
  );
}

/** @param {string} kind @param {string[]} labels */
function axis(kind, labels) {
  return el(
    "div",
    { class: `axis ${kind}` },
    labels.map((label) => el("span", {}, label)),
  );
}
