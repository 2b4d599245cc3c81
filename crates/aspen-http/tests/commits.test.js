// Commits over several layers, and writes that are sent more than once.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { Cluster, eventually, numbered, puts } from "./cluster.js";

const cluster = await Cluster.start();
const [api, other] = [await cluster.serve(), await cluster.serve()];
after(() => cluster.stop());
await api.ok("PUT collections/orders", {
  placement: "global",
  indexes: [{ name: "n", fields: ["n"], unique: true }],
});

const newKey = () => ({ "idempotency-key": randomUUID() });
const commit = (...writes) => ({ tokens: [], writes });
const add = (key) => ({ add_to_entry: { table: "totals", key, number: 1 } });
const receive = async (queue) =>
  (await api.ok(`POST queues/${queue}/receive`, { visibility_ms: 600_000 })).message;

/** Sends a request to both servers at once, and then again. Returns the only response. */
async function repeat(route, body, headers = newKey(), ticket = api.ticket) {
  const outcomes = [];
  const send = async (server) => {
    const response = await server.as(ticket).fetch(route, body, headers);
    outcomes.push(response.headers.get("idempotency-status"));
    const [etag, type] = ["etag", "content-type"].map((name) => response.headers.get(name));
    return { status: response.status, etag, type, ...(await response.json()) };
  };
  const [first, second] = await Promise.all([api, other].map(send));
  assert.deepEqual([second, await send(other)], [first, first], route);
  assert.deepEqual(outcomes.sort(), ["new", "replayed", "replayed"], route);
  return first;
}

test("a lease that has ended is not a conflict", async () => {
  const { lease } = await api.ok("POST leases", { ttl_ms: 600_000 });
  const [route, headers] = [`PUT kv/leased?lease=${lease}`, newKey()];
  const first = await api.ok(route, "v", headers);
  await api.ok(`DELETE leases/${lease}`);
  assert.deepEqual(await other.ok(route, "v", headers), first);
  assert.equal((await repeat(route, "v")).status, 404);
  const put = { put_entry: { table: "totals", key: "leased", value: "v", lease } };
  await api.fails("404 not_found", "POST commit", commit(put));
});

test("a commit writes every layer, or none", async () => {
  await api.ok("PUT timeseries/shop");
  await api.ok("POST queues/in", "job");
  const writes = [
    { ack_message: { queue: "in", receipt: (await receive("in")).receipt } },
    { put_document: { collection: "orders", id: "a", document: { n: 1 } } },
    { patch_document: { collection: "orders", id: "a", patch: { paid: true } } },
    add("orders"),
    { put_entry: { table: "stock", key: ["lamp", 1], value: { left: 2 } } },
    ...[0, 0, 600_000].map((delay_ms) => ({
      send_message: { queue: "out", body: "ship", delay_ms },
    })),
    { record_points: { timeseries: "shop", points: [{ metric: "sale", value: 1 }] } },
    ...puts(["plain"]),
  ];
  // New field names are listed outside the transaction.
  await api.ok("PUT collections/orders/documents/earlier", { n: 0, paid: false });
  const state = async () => (await api.ok("GET range")).entries;
  const before = await state();
  const duplicate = { insert_document: { collection: "orders", document: { n: 1 } } };
  assert.equal(
    (await api.fails("409 exists", "POST commit", commit(...writes, duplicate))).write,
    writes.length,
  );
  assert.deepEqual(await state(), before);

  const { results } = await api.ok("POST commit", commit(...writes));
  const order = { id: "a", document: { n: 1, paid: true } };
  assert.deepEqual(results.slice(0, 4), [{}, { id: "a", created: true }, order, { number: "1" }]);
  await other.fails("404 not_found", "POST commit", commit(...writes.slice(1), writes[0]));
  assert.deepEqual(
    (await api.ok("POST collections/orders/find", { filter: "n = 1", index: "n" })).documents,
    [order],
  );
  assert.equal((await api.ok("GET tables/totals/orders")).value, 1);
  assert.deepEqual((await api.ok('GET tables/stock/["lamp",1]?key_type=json')).value, { left: 2 });
  assert.equal(
    (await api.ok("POST timeseries/shop/read", { metric: "sale" })).series[0].points.length,
    1,
  );
  const { ready, delayed } = (await api.ok("GET queues")).queues.find(({ name }) => name === "out");
  assert.deepEqual([ready, delayed], [2, 1]);

  await api.ok(
    "POST commit",
    commit(
      { delete_document: { collection: "orders", id: "a" } },
      { delete_entry: { table: "stock", key: ["lamp", 1] } },
    ),
  );
  await api.fails("404 not_found", "GET collections/orders/documents/a");
  assert.deepEqual((await api.ok("GET tables/stock")).entries, []);
  for (const [detail, ...writes] of [
    [/^writes\[0\].delete_document.id: missing/, { delete_document: { collection: "orders" } }],
    [/^writes\[0\].put: unknown/, { ...add("a"), put: {} }],
    [/add_to_entry.key: not a json key/, add({})],
    [/HTTP_COMMIT_LAYER_ITEMS_MAX/, ...Array(501).fill(add("a"))],
  ])
    assert.match((await api.fails("400 invalid", "POST commit", commit(...writes))).detail, detail);
});

