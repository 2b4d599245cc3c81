// Isolation, also through compactions, resizes, restores and the loss of a node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, ENV, eventually, keysOf, lines, numbered, puts, ROOT, run } from "./cluster.js";

async function start(t, options) {
  const cluster = await Cluster.start(options);
  t.after(() => cluster.stop());
  return [cluster, await cluster.serve()];
}

/** Checks that a commit fails both with and without writes. */
async function isRefused(api, expected, ...tokens) {
  await api.fails(expected, "POST commit", { tokens });
  await api.fails(expected, "POST commit", { tokens, writes: puts(numbered("never/", 4)) });
  assert.equal((await api.ok("GET count?prefix=never/")).count, 0);
}

for (const shards of [1, 4]) {
  test(`a commit notices every change to its reads, on ${shards} shards`, async (t) => {
    const [cluster, api] = await start(t, { shards });
    const other = await cluster.serve();
    const keys = numbered("k/", 8);
    await api.putAll(keys);
    for (const [read, harmless, change, body] of [
      ["GET kv/k/000", "k/001", "PUT kv/k/000"],
      ["GET kv/absent", "k/001", "PUT kv/absent"],
      ["POST read", "k/008", "DELETE kv/k/005", { keys }],
      ["GET range?prefix=k/", "l", "PUT kv/k/phantom"],
      ["GET range?prefix=empty/", "l", "PUT kv/empty/phantom"],
      ["GET range?prefix=p%00", "p", "PUT kv/p%00phantom"],
      ["GET count?prefix=k/", "l", "DELETE kv/k/phantom"],
      ["GET range?prefix=k/&limit=2", "k/002", "PUT kv/k/001"],
      ["GET range?prefix=k/&limit=2&reverse=true", "k/006", "PUT kv/k/007"],
    ]) {
      const tokens = [
        (await api.ok("GET kv/k/004")).token,
        (await (await api.fetch(read, body)).json()).token,
      ];
      await other.ok("POST commit", { tokens, writes: puts([harmless]) });
      await other.ok("POST commit", { tokens });
      await api.ok(change);
      await isRefused(other, "409 conflict", ...tokens);
    }

    const { token } = await api.fails("404 not_found", "GET kv/fleeting");
    await api.ok("PUT kv/fleeting");
    await api.ok("DELETE kv/fleeting");
    await api.fails("409 conflict", "POST commit", { tokens: [token] });
    for (const damaged of ["", null, token.slice(0, -2)])
      await isRefused(api, "400 invalid", damaged);
    await api.fails("400 invalid", "POST commit", { writes: puts(keys) });

    // Write skew: each commit reads all keys, and writes a different one.
    const tokens = [(await api.ok("POST read", { keys })).token];
    const commits = await Promise.all(
      keys.map((key) => api.fetch("POST commit", { tokens, writes: puts([key]) })),
    );
    assert.deepEqual(commits.map(({ status }) => status).sort(), [200, ...Array(7).fill(409)]);
  });
}

test("a single read never sees part of a transaction, even with read rights", async (t) => {
  const [cluster, api] = await start(t);
  const reader = api.as(await cluster.aspen("ticket --rights read"));
  const keys = numbered("k/", 8);
  await api.putAll(keys);
  let isDone = false;
  const write = async () => {
    for (let round = 0; round < 60; round++) await eventually(() => api.putAll(keys, `${round}`));
    isDone = true;
  };
  const read = async (...request) => {
    while (!isDone) {
      const { entries } = await eventually(() => reader.ok(...request));
      assert.equal(new Set(entries.map(({ value }) => value)).size, 1);
    }
  };
  await Promise.all([write(), read("POST read", { keys }), read("GET range?prefix=k/")]);
});

