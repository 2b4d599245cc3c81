// The cursors of SQL and time series, on one shard and then on several.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Cluster, eventually, numbered } from "./cluster.js";

const cluster = await Cluster.start({ shards: 1 });
const api = await cluster.serve();
after(() => cluster.stop());

const names = numbered("n", 8);
const rowsOf = (page) => page.rows.map(({ name, value }) => `${name}=${value}`);
const sql = (query) => ["POST sql", { query, paged: true }, rowsOf];
const REQUESTS = [
  sql("SELECT key name, value FROM kv WHERE key GLOB 'n*';"),
  sql("SELECT key name, value FROM rows ORDER BY -value, key -- a comment"),
  [
    "POST timeseries/points/read",
    { metric: "m", where: ["host!=other"], from_ns: 0 },
    ({ series }) => series.flatMap(({ points }) => points.map(([at, v]) => `${names[at]}=${v}`)),
  ],
];

async function write(value) {
  await api.putAll(names, `${value}`);
  await Promise.all(names.map((name) => api.ok(`PUT tables/rows/${name}`, value)));
  const points = [..."aaabbbbc", "other"].map((host, time_ns) => ({
    metric: "m",
    tags: { host },
    time_ns,
    value,
  }));
  await api.ok("POST timeseries/points", { points });
}

async function checkPages() {
  for (const [route, request, itemsOf] of REQUESTS) {
    await write(1);
    let [items, cursor] = [[], undefined];
    do {
      const page = await api.ok(route, { ...request, limit: 3, cursor });
      assert.equal(itemsOf(page).length, page.cursor ? 3 : 2);
      [items, cursor] = [[...items, ...itemsOf(page)], page.cursor];
      await write(2);
    } while (cursor);
    assert.deepEqual(
      items,
      names.map((name) => `${name}=1`),
    );
  }
}

async function secondPage([route, request]) {
  return [route, { ...request, cursor: (await api.ok(route, { ...request, limit: 1 })).cursor }];
}

test("pages of one shard show one state", async () => {
  await api.ok("PUT timeseries/points");
  await checkPages();
});

test("a cursor continues only its own request", async () => {
  const [[route, request], [, { cursor }]] = [REQUESTS[0], await secondPage(REQUESTS[1])];
  await api.fails("400 invalid", route, { ...request, cursor });
  const points = await secondPage(REQUESTS[2]);
  for (const method of ["DELETE", "PUT"]) await api.ok(`${method} timeseries/points`);
  await api.fails("400 invalid", ...points);
  await write(1);
});

test("SQL binds parameters, which are part of a cursor's request", async () => {
  const params = ["' OR 1", 1.5, null, { base64: "/w==" }, { integer: "9007199254740993" }];
  const { rows } = await api.ok("POST sql", { query: "SELECT ? a, ? b, ? c, ? d, ?%10 e", params });
  assert.deepEqual(rows, [{ a: "' OR 1", b: 1.5, c: null, d_base64: "/w==", e: 3 }]);
  await api.fails("400 invalid", "POST sql", { query: "SELECT ?", params: [] });

  const query = "SELECT key FROM rows WHERE value < :most";
  const [route, next] = await secondPage(["POST sql", { query, params: { most: 9 }, paged: true }]);
  assert.equal((await api.ok(route, next)).rows.length, names.length - 1);
  await api.fails("400 invalid", route, { ...next, params: { most: 8 } });
  await api.fails("400 invalid", route, { query, params: { most: "9" } });
});

test("a compaction expires cursors", async () => {
  await api.ok("PUT collections/paged");
  for (const id of names) await api.ok(`PUT collections/paged/documents/${id}`, {});
  const requests = [...REQUESTS, ["POST collections/paged/find", {}]];
  const pages = await Promise.all(requests.map(secondPage));
  await cluster.aspen("compact", (await api.ok("PUT kv/later")).revision);
  for (const page of pages) await api.fails("410 compacted", ...page);
});

test("a resize expires SQL cursors, and pages of several shards show one state", async () => {
  const page = await secondPage(REQUESTS[0]);
  await cluster.aspen("shard resize 3");
  await eventually(() => api.fails("410 compacted", ...page));
  await checkPages();
});
