// The routes, on four shards. Two servers take turns, which shows that neither keeps state.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { Cluster, ENV, eventually, keysOf, numbered, ROOT, run } from "./cluster.js";

const cluster = await Cluster.start();
const [api, other] = [await cluster.serve(), await cluster.serve()];
after(() => cluster.stop());

test("the guide's examples print what they say", async () => {
  const page = readFileSync(`${ROOT}/docs/guide/http.md`, "utf8");
  const examples = [...page.matchAll(/```sh\n(.*?)```/gs)].map((match) => match[1]).join("");
  const expected = [...examples.matchAll(/# => (.*)/g)].map((match) => `=> ${match[1]}`);
  const script = `exec 2>/dev/null\n${examples.replace(/# => .*/g, () => '| echo "=> $(cat)"')}`;
  const env = { ...ENV, ASPEN_URL: api.url, ASPEN_TICKET: api.ticket };
  const { stdout } = await run("bash", ["--norc", "-euo", "pipefail", "-c", script], { env });
  assert.deepEqual(stdout.match(/=> .*/g), expected);
  assert.doesNotMatch(stdout, /may_have_applied/);
});

test("all bytes and 64-bit integers survive", async () => {
  const bytes = Buffer.from([...Array(256).keys()]);
  const [encoded, base64] = [bytes.toString("hex").replace(/../g, "%$&"), bytes.toString("base64")];
  await api.ok(`PUT kv/${encoded}`, bytes);
  const { entries } = await api.ok(`GET range?prefix=${encoded}`);
  assert.deepEqual([entries[0].key_base64, entries[0].value_base64], [base64, base64]);
  assert.deepEqual(
    (await api.ok("POST read", { keys: [{ key_base64: base64 }] })).entries,
    entries,
  );
  assert(
    bytes.equals(Buffer.from(await (await api.fetch(`GET kv/${encoded}?raw=true`)).arrayBuffer())),
  );

  const large = "9007199254740993";
  await api.ok("PUT kv/text", "1");
  const writes = ["binary", "text"].map((key) => ({ add: { key, number: large } }));
  await api.ok("POST commit", { tokens: [], writes });
  assert.equal((await api.ok("GET kv/binary")).number, large);
  assert.equal((await api.ok("GET kv/text")).value, "9007199254740994");
  const { rows } = await api.ok("POST sql", { query: `SELECT -${large} a, 1 b, x'ff' c` });
  assert.deepEqual(rows, [{ a: `-${large}`, b: 1, c_base64: "/w==" }]);
});

test("the guide's JavaScript keeps the integers of documents and tables", async () => {
  const [, code] = readFileSync(`${ROOT}/docs/guide/http.md`, "utf8").match(/```js\n(.*?)```/s);
  const { parse, stringify } = runInNewContext(`${code}; ({ parse, stringify })`);
  const stored = { low: -(2n ** 63n), high: 2n ** 64n - 1n, small: 1, text: "9007199254740993" };
  await api.ok("PUT collections/wide");
  for (const path of ["collections/wide/documents/a", "tables/wide/a"]) {
    await api.ok(`PUT ${path}`, stringify(stored));
    const { document, value } = parse(await (await api.fetch(`GET ${path}`)).text());
    assert.deepEqual({ ...document, ...value }, stored);
    await api.ok(`DELETE ${path}`);
  }
  await api.ok("DELETE collections/wide");
});

test("conditional requests", async () => {
  await api.fails("412 precondition_failed", "PUT kv/tagged", "", { "if-match": "*" });
  const tag = (await api.fetch("PUT kv/tagged", "1", { "if-none-match": "*" })).headers.get("etag");
  await api.fails("412 precondition_failed", "PUT kv/tagged", "", { "if-none-match": "*" });
  assert.equal((await api.fetch("GET kv/tagged", undefined, { "if-none-match": tag })).status, 304);
  assert.equal((await other.ok("DELETE kv/tagged", "", { "if-match": tag })).deleted, 1);
  await api.ok("PUT kv/tagged", "1");
  await api.fails("412 precondition_failed", "PUT kv/tagged", "", { "if-match": tag });
  await api.fails("400 invalid", "PUT kv/tagged", "", { "if-match": "" });
  await api.fails("400 invalid", "DELETE range?prefix=tagged", "", { "if-match": tag });
  await api.fails("400 invalid", "DELETE range?prefix=");
});

test("a range delete leaves tables, unless it clears their namespace", async () => {
  const [entry, range] = ["tables/orders/a?namespace=shop/", "range?namespace=shop/&prefix=shop/"];
  await api.ok(`PUT ${entry}`, { item: "lamp" });
  for (const headers of [{}, { "idempotency-key": "leaves-tables" }]) {
    await api.putAll(["shop/t1", "shop/tz"]);
    assert.equal((await api.ok(`DELETE ${range}t`, "", headers)).deleted, 2);
  }
  const writes = [{ delete_range: { prefix: "shop/t" } }];
  await api.fails("400 invalid", "POST commit", { tokens: [], writes });
  await api.fails("400 invalid", "POST txn", { else: writes });
  await api.fails("400 invalid", "DELETE range?prefix=shop/");
  await api.fails("400 invalid", "DELETE range?namespace=shop/&prefix=other/");
  await api.ok(`GET ${entry}`);
  assert.equal((await api.ok(`DELETE ${range}`)).deleted, 1);
});

test("pages show the state of the first one", async () => {
  for (const prefix of ["spread/", "partition\0"]) {
    for (const reverse of [false, true]) {
      const [keys, range] = [numbered(prefix, 10), `range?prefix=${encodeURIComponent(prefix)}`];
      await api.putAll(keys);
      const route = `GET ${range}&limit=3&reverse=${reverse}`;
      let page = await api.ok(route);
      await api.fails("400 invalid", `GET range?cursor=${page.cursor}`);
      assert.equal((await api.ok(`DELETE ${range}`)).deleted, 10);
      const found = keysOf(page.entries);
      while (page.cursor) {
        page = await other.ok(`${route}&cursor=${page.cursor}`);
        found.push(...keysOf(page.entries));
      }
      assert.deepEqual(found, reverse ? keys.toReversed() : keys);
    }
  }
});

test("a watch delivers whole transactions, and resumes from every id", async () => {
  for (const [query, keys] of [
    ["prefix=w/", numbered("w/", 8)],
    ["key=watched", ["watched"]],
  ]) {
    let { id } = await (await api.watch(query))("progress");
    const values = ["1", "two\n\ndata: lines", "3"];
    for (const value of values) await api.putAll(keys, value);
    for (const [index, value] of values.entries()) {
      const change = await (await other.watch(`${query}&previous=true`, { "last-event-id": id }))(
        "change",
      );
      assert.deepEqual(keysOf(change.events), keys);
      assert.deepEqual(
        [change.events[0].value, change.events[0].previous?.value],
        [value, values[index - 1]],
      );
      id = change.id;
    }
  }
});

test("a change feed follows a snapshot, and resumes only from its own ids", async () => {
  await api.ok("PUT collections/fed", {});
  for (const [feed, item, name, content] of [
    ["/tables/fed", "tables/fed/a", "key", "value"],
    ["/collections/fed", "collections/fed/documents/a", "id", "document"],
  ]) {
    const { snapshot } = await api.ok("POST snapshot");
    await api.ok(`PUT ${item}`, { total: 1 });
    await api.ok(`DELETE ${item}`);
    const { id, changes } = await (await api.watch(`snapshot=${snapshot}`, {}, feed))("change");
    assert.deepEqual([changes[0][name], changes[0][content]], ["a", { total: 1 }]);
    const resumed = await other.watch("snapshot=expired", { "last-event-id": id }, feed);
    assert.equal((await resumed("change")).changes[0].type, "delete");
    await api.fails("410 compacted", `GET watch/tables/other?after=${id}`);
  }
});

test("an expiry can be read, kept, changed and removed", async () => {
  const expires_at = new Date(Date.now() + 86_400_000).toISOString();
  for (const [key, ttl, write] of [
    ["kv/login", "ttl/login", { put: { key: "login", value: "1", expires_at } }],
    [
      "tables/logins/a",
      "tables/logins/a/ttl",
      { put_entry: { table: "logins", key: "a", value: 1, expires_at } },
    ],
  ]) {
    const remaining = async () => (await api.ok(`GET ${ttl}`)).remaining_ms;
    await api.fails("404 not_found", `PUT ${ttl}?ttl_ms=1000`);
    await api.ok("POST commit", { tokens: [], writes: [write] });
    await api.ok(`PUT ${key}?keep_ttl=true`, {});
    assert.ok((await remaining()) > 600_000);
    await api.ok(`PUT ${ttl}?persist=true`);
    assert.equal(await remaining(), null);
    await api.fails("400 invalid", `PUT ${ttl}?ttl_ms=1000&expires_at=${expires_at}`);
    await api.ok(`PUT ${key}?expires_at=2020-01-01T00:00:00Z`, {});
    await eventually(() => api.fails("404 not_found", `GET ${ttl}`));
  }
});

test("leases and TTLs", async () => {
  const { lease } = await api.ok("POST leases", { ttl_ms: 600_000 });
  for (const key of numbered("leased/", 4)) await other.ok(`PUT kv/${key}?lease=${lease}`);
  assert.deepEqual(
    keysOf((await api.ok(`GET leases/${lease}?keys=true`)).keys),
    numbered("leased/", 4),
  );
  assert.equal((await api.ok(`DELETE leases/${lease}`)).deleted, 4);
  await api.fails("404 not_found", `POST leases/${lease}/keep-alive`);
  await api.fails("404 not_found", `PUT kv/late?lease=${lease}`);
  await api.ok("PUT kv/brief?ttl_ms=1000");
  await eventually(() => api.fails("404 not_found", "GET kv/brief"));
});

test("a lock passes to a waiter, expires unless renewed, and forgets callers that leave", async () => {
  const first = await api.ok("POST locks/l", { ttl_ms: 600_000, identity: "first" });
  assert.equal((await other.ok("GET locks/l")).holder.identity, "first");
  const contenders = (count) =>
    eventually(async () => assert.equal((await api.ok("GET locks")).contenders.length, count));
  const leaving = new AbortController();
  const left = api.fetch("POST locks/l", { ttl_ms: 600_000, wait_ms: 30_000 }, {}, leaving.signal);
  await contenders(2);
  leaving.abort();
  await assert.rejects(left);
  const second = other.ok("POST locks/l", { ttl_ms: 5000, wait_ms: 30_000, identity: "second" });
  await eventually(async () =>
    assert.equal((await api.ok("GET locks")).contenders[1].identity, "second"),
  );
  await other.ok(`DELETE leases/${first.lease}`);
  assert(BigInt((await second).fencing_token) > BigInt(first.fencing_token));
  await contenders(0);
});

test("a receipt settles only its own delivery", async () => {
  const receive = async () =>
    (await api.ok("POST queues/q/receive", { attempts_max: 1, visibility_ms: 600_000 })).message;
  const { id } = await api.ok("POST queues/q", "job");
  const { receipt } = await receive();
  await other.ok("POST queues/q/extend", { receipt, visibility_ms: 500_000 });
  await other.ok("POST queues/q/extend", { receipt, visibility_ms: 0 });
  assert.equal(await receive(), null);
  assert.deepEqual((await api.ok("GET queues/q?dead=true")).messages, [
    { id, body: "job", attempts: 1 },
  ]);
  await api.ok("POST queues/q/retry", { id });
  const again = await receive();
  await other.fails("404 not_found", "POST queues/q/ack", { receipt });
  await other.ok("POST queues/q/ack", { receipt: again.receipt });
  const queue = (await api.ok("GET queues")).queues.find(({ name }) => name === "q");
  assert.equal((queue?.ready ?? 0) + (queue?.in_flight ?? 0), 0);
});

test("tables sort by their key's type, and take part in commits", async () => {
  await api.ok('PUT tables/t/["a",10]?key_type=json', { n: 1 });
  const absent = await api.fails("404 not_found", 'GET tables/t/["a",9]?key_type=json');
  const commit = {
    tokens: [absent.token],
    writes: [{ put: { key_base64: absent.stored_key_base64, value: "2" } }],
  };
  await api.ok("POST commit", commit);
  await api.fails("409 conflict", "POST commit", commit);
  assert.deepEqual(keysOf((await api.ok("GET tables/t")).entries).map(String), ["a,9", "a,10"]);
  assert.equal((await api.ok('GET tables/t?key_type=json&to=["a",10]')).entries.length, 1);
  assert.match(await cluster.aspen("table scan t --json"), /"key":\["a",10\],"value":{"n":1}/);
  await api.fails("400 invalid", "PUT tables/t/k", "not json");
});

test("documents obey their schema and indexes, and are paged at one state", async () => {
  const path = "collections/shop%2Fitems";
  await api.ok(`PUT ${path}`, {
    schema: { required: ["n"] },
    indexes: [{ name: "n", fields: ["n"], unique: true }],
  });
  for (const n of [1, 2, 3]) await api.ok(`POST ${path}/documents?id=d${n}`, { n });
  await api.fails("409 exists", `POST ${path}/documents`, { n: 1 });
  await api.fails("400 invalid", `POST ${path}/documents`, {});
  await api.fails("409 conflict", `PATCH ${path}/documents/d1`, [
    { op: "test", path: "/n", value: 2 },
  ]);
  const query = { order_by: ["n:desc"], limit: 2 };
  const { cursor } = await api.ok(`POST ${path}/find`, query);
  const live = await api.ok(`POST ${path}/find`, { ...query, live: true });
  await api.ok(`DELETE ${path}/documents/d1`);
  await api.fails("404 not_found", `GET ${path}/documents/d1`);
  const current = await other.ok(`POST ${path}/find`, { ...query, cursor: live.cursor });
  assert.deepEqual(current, { cursor: null, documents: [] });
  const last = await other.ok(`POST ${path}/find`, { ...query, cursor });
  assert.deepEqual(last, { cursor: null, documents: [{ id: "d1", document: { n: 1 } }] });
  await api.fails("400 invalid", `DELETE ${path}%2F`);
  await api.ok(`DELETE ${path}`);
  await api.fails("404 not_found", `GET ${path}`);
});

test("a listed table key finds its entry", async () => {
  const uuid = '{"uuid":"00000000-0000-0000-0000-000000000007"}';
  const path = (key, type = "json") => `tables/typed/${encodeURIComponent(key)}?key_type=${type}`;
  const keys = [uuid, `[${uuid},"lamp",{"base64":"/wA="}]`, "[9007199254740993,[1]]", '"7"'];
  for (const key of keys) await api.ok(`PUT ${path(key)}`, "1");
  await api.fails("404 not_found", `GET ${path(7)}`);
  await api.fails("400 invalid", `GET ${path(btoa("outside"), "stored")}`);
  const { entries } = await api.ok("GET tables/typed");
  assert.equal(entries.length, keys.length);
  for (const { key, stored_key_base64 } of entries) {
    await api.ok(`PUT ${path(JSON.stringify(key))}`, "2");
    assert.equal((await api.ok(`GET ${path(stored_key_base64, "stored")}`)).value, 2);
  }
});

test("a query binds its parameters, and can name its index", async () => {
  const [path, name] = ["collections/bound", '" or n > 0 or name = "?'];
  await api.ok(`PUT ${path}`, { placement: "local:4", indexes: [{ name: "n", fields: ["n"] }] });
  await api.ok(`PUT ${path}/documents/a`, { n: 1, name });
  await api.ok(`PUT ${path}/documents/b`, { n: 2, name: "?" });
  for (const [ids, query] of [
    ["a", { filter: "name = ?", params: [name] }],
    ["b", { filter: '(name = "?" and n in ?)', params: [[1, 2]] }],
    ["b", { filter: "n >= :n and n <= :n", params: { n: 2 }, index: "n" }],
    ["ba", { order_by: ["-n"], cursor: null }],
  ]) {
    const { documents } = await api.ok(`POST ${path}/find`, query);
    assert.equal(documents.map(({ id }) => id).join(""), ids);
  }
  for (const query of [
    { filter: "n = ?" },
    { filter: "n = ?", params: [1, 2] },
    { filter: "n = :n", params: [1] },
    { filter: "n = ?", params: ["x".repeat(70_000)] },
    { params: [1] },
    { filter: 'name = "?"', index: "n" },
    { index: "absent" },
  ])
    await api.fails("400 invalid", `POST ${path}/find`, query);
  for (const [query, advice] of [
    [{ filter: "n = ?", params: [{}] }, /null for this placeholder/],
    [{ filter: "n in :n", params: { n: 1 } }, /an array for this placeholder.*:n/],
    [{ filter: "n in [?, ?]", params: [1, 2] }, /one placeholder for the whole/],
  ])
    assert.match((await api.fails("400 invalid", `POST ${path}/find`, query)).detail, advice);
});

test("headers and positions that cannot be honoured are refused", async () => {
  for (const header of [{ "content-range": "bytes 1-1/2" }, { "content-encoding": "gzip" }])
    await api.fails("400 invalid", "PUT kv/part", "a", header);
  await api.ok("PUT kv/part", "a", { "content-encoding": "UTF-8" });
  const route = "PATCH collections/patched/documents/a";
  await api.ok("PUT collections/patched");
  await api.ok("PUT collections/patched/documents/a", {});
  for (const [kind, right, wrong] of [
    ["json", [], {}],
    ["merge", {}, []],
  ]) {
    const header = { "content-type": `application/${kind}-patch+json; charset=utf-8` };
    await api.ok(route, right, header);
    await api.fails("400 invalid", route, wrong, header);
  }
  for (const query of ["key=a", "prefix=a"]) {
    const [position] = (await (await api.watch(query))("progress")).id.split("@");
    for (const id of [`${position}@${"0".repeat(32)}`, position.replace(/\d+$/, "9999999")])
      await api.fails("410 compacted", `GET watch?${query}`, undefined, { "last-event-id": id });
  }
});

test("points keep their nanoseconds", async () => {
  const time_ns = "1700000000000000001";
  await api.ok("PUT timeseries/exact");
  const points = ["a", "b"].map((host, value) => ({ metric: "m", tags: { host }, time_ns, value }));
  await api.ok("POST timeseries/exact", { points });
  const { series } = await api.ok("POST timeseries/exact/read", {
    metric: "m",
    where: ["host=b"],
    from_ns: time_ns,
  });
  assert.deepEqual(series, [{ metric: "m", tags: { host: "b" }, points: [[time_ns, 1]] }]);
  await api.ok("DELETE timeseries/exact");
  await api.fails("404 not_found", "GET timeseries/exact");
});

test("the status and findings are those of the command line", async () => {
  const printed = JSON.parse(await cluster.aspen("cluster status --json"));
  assert.deepEqual(Object.keys(await api.ok("GET cluster")), Object.keys(printed));
  assert((await api.ok("GET cluster/doctor")).findings.some(({ check }) => check === "few_voters"));
  assert.equal((await api.ok("GET cluster/load")).nodes, 1);
});

test("jobs wait for delays and backoffs, and dead letters can be discarded", async () => {
  const receive = async (options = {}) =>
    (await api.ok("POST queues/later/receive", options)).message;
  assert.equal((await api.ok("POST queues/later?delay_ms=1", "first")).id, null);
  const first = await receive({ wait_ms: 30_000, backoff_ms: 600_000 });
  await other.ok("POST queues/later/extend", { receipt: first.receipt, visibility_ms: 0 });
  assert.equal((await api.ok("GET queues/later?delayed=true")).messages[0].id, first.id);

  const { id } = await api.ok("POST queues/later", "second");
  const { receipt } = await receive({ backoff_ms: 600_000 });
  await api.ok("POST queues/later/extend", { receipt, visibility_ms: 0, delay_ms: 0 });
  assert.equal(await receive({ attempts_max: 1 }), null);
  await api.ok("POST queues/later/discard", { id });
  await api.fails("404 not_found", "POST queues/later/discard", { id });
});

test("messages are cancelled and deleted, and a dead letter keeps its reason", async () => {
  const { reference } = await api.ok("POST queues/old?delay_ms=600000", "reminder");
  await other.ok("POST queues/old/cancel", { reference });
  await api.fails("404 not_found", "POST queues/old/cancel", { reference });
  await api.ok("POST queues/old", "failing");
  const { receipt } = (await api.ok("POST queues/old/receive", {})).message;
  await other.ok("POST queues/old/extend", { receipt, visibility_ms: 0, reason: "no such user" });
  await api.ok("POST queues/old/receive", { attempts_max: 1 });
  assert.equal((await api.ok("GET queues/old?dead=true")).messages[0].reason, "no such user");
  for (const request of ["POST queues/old/purge", "POST queues/old/purge?dead=true"]) {
    await api.ok("POST queues/old", "waiting");
    assert.deepEqual(await api.ok(request), { deleted: 1 });
  }
  assert.deepEqual(await api.ok("DELETE queues/old"), { deleted: 1 });
});

test("a feed copies a collection, and follows its bulk changes", async () => {
  await api.ok("PUT collections/bulk", {});
  for (const n of [1, 2, 3]) await api.ok(`PUT collections/bulk/documents/${n}`, { n });
  const next = await api.watch("initial=true&previous=true&batch=true", {}, "/collections/bulk");
  const copy = await next("change");
  assert.deepEqual([copy.changes.length, copy.copying], [3, false]);
  const update = { filter: "n > ?", params: [2], patch: { n: 0 } };
  assert.deepEqual(await api.ok("POST collections/bulk/update", update), {
    matched: 1,
    changed: 1,
  });
  assert.deepEqual((await next("change")).changes[0].previous, { n: 3 });
  await api.fails("400 invalid", "POST collections/bulk/delete", {});
  assert.deepEqual(await api.ok("POST collections/bulk/delete", { all: true }), { deleted: 3 });
  assert.deepEqual(await api.ok(`GET watch/collections/bulk?lag=true&after=${copy.id}`), {
    lag: 4,
  });
});

test("points without a time all count, and old points expire", async () => {
  await api.ok("PUT timeseries/hits", { retain: "1d" });
  const hit = { metric: "hit", value: 1 };
  const points = [hit, hit, { ...hit, time_ns: 5 }];
  await Promise.all([api, api, other].map((via) => via.ok("POST timeseries/hits", { points })));
  assert.equal((await api.ok("POST timeseries/hits/expire")).series, 1);
  const { series } = await api.ok("POST timeseries/hits/read", { metric: "hit", from_ns: 0 });
  assert.equal(series[0].points.length, 6);
});

test("a roll-up's retention can change", async () => {
  await api.ok("PUT timeseries/rolled", { bucket: "2h" });
  await api.ok("POST timeseries/rolled", { points: [{ metric: "m", value: 1, time_ns: 5 }] });
  const retention = "PUT timeseries/rolled/retention";
  await api.fails("400 invalid", retention, { retain: "1d", rollups: ["5m=2d"] });
  await api.ok(retention, { retain: "1d", rollups: ["1h=2d"] });
  await api.ok("POST timeseries/rolled/expire");
  assert.deepEqual(await api.ok("GET timeseries/rolled"), { series: [] });
});

test("a server follows another one's changes to a collection", async () => {
  await api.ok("PUT collections/kept", {});
  await api.ok("PUT collections/kept/documents/a", { n: 1 });
  await other.ok("DELETE collections/kept");
  await api.fails("404 not_found", "GET collections/kept/documents/a");
  await other.ok("PUT collections/kept", {});
  await other.ok("PUT collections/kept/documents/a", { n: "2.0" });
  assert.deepEqual((await api.ok("GET collections/kept/documents/a")).document, { n: "2.0" });
  await other.ok("PATCH collections/kept/kinds", { n: "decimal" });
  assert.deepEqual((await api.ok("GET collections/kept")).kinds, { n: "decimal" });
});

test("no route for a plain key writes that of a layer", async () => {
  const key = "coordination/queue/jobs%00x";
  await api.fails("400 invalid", `PUT kv/${key}`, "x");
  await api.fails("400 invalid", `DELETE kv/${key}`);
  await api.fails("400 invalid", `PUT ttl/${key}?ttl_ms=1000`);
});
