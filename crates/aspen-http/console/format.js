// Numbers, times and JSON as people read them.

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number} value */
export function compact(value) {
  return COMPACT.format(value || 0);
}

/** @param {number} bytes */
export function size(bytes) {
  const units = Object.entries({ GB: 1e9, MB: 1e6 });
  const [unit, scale] = units.find(([, scale]) => bytes >= scale) ?? ["kB", 1e3];
  return `${(bytes / scale).toFixed(1)} ${unit}`;
}

/** @param {number} count @param {string} noun */
export function plural(count, noun) {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/** @param {number} ms */
export function duration(ms) {
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000 });
  const [unit, size] = units.find(([, size]) => ms >= 2 * size) ?? ["s", 1000];
  return `${Math.round(ms / size)} ${unit}`;
}

/** @param {number} ms Unix time. */
export function clock(ms) {
  return new Date(ms).toLocaleTimeString("en-GB");
}

/** @param {string} text */
export function shortened(text, length = 200) {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/** Indents a JSON object or array, unless that would change more than spaces. @param {string} text */
export function indented(text) {
  try {
    const value = JSON.parse(text);
    return JSON.stringify(value) === text ? JSON.stringify(value, null, 2) : text;
  } catch {
    return text;
  }
}