for (const shards of [1, 4]) {
  test(`a snapshot shows one state until it expires, on ${shards} shards`, async (t) => {
    const [cluster, api] = await start(t, { shards });
    const keys = numbered("k/", 32);
    const fill = async (value) => {
      await api.putAll(keys, value);
      await api.ok("PUT collections/c", { indexes: [{ name: "by_value", fields: ["value"] }] });
      for (const id of ["a", value])
        for (const path of ["tables/t", `tables/${value}`, "collections/c/documents"])
          await api.ok(`PUT ${path}/${id}`, { value });
    };
    const reads = [
      ["GET kv/k/000?"],
      ["POST read?", { keys }],
      ["GET range?prefix=k/"],
      ["GET range?prefix=k/&limit=2&paged=false"],
      ["GET count?"],
      ["GET tables?"],
      ["GET tables/t?"],
      ["GET tables/t/a?"],
      ["GET collections?"],
      ["GET collections/c/documents/a?"],
      ["POST collections/c/find?", { filter: 'value = "old"' }],
    ];
    const readAll = async (server, query) => {
      const replies = await Promise.all(
        reads.map(([route, body]) => server.ok(route + query, body)),
      );
      return replies.map((reply) => ({ ...reply, token: null, position: null, event_id: null }));
    };
    await fill("old");
    const before = await readAll(api, "");
    const { snapshot, position } = await api.ok("POST snapshot");
    const at = `&snapshot=${snapshot}`;
    const tokens = [];
    for (const [route, body] of reads.slice(0, 3))
      tokens.push((await api.ok(route + at, body)).token);
    await api.ok("POST commit", { tokens });
    await api.ok("DELETE collections/c");
    await api.ok("PUT collections/later");
    await fill("new");

    assert.deepEqual(await readAll(await cluster.serve(), at), before);
    await api.fails("404 not_found", `POST collections/later/find?${at}`);
    for (const token of tokens) await isRefused(api, "409 conflict", token);
    const next = await api.watch(`key=k/000&after=${position}`);
    assert.equal((await next("change")).events[0].value, "new");

    const page = await api.ok(`GET range?prefix=k/&limit=1${at}`);
    const rest = await api.ok(`GET range?prefix=k/&cursor=${page.cursor}${at}`);
    assert.deepEqual([...page.entries, ...rest.entries], before[2].entries);
    const { cursor } = await api.ok(`POST collections/c/find?${at}`, { limit: 1 });
    assert.equal(
      (await api.ok(`POST collections/c/find?${at}`, { cursor })).documents[0].id,
      "old",
    );
    await api.fails("400 invalid", "POST collections/c/find", { cursor });

    const [latest, after] = [await api.ok("POST snapshot"), await readAll(api, "")];
    await cluster.aspen("compact", latest.position);
    for (const [route, body] of reads) await api.fails("410 compacted", route + at, body);
    await cluster.aspen("shard resize 2");
    await api.putAll(keys, "newer");
    for (const server of [api, await cluster.serve()])
      assert.deepEqual(await readAll(server, `&snapshot=${latest.snapshot}`), after);
  });
}

test("a snapshot is refused wherever it does not apply", async (t) => {
  const [cluster, api] = await start(t);
  const app = api.as(await eventually(() => cluster.aspen("ticket --name app --prefix app/")));
  await api.putAll(numbered("k/", 8));
  const [own, narrow] = [await api.ok("POST snapshot"), await app.ok("POST snapshot")];
  const { cursor, position, token } = await api.ok("GET range?limit=1");
  for (const other of ["", cursor, position, token, narrow.snapshot])
    assert.match(
      (await api.fails("400 invalid", `GET range?snapshot=${other}`)).detail,
      /^snapshot/,
    );
  await app.fails("403 denied", `GET kv/k/000?snapshot=${narrow.snapshot}`);
  await app.ok("PUT collections/c?namespace=app/");
  await app.ok(
    `POST collections/c/find?namespace=app/&snapshot=${(await app.ok("POST snapshot")).snapshot}`,
  );
  for (const route of [
    "PUT kv/a?",
    "GET tree?",
    "GET watch?",
    "GET count?etcd=true",
    `GET range?cursor=${cursor}`,
  ])
    await api.fails("400 invalid", `${route}&snapshot=${own.snapshot}`);
  await api.fails("400 invalid", "POST read", { keys: ["a"], snapshot: own.snapshot });
  await api.fails("400 invalid", "POST snapshot", { prefix: "k/" });
  await api.fails("400 invalid", `GET range?paged=false&cursor=${cursor}`);
});

test("a reader of two prefixes sees one state beside a writer, without retries", async (t) => {
  const [cluster, api] = await start(t);
  const issue = "ticket --name reader --rights read --prefix a/ --prefix z/";
  const reader = api.as(await eventually(() => cluster.aspen(issue)));
  const keys = [...numbered("a/", 8), ...numbered("z/", 8)];
  const manyKeys = [...keys, ...numbered("z/absent", 500)];
  await api.putAll(keys);
  let isDone = false;
  const write = async () => {
    for (let round = 0; !isDone; round++) await api.putAll(keys, `${round}`);
  };
  const isOneState = (count, ...pages) => {
    const values = pages.flatMap(({ entries }) =>
      entries.filter(Boolean).map(({ value }) => value),
    );
    assert.deepEqual(values, Array(count).fill(values[0]));
  };
  const read = async () => {
    for (let round = 0; round < 5; round++) {
      isOneState(16, await reader.ok("POST read", { keys: round ? keys : manyKeys }));
      const range = `GET range?snapshot=${(await reader.ok("POST snapshot")).snapshot}`;
      isOneState(16, await reader.ok(`${range}&prefix=a/`), await reader.ok(`${range}&prefix=z/`));
      const page = await reader.ok("GET range?prefix=a/&limit=5&paged=false");
      isOneState(5, page);
      assert.deepEqual([page.more, page.cursor, page.token], [true, null, null]);
    }
  };
  await Promise.all([
    write(),
    read().finally(() => {
      isDone = true;
    }),
  ]);
});

