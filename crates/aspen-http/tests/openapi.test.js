// Generates requests from the served OpenAPI document, and checks the responses against it.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { Cluster, run } from "./cluster.js";

// Requests that match the schema can still be invalid (filters, SQL, tokens), and the server
// deliberately accepts digits in place of any integer.
const EXCLUDED_CHECKS = "positive_data_acceptance,negative_data_rejection";

test("Schemathesis finds no failure", async (t) => {
  const cluster = await Cluster.start({ shards: 2 });
  t.after(() => cluster.stop());
  const api = await cluster.serve();
  for (const path of [
    "kv/greeting",
    "tables/orders/greeting",
    "collections/orders",
    "collections/orders/documents/first",
    "timeseries/orders",
  ]) {
    await api.ok(`PUT ${path}`, {});
  }
  await api.ok("POST timeseries/orders", { points: [{ metric: "total", value: 1 }] });
  await api.ok("POST queues/orders", "message");
  // Watches never end, and long waits only cost time. A short SQL timeout is rightly a 503.
  const document = await (await fetch(`${api.url}/openapi.yaml`)).text();
  const adjusted = document
    .replace(/(wait_ms: .*)30000/g, "$1 10")
    .replace(/ +timeout_ms: .*\n/, "");
  writeFileSync(`${cluster.dir}/openapi.yaml`, adjusted);
  const args = `run openapi.yaml --url ${api.url} --exclude-path-regex ^/v1/watch --exclude-checks ${EXCLUDED_CHECKS}
    --phases examples,coverage,fuzzing --max-examples 20 --seed 1 --request-timeout 60 --suppress-health-check all`;
  const header = ["--header", `Authorization: Bearer ${api.ticket}`];
  // Deletes go last, so that the other operations find something.
  for (const filter of ["--exclude-method=DELETE", "--include-method=DELETE"]) {
    const result = await run(
      "schemathesis",
      [...args.split(/\s+/), ...header, filter],
      cluster.options(),
    ).catch((error) => error);
    assert.equal(result.code, undefined, result.stdout || result.stderr || "install schemathesis");
    t.diagnostic(result.stdout.match(/\d+ generated.*/)[0]);
  }
});
