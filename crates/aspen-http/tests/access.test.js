// Tickets as bearer tokens, and the console's sessions.

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { after, test } from "node:test";
import { Api, Cluster, eventually, lines, numbered, puts } from "./cluster.js";

const cluster = await Cluster.start();
const api = await cluster.serve();
const issue = async (flags) => api.as(await eventually(() => cluster.aspen(`ticket ${flags}`)));
after(() => cluster.stop());

test("callers get their own rights, not the server's", async () => {
  for (const ticket of ["", "secret", api.ticket.slice(0, -1)])
    await api.as(ticket).fails("401 unauthorized", "GET kv/a");
  const reader = await issue("--rights read");
  await (await cluster.serve("--ticket", reader.ticket)).ok("PUT kv/a");
  await reader.ok("POST commit", { tokens: [(await reader.ok("GET kv/a")).token] });
  for (const route of [
    "PUT kv/a",
    "DELETE range?prefix=a",
    "POST locks/a",
    "POST queues/a",
    "PUT collections/a",
  ]) {
    await reader.fails("403 denied", route);
  }
});

test("a scope also confines tokens and cursors from other tickets", async () => {
  const app = await issue("--name app --prefix app/");
  await app.putAll(numbered("app/", 8));
  await app.ok("POST commit", {
    tokens: [(await app.ok("GET range?prefix=app/")).token],
    writes: puts(["app/a"]),
  });
  await app.ok("POST locks/a?namespace=app/");
  const { token, cursor } = await api.ok("GET range?limit=1");
  for (const path of [
    "kv/a",
    `range?cursor=${cursor}`,
    "tree",
    "watch?key=a",
    "watch",
    "locks",
    "kv/a?etcd=true",
    "cluster/load",
  ]) {
    await app.fails("403 denied", `GET ${path}`);
  }
  for (const writes of [[], puts(["app/b"])])
    await app.fails("403 denied", "POST commit", { tokens: [token], writes });
  await app.fails("403 denied", "POST sql", { query: "SELECT 1" });
});

test("revocation and expiry end requests and watches", async () => {
  const brief = await issue("--expires 3s");
  await brief.fetch("GET count");
  const leaked = await issue("--name leaked");
  const next = await leaked.watch("prefix=a");
  await cluster.aspen("ticket revoke leaked");
  const { status, detail } = await next("problem");
  assert.match(`${status} ${detail}`, /^401 .*revoked/);
  const fresh = await cluster.serve();
  for (const caller of [leaked, brief, fresh.as(leaked.ticket)]) {
    await eventually(() => caller.fails("401 unauthorized", "GET count"));
  }
});

test("the API refuses foreign web pages, and serves its own behind a proxy", async () => {
  const origin = "https://shop.example";
  await api.fails("403 denied", "PUT kv/a", "", { origin });
  await api.ok("PUT kv/a", "", { origin, "sec-fetch-site": "same-origin" });
});

test("a console link works once, and only for its own origin", async () => {
  const nextLink = lines(cluster.spawn("aspen", ["ui"], "ignore").stdout);
  const [url, secret] = (await nextLink()).split("/#secret=");
  const signIn = (secret) =>
    fetch(`${url}/session`, { method: "POST", headers: { authorization: `Bearer ${secret}` } });
  const browser = new Api(url, (await (await signIn(secret)).json()).session);
  assert.equal((await signIn(secret)).status, 401);
  assert.equal((await signIn((await nextLink()).split("=")[1])).status, 200);
  await browser.as(secret).fails("401 unauthorized", "GET ticket");
  await browser.ok("PUT kv/a", "", { origin: url });
  for (const origin of [api.url, "null"])
    await browser.fails("403 denied", "PUT kv/a", "", { origin });
  const [rebound] = await once(get(url, { headers: { host: "localhost.example:80" } }), "response");
  assert.equal(rebound.resume().statusCode, 403);
  assert.match((await fetch(url)).headers.get("content-security-policy"), /^default-src 'none'/);
  assert.equal((await fetch(api.url)).status, 404);
});