test("a resize keeps ETags, cursors and watches, and hides no change from a token", async (t) => {
  const [cluster, api] = await start(t, { shards: 1 });
  const keys = numbered("k/", 8);
  for (const shards of [4, 2, 1]) {
    await api.putAll(keys);
    const [page, changed, kept] = await Promise.all(
      ["range?prefix=k/&limit=4", "kv/k/000", "kv/k/007"].map((path) => api.ok(`GET ${path}`)),
    );
    await api.ok("DELETE kv/k/000");
    await cluster.aspen(`shard resize ${shards}`);
    // The first server still knows the old shards.
    for (const server of [api, await cluster.serve()]) {
      await isRefused(server, "409 token_expired", page.token);
      await server.fails("409 conflict", "POST commit", {
        tokens: [changed.token],
        writes: puts(["x"]),
      });
      await server.ok("POST commit", { tokens: [kept.token], writes: puts(["x"]) });
      assert.deepEqual(
        keysOf((await server.ok(`GET range?prefix=k/&cursor=${page.cursor}`)).entries),
        keys.slice(4),
      );
    }
    const tag = { "if-match": `"${kept.mod_revision}"` };
    await api.ok("PUT kv/k/007", "new", tag);
    await api.fails("412 precondition_failed", "PUT kv/k/007", "newer", tag);
    const next = await api.watch(`prefix=k/&after=${page.position}`);
    for (const key of ["k/000", "k/007"])
      assert.deepEqual(keysOf((await next("change")).events), [key]);
  }
});

test("servers that have not seen a resize accept new commits", async (t) => {
  const [cluster, api] = await start(t, { shards: 3 });
  const other = await cluster.serve();
  for (const server of [api, other]) await server.ok("GET count");
  await cluster.aspen("shard resize 2");
  await api.putAll(numbered("k/", 8));
  const { token } = await api.ok("GET count");
  await eventually(() => other.ok("POST commit", { tokens: [token] }));
});

test("a watch after a page or snapshot detects a rebuilt cluster", async (t) => {
  const [[, api], [, rebuilt]] = [await start(t, { shards: 1 }), await start(t, { shards: 1 })];
  await api.ok("PUT tables/t/a", 1);
  const reads = ["GET range?prefix=k/", "GET tables/t", "POST snapshot"];
  const pages = await Promise.all(reads.map((route) => api.ok(route)));
  await api.ok("PUT kv/k/new", "v");
  await eventually(async () => {
    const { revision } = await rebuilt.ok("PUT kv/k/other", "v");
    assert.ok(pages.every(({ position }) => Number(revision) > Number(position)));
  });
  for (const { event_id } of pages) {
    const query = `prefix=k/&after=${event_id}`;
    assert.deepEqual(keysOf((await (await api.watch(query))("change")).events), ["k/new"]);
    await rebuilt.fails("410 compacted", `GET watch?${query}`);
  }
});

test("compactions and restores expire tokens", async (t) => {
  const [cluster, api] = await start(t, { shards: 2 });
  await api.putAll(numbered("k/", 8));
  const page = await api.ok("GET range?prefix=k/&limit=2");
  await cluster.aspen("backup saved");
  await api.ok("DELETE range?prefix=k/");
  const emptied = await api.ok("GET range?prefix=k/");
  await cluster.aspen(`compact ${emptied.position}`);
  await isRefused(api, "409 token_expired", page.token);
  await api.fails("410 compacted", `GET range?prefix=k/&cursor=${page.cursor}`);
  await eventually(() => api.fails("410 compacted", `GET watch?prefix=k/&after=${page.position}`));
  // The restored keys are older than the read that found none.
  await cluster.aspen("restore saved --prefix k/");
  await isRefused(api, "409 token_expired", emptied.token);

  const [copy, restored] = await start(t, { shards: 3 });
  await copy.aspen("restore", `${cluster.dir}/saved`);
  await isRefused(restored, "409 token_expired", (await api.ok("GET range?prefix=k/")).token);
  await restored.ok("PUT kv/k/000", "new", { "if-match": `"${page.entries[0].mod_revision}"` });
  await restored.fails("410 compacted", `GET watch?prefix=k/&after=${page.position}`);
  await restored.as(api.ticket).fails("401 unauthorized", "GET kv/k/000");
});

test("curl and jq keep the bank's total while a node is killed", async (t) => {
  const [cluster, api] = await start(t, { nodes: 3 });
  const { shards } = await api.ok("GET cluster");
  const env = { ...ENV, ASPEN_URL: api.url, ASPEN_TICKET: api.ticket };
  const bank = run("bash", [`${ROOT}/docs/examples/http-bank.sh`, "4"], { env });
  const nextLine = lines(bank.child.stdout);
  for (let count = 0; count < 10; count++) await nextLine();
  await cluster.kill(shards.list[0].leader);
  assert.equal((await bank).stdout, "total 3200\n".repeat(64));
  const { entries, position } = await eventually(() => api.ok("GET range?prefix=bank/"));
  assert(entries.reduce((writes, { version }) => writes + Number(version) - 1, 0) >= 2 * 64);
  assert.match(position, /^0:[1-9]\d*,1:[1-9]\d*,2:[1-9]\d*,3:[1-9]\d*$/);
});
