// Requests to the HTTP API.

import { percentEncoded } from "./bytes.js";

/** @typedef {Record<string, import("./bytes.js").Bytes | number | boolean | undefined>} Query */
/** @typedef {{query?: Query, body?: object, signal?: AbortSignal}} Options */

/** An error that the server has reported. */
export class Problem extends Error {
  /** @param {{code: string, detail: string}} details */
  constructor({ code, detail }) {
    super(detail);
    this.code = code;
  }
}

/** Exchanges the secret in the link, if there is one, for a session. */
export async function signIn() {
  const secret = location.hash.match(/^#secret=(\w+)$/)?.[1];
  if (!secret) return;
  history.replaceState(null, "", "/");
  const headers = { authorization: `Bearer ${secret}` };
  const response = await fetch("/session", { method: "POST", headers });
  if (response.ok) localStorage.setItem("session", (await response.json()).session);
}

/** @param {string} path @param {Options} options */
async function send(path, { query = {}, body, signal }) {
  const pairs = Object.entries(query)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${percentEncoded(String(value))}`);
  const response = await fetch(`/v1${path}?${pairs.join("&")}`, {
    method: body ? "POST" : "GET",
    headers: { authorization: `Bearer ${localStorage.getItem("session")}` },
    body: JSON.stringify(body),
    signal,
  }).catch((cause) => {
    throw new Error("The console's server does not respond. Is `aspen ui` still running?", {
      cause,
    });
  });
  if (!response.ok) throw new Problem(await response.json());
  return response;
}

/** @param {string} path @param {Options} [options] */
export async function request(path, options = {}) {
  return (await send(path, options)).json();
}

/**
 * Like `request`, for stored JSON.
 * @param {string} path @param {Options} options
 */
export async function requestExact(path, options) {
  return parseExact(await (await send(path, options)).text());
}

/**
 * Parses JSON so that `JSON.stringify` reproduces its numbers, such as large integers and `1.0`.
 * @param {string} text
 */
export function parseExact(text) {
  /** @param {string} _name @param {unknown} value @param {{source?: string}} [context] */
  const reviver = (_name, value, context) =>
    typeof value === "number" && JSON.stringify(value) !== context?.source
      ? Reflect.get(JSON, "rawJSON")(context?.source)
      : value;
  return JSON.parse(text, reviver);
}
