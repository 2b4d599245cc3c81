// Limits, TLS, outages and shutdown.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { Cluster, eventually, run } from "./cluster.js";

const cluster = await Cluster.start({ shards: 1 });
const api = await cluster.serve();
after(() => cluster.stop());

function send(bytes) {
  const socket = connect(new URL(api.url).port, "127.0.0.1");
  socket.write(bytes);
  return socket;
}

function head(route, length) {
  return `${route} HTTP/1.1\r\nhost: a\r\nauthorization: Bearer ${api.ticket}\r\ncontent-length: ${length}\r\n\r\n`;
}

test("bad requests are refused with the field or the limit", async () => {
  for (const [expected, detail, ...request] of [
    ["400 invalid", /^prefx: unknown/, "GET range?prefx=a"],
    [
      "400 invalid",
      /^writes\[0\].put.value: missing/,
      "POST commit",
      { tokens: [], writes: [{ put: { key: "a" } }] },
    ],
    ["400 invalid", /recursion limit/, "POST txn", "[".repeat(100_000)],
    ["400 invalid", /KEY_BYTES_MAX/, `PUT kv/${"%ff".repeat(8193)}`],
    ["413 too_large", /HTTP_JSON_VALUES_MAX/, "POST read", { keys: Array(700_000).fill(0) }],
    ["404 no_route", /openapi/, "GET nothing"],
    ["405 method_not_allowed", /Allow/, "POST kv/a"],
  ]) {
    assert.match((await api.fails(expected, ...request)).detail, detail);
  }
  await api.ok(`PUT kv/${"%ff".repeat(8192)}`, Buffer.alloc(1 << 20));
  assert.match(
    await text(send(head("PUT /v1/kv/a", (1 << 20) + 1))),
    /^HTTP\S+ 413.*VALUE_BYTES_MAX/s,
  );
  assert.match(await text(send(head("POST /v1/txn", 1e12))), /^HTTP\S+ 413.*HTTP_BODY_BYTES_MAX/s);
});

test("slow requests are ended, but an idle connection stays open", async () => {
  const idle = send(head("GET /health", 0));
  await once(idle, "readable");
  const [silent, headers, body] = await Promise.all(
    ["", "GET /hea", `${head("PUT /v1/kv/slow", 2)}a`].map(send).map(text),
  );
  assert.deepEqual([silent, headers], ["", ""]);
  assert.match(body, /^HTTP\S+ 408/);
  await api.fails("404 not_found", "GET kv/slow");
  idle.write("GET /health HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
  assert.equal((await text(idle)).match(/200 OK/g).length, 2);
});

test("too many queries are refused, and the server recovers", async (t) => {
  const node = cluster.nodes.get(1);
  t.after(() => node.kill("SIGCONT"));
  node.kill("SIGSTOP");
  // Stalled counts would be shed with 503 before the last one is refused.
  const query = "SELECT count(*) FROM kv";
  const responses = Array.from({ length: 65 }, () => api.fetch("POST sql", { query }));
  const refusal = await Promise.any(responses);
  node.kill("SIGCONT");
  assert.deepEqual([refusal.status, refusal.headers.get("retry-after")], [429, "1"]);
  await Promise.all(responses);
  await eventually(() => api.ok("GET count"));
});

test("slow uploads and too many waits leave room for other requests", async (t) => {
  const sockets = [];
  t.after(() => sockets.map((socket) => socket.destroy()));
  const body = JSON.stringify({ wait_ms: 30_000 });
  // A megabyte of a body keeps its request open for 20 seconds.
  for (const [count, request] of [
    [1025, head("POST /v1/queues/q/receive", body.length) + body],
    [65, head("POST /v1/read", 2e6) + " ".repeat(1e6)],
  ]) {
    for (let sent = 0; sent < count; sent++) {
      sockets.push(send(request).on("error", () => {}));
      // Unlike the waits, the requests that are still arriving must stay below their limit.
      if (sent % 100 === 0) await api.ok("GET count");
    }
  }
  const refusal = await Promise.any(sockets.map((socket) => once(socket, "data")));
  assert.match(`${refusal}`, /HTTP_WAITS_MAX/);
  await api.ok("PUT kv/unaffected");
  await api.ok("GET count");
  await api.ok("POST queues/q/receive");
  const another = api.as(await cluster.aspen("ticket --rights write"));
  await another.ok("POST queues/other/receive", { wait_ms: 1 });
});

test("stalled uploads do not block a renewal", async (t) => {
  const { lease } = await api.ok("POST leases", { ttl_ms: 600_000 });
  const sockets = [];
  t.after(() => sockets.map((socket) => socket.destroy()));
  while (sockets.length < 1200) {
    for (let sent = 0; sent < 100; sent++)
      sockets.push(send(head("PUT /v1/kv/stalled", 1)).on("error", () => {}));
    await api.ok(`POST leases/${lease}/keep-alive`);
  }
});

test("TLS", async () => {
  const request =
    "req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=aspen -addext subjectAltName=IP:127.0.0.1";
  await run("openssl", request.split(" "), cluster.options());
  const { url } = await cluster.serve("--tls-cert", "cert", "--tls-key", "key");
  assert.match(url, /^https:/);
  const args = ["--cacert", "cert", "--oauth2-bearer", api.ticket, `${url}/v1/ticket`];
  assert.equal(JSON.parse((await run("curl", args, cluster.options())).stdout).rights, "admin");
  await assert.rejects(
    cluster.aspen("serve --listen 127.0.0.1:0 --tls-cert key --tls-key cert"),
    /key: no certificate in PEM format/,
  );
});

test("SIGTERM ends watches and lets requests finish", async () => {
  const stopping = await cluster.serve();
  const { lease } = await api.ok("POST locks/l", { ttl_ms: 600_000 });
  const waiting = stopping.ok("POST locks/l", { ttl_ms: 600_000, wait_ms: 30_000 });
  await eventually(async () => assert.equal((await api.ok("GET locks")).contenders.length, 2));
  const [next, exit] = [await stopping.watch("key=quiet"), once(stopping.child, "exit")];
  stopping.child.kill("SIGTERM");
  assert.equal(await next("change"), undefined);
  await api.ok(`DELETE leases/${lease}`);
  const { fencing_token } = await waiting;
  assert.deepEqual(await exit, [0, null]);
  assert.equal((await api.ok("GET locks/l")).holder.fencing_token, fencing_token);
});

test("a write that a node may have received has an unknown outcome", async () => {
  const [hasty, node] = [await cluster.serve("--timeout", "1s"), cluster.nodes.get(1)];
  await eventually(async () => {
    node.kill("SIGCONT");
    await hasty.ok("PUT kv/a");
    node.kill("SIGSTOP");
    await hasty.fails("504 outcome_unknown", "PUT kv/a");
  });
  await hasty.fails("503 unavailable", "GET kv/a");
});
