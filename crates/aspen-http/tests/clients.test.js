// Other programs in front of the server: a generated client, and nginx.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { Api, Cluster, eventually, keysOf, ROOT, run } from "./cluster.js";

const CRATE = `${ROOT}/crates/aspen-http`;
const cluster = await Cluster.start({ shards: 2 });
const api = await cluster.serve();
after(() => cluster.stop());

test("a strict TypeScript program runs on generated types", async () => {
  const tool = (path, words) =>
    run(`${CRATE}/${path}`, words.split(" "), cluster.options()).catch((error) =>
      assert.fail(error.stdout + error.message),
    );
  symlinkSync(`${CRATE}/node_modules`, `${cluster.dir}/node_modules`);
  for (const name of ["shop.ts", "package.json"])
    copyFileSync(`${CRATE}/tests/client/${name}`, `${cluster.dir}/${name}`);
  await tool(
    "tests/client/node_modules/.bin/openapi-typescript",
    `${api.url}/openapi.yaml -o aspen.d.ts`,
  );
  const types = readFileSync(`${cluster.dir}/aspen.d.ts`, "utf8");
  assert.equal(types.match(/^ .*Record<string, never>.*/gm), null, "an object allows no fields");
  await tool("node_modules/.bin/tsc", "--strict --module nodenext --target es2022 shop.ts");
  const { shop } = await import(`${cluster.dir}/shop.js`);
  assert.deepEqual(await shop(api.url, api.ticket), {
    ids: ["second", "first"],
    total: 92,
    latest: "second",
    copy: "plain text",
  });
});

async function startNginx(t, servers) {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address();
  await once(probe.close(), "close");
  const site = readFileSync(`${ROOT}/docs/examples/nginx.conf`, "utf8")
    .replace(":8080;", `:${port};`)
    .replace(/:738(\d) /g, (_, index) => `:${new URL(servers[index].url).port} `);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${name};`,
  );
  const main = "daemon off; master_process off; pid nginx.pid; events {}";
  writeFileSync(
    `${cluster.dir}/nginx.conf`,
    `${main} http { access_log off; ${paths.join(" ")}\n${site} }`,
  );
  const nginx = spawn("nginx", ["-e", "nginx.log", "-p", cluster.dir, "-c", "nginx.conf"]);
  t.after(() => nginx.kill("SIGKILL"));
  const proxy = new Api(`http://127.0.0.1:${port}/aspen`, api.ticket);
  await eventually(() => proxy.ok("GET count"));
  return proxy;
}

test("the guide's nginx keeps keys, watches and writes intact while a server dies", async (t) => {
  const doomed = await cluster.serve();
  const proxy = await startNginx(t, [api, doomed]);
  const next = await proxy.watch("prefix=/");
  for (const path of ["/conf//a", "%2Fconf%2F%2541+%3F", `/${"%C3%BC".repeat(4000)}`]) {
    await proxy.ok(`PUT kv/${path}`, "v");
    assert.deepEqual(keysOf((await next("change")).events), [decodeURIComponent(path)]);
  }
  await proxy.putAll(["large/a", "large/b"], "v".repeat(1e6));
  const body = { tokens: [], writes: [{ add_to_entry: { table: "t", key: "n", number: 1 } }] };
  const sums = Array.from({ length: 20 }, async (_, index) => {
    const send = () => proxy.ok("POST commit", body, { "idempotency-key": `${index}` });
    const { results } = await eventually(send);
    doomed.child.kill("SIGKILL");
    return results[0].number;
  });
  assert.equal(new Set(await Promise.all(sums)).size, 20);
  assert.equal((await api.ok("GET tables/t/n")).value, 20);
});
