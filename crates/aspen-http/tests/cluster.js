// Real nodes and servers on loopback, for one test file.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const ROOT = join(import.meta.dirname, "../../..");
export const PATIENCE_MS = 90_000;
const BIN = process.env.ASPEN_BIN ?? join(ROOT, "target/debug");

/** Without the developer's own ticket, namespace and proxy. */
export const ENV = { PATH: process.env.PATH };

export const run = promisify(execFile);

// Lets the exit handlers stop the nodes.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export async function eventually(attempt) {
  for (const deadline = Date.now() + PATIENCE_MS; ; await sleep(200)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export function lines(input) {
  const iterator = createInterface({ input })[Symbol.asyncIterator]();
  return async () => (await iterator.next()).value;
}

export class Cluster {
  dir = mkdtempSync(join(tmpdir(), "aspen-http-"));
  cookie = randomUUID();
  children = [];
  nodes = new Map();

  static async start({ nodes = 1, shards = 4, flags = [] } = {}) {
    const cluster = Object.assign(new Cluster(), { shards, flags });
    process.on("exit", () => cluster.stop());
    for (let id = 1; id <= nodes; id++) cluster.startNode(id);
    await eventually(async () => {
      const status = JSON.parse(
        await cluster.aspen("--ticket-file 1/ticket --json cluster status"),
      );
      assert(status.groups.length > shards);
      assert(status.groups.every((group) => group.leader && group.voters.length === nodes));
      cluster.ticket = await cluster.aspen("--ticket-file 1/ticket ticket");
    });
    return cluster;
  }

  spawn(program, args, stderr = "inherit") {
    const child = spawn(join(BIN, program), args, {
      ...this.options(),
      stdio: ["ignore", "pipe", stderr],
    });
    this.children.push(child);
    return child;
  }

  options() {
    return { cwd: this.dir, env: { ...ENV, ASPEN_TICKET: this.ticket, ASPEN_COOKIE: this.cookie } };
  }

  startNode(id) {
    const role = id === 1 ? `--bootstrap --shards ${this.shards}` : "--join-file 1/ticket";
    const args = `--id ${id} --dir ${id} --listen 127.0.0.1:0 ${role}`.split(" ");
    const log = openSync(join(this.dir, `${id}.log`), "a");
    this.nodes.set(id, this.spawn("aspen-node", [...args, ...this.flags], log));
  }

  async kill(id) {
    this.nodes.get(id).kill("SIGKILL");
    await once(this.nodes.get(id), "exit");
  }

  async aspen(words, ...more) {
    return (
      await run(join(BIN, "aspen"), [...words.split(" "), ...more], this.options())
    ).stdout.trim();
  }

  /** Starts a server. The result sends requests with the admin ticket. */
  async serve(...flags) {
    const child = this.spawn("aspen", ["serve", "--listen", "127.0.0.1:0", ...flags]);
    const url = await lines(child.stdout)();
    assert(url, "the server did not start");
    return Object.assign(new Api(url, this.ticket), { child });
  }

  stop() {
    for (const child of this.children) child.kill("SIGKILL");
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 10 });
  }
}

export class Api {
  constructor(url, ticket) {
    Object.assign(this, { url, ticket });
  }

  as(ticket) {
    return new Api(this.url, ticket);
  }

  fetch(route, body, headers = {}, signal = AbortSignal.timeout(PATIENCE_MS)) {
    const [method, path] = route.split(" ");
    return fetch(`${this.url}/v1/${path}`, {
      method,
      signal,
      headers: { authorization: `Bearer ${this.ticket}`, ...headers },
      body: typeof body === "string" || Buffer.isBuffer(body) ? body : JSON.stringify(body),
    });
  }

  async ok(route, ...rest) {
    const response = await this.fetch(route, ...rest);
    const text = await response.text();
    assert.equal(response.status, 200, `${route}: ${text}`);
    return JSON.parse(text);
  }

  /** `expected` is a status and a code, such as "409 conflict". */
  async fails(expected, route, ...rest) {
    const response = await this.fetch(route, ...rest);
    const problem = await response.json();
    assert.equal(
      `${response.status} ${problem.code}`,
      expected,
      `${route}: ${JSON.stringify(problem)}`,
    );
    assert.equal(response.headers.get("content-type"), "application/problem+json");
    assert.equal(problem.may_have_applied, response.status === 504);
    return problem;
  }

  putAll(keys, value) {
    return this.ok("POST commit", { tokens: [], writes: puts(keys, value) });
  }

  /** Returns a function that reads the next event of a type, or undefined at the end. */
  async watch(query, headers, feed = "") {
    const response = await this.fetch(`GET watch${feed}?${query}`, undefined, headers);
    assert.equal(response.status, 200);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    return async (type) => {
      for (;;) {
        const match = text.match(`event: ${type}\n(?:id: (.*)\n)?data: (.*)\n\n`);
        if (match) {
          text = text.slice(match.index + match[0].length);
          return { id: match[1], ...JSON.parse(match[2]) };
        }
        const { value, done } = await reader.read();
        if (done) return undefined;
        text += value;
      }
    };
  }
}

export function puts(keys, value = "v") {
  return keys.map((key) => ({ put: { key, value } }));
}

export function numbered(prefix, count) {
  return Array.from({ length: count }, (_, index) => prefix + `${index}`.padStart(3, "0"));
}

export function keysOf(entries) {
  return entries.map(({ key }) => key);
}