test("tokens isolate commits to layers, and counters alone never conflict", async () => {
  const race = async (tokens, write) => {
    const sent = [0, 1, 2, 3].map((index) =>
      api.fetch("POST commit", { tokens, writes: [write(index)] }),
    );
    return (await Promise.all(sent)).map(({ status }) => status).sort();
  };
  const document = (index) => ({
    put_document: { collection: "orders", id: "b", document: { n: randomUUID(), index } },
  });
  for (const [path, write] of [
    ["collections/orders/documents/b", document],
    ["collections/orders/documents/b", document],
    ["tables/totals/raced", () => add("raced")],
    ["tables/totals", add],
  ]) {
    const tokens = [(await (await api.fetch(`GET ${path}`)).json()).token];
    await other.ok("POST commit", { tokens });
    assert.deepEqual(await race(tokens, write), [200, 409, 409, 409], path);
    await other.fails("409 conflict", "POST commit", { tokens });
  }
  assert.deepEqual(await race([], () => add("raced")), [200, 200, 200, 200]);
  assert.equal((await api.ok("GET tables/totals/raced")).value, 5);
});

test("each route applies a repeated write once", async () => {
  for (const path of ["kv/once", "tables/t/once"]) {
    const { etag } = await repeat(`PUT ${path}`, "1", { ...newKey(), "if-none-match": "*" });
    assert.equal(etag, `"${(await api.ok(`GET ${path}`)).mod_revision}"`);
    assert.equal(
      (await repeat(`DELETE ${path}`, "", { ...newKey(), "if-match": etag })).deleted,
      1,
    );
  }
  const adds = numbered("n/", 4).map((key) => ({ add: { key, number: 1 } }));
  await api.ok("PUT kv/n/000", "10");
  await repeat("POST commit", commit(...adds));
  const outcome = await repeat("POST txn", {
    compare: [{ key: "n/000", value: "other" }],
    else: [...adds, { get: { key: "n/000" } }],
  });
  assert.deepEqual([outcome.succeeded, outcome.results.at(-1).get.value], [false, "12"]);
  assert.equal((await api.ok("GET kv/n/001")).number, "2");
  assert.equal((await repeat("DELETE range?prefix=n/")).deleted, 4);

  const { id } = await repeat("POST collections/orders/documents", { n: 7, list: [] });
  const path = `collections/orders/documents/${id}`;
  await repeat(`PATCH ${path}`, [{ op: "add", path: "/list/-", value: 1 }]);
  assert.deepEqual((await api.ok(`GET ${path}`)).document.list, [1]);
  assert.equal((await repeat(`DELETE ${path}`)).deleted, 1);
  assert.equal((await repeat(`PUT ${path}`, { n: 7 })).created, true);
  const large = [`PATCH ${path}`, { text: "x".repeat(270_000) }, newKey()];
  assert.equal((await api.ok(...large)).document.n, 7);
  assert.deepEqual(await api.ok(...large), { id, document: null });

  const [sent, message] = [await repeat("POST queues/once", "job"), await receive("once")];
  assert.deepEqual([message.id, await receive("once")], [sent.id, null]);
  assert.equal((await repeat("POST queues/once/ack", { receipt: message.receipt })).status, 200);
});

test("a request with several commits is applied once", async () => {
  assert.equal((await repeat("POST leases", { ttl_ms: 1000 })).status, 200);
  await repeat("PUT timeseries/shop", {});
  await repeat("POST timeseries/shop", { points: [{ metric: "sales", value: 5 }] });
  const { groups } = await api.ok("POST timeseries/shop/query", {
    metric: "sales",
    aggregate: ["sum"],
  });
  assert.deepEqual(
    groups[0].windows.map(({ sum }) => sum),
    [5],
  );

  await api.ok("PUT collections/carts", {});
  await api.ok("PUT collections/carts/documents/1", { open: true, items: [] });
  const patch = [{ op: "add", path: "/items/-", value: "voucher" }];
  await repeat("POST collections/carts/update", { filter: "open = true", patch });
  const { document } = await api.ok("GET collections/carts/documents/1");
  assert.deepEqual(document.items, ["voucher"]);
  assert.equal((await repeat("DELETE collections/carts")).status, 200);
});

test("a refusal is final, and a key belongs to one request and ticket", async () => {
  const key = newKey();
  const conditional = { ...key, "if-match": "*" };
  assert.equal((await repeat("PUT kv/app/a", "1", conditional)).status, 412);
  await api.ok("PUT kv/app/a");
  await api.fails("412 precondition_failed", "PUT kv/app/a", "1", conditional);
  await api.fails("422 key_reused", "PUT kv/app/a", "1", key);
  await api.fails("422 key_reused", "PUT kv/app/a", "2", conditional);
  await api.fails("422 key_reused", "PUT kv/app/b", "1", conditional);
  await api.fails("400 invalid", "PUT kv/a", "", { "idempotency-key": "k".repeat(256) });

  const app = api.as(await eventually(() => cluster.aspen("ticket --name app --prefix app/")));
  assert.equal((await repeat("PUT kv/app/a", "1", conditional, app.ticket)).status, 200);
  const { entries } = await app.ok("GET range?prefix=app/%ff");
  assert.deepEqual(
    entries.map(({ lease }) => Boolean(lease)),
    [true, true],
  );
  await app.fails("403 denied", "PUT kv/outside", "", newKey());
  await app.fails("400 invalid", "DELETE range?prefix=app/", "", newKey());
  assert.equal((await app.ok("DELETE range?from=app/&to=app/%ff", "", newKey())).deleted, 1);
  const reader = api.as(await cluster.aspen("ticket --rights read"));
  await reader.fails("403 denied", "PUT kv/a", "", key);
  await reader.ok("POST commit", commit(), key);
});

test("a replay survives a resize, and an outage never denies it", async () => {
  const request = ["PUT kv/kept", "1", newKey()];
  const first = await api.ok(...request);
  await cluster.aspen("shard resize 1");
  const hasty = await cluster.serve("--timeout", "1s");
  assert.deepEqual(await eventually(() => hasty.ok(...request)), first);
  assert.deepEqual((await repeat("POST commit", commit(add("later")))).results, [{ number: "1" }]);
  await cluster.kill(1);
  await hasty.fails("504 outcome_unknown", ...request);
});
