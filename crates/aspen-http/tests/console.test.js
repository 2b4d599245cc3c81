// Every view of the console, on three nodes. The tests run in order, and the last ones kill nodes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { audit, launch, startConsole } from "./browser.js";
import { Cluster, eventually, numbered } from "./cluster.js";

const MARKUP = `<b id="injected">'&amp;<img src=x onerror=alert(1)>`;
const NAME = encodeURIComponent(MARKUP);

const cluster = await Cluster.start({ nodes: 3 });
const [api, browser] = [await cluster.serve(), await launch()];
after(() => browser.close().then(() => cluster.stop()));

async function open(t, view, flags = [], target = cluster) {
  const { page, link, child, faults } = await startConsole(browser, target, ...flags);
  t.after(async () => {
    faults.push(...(await audit(page)));
    await page.close();
    child.kill("SIGKILL");
    assert.deepEqual(faults, []);
  });
  const go = (name) => page.getByRole("link", { name, exact: true }).click();
  const press = (name) => page.getByRole("button", { name, exact: true }).last().click();
  const control = (label) => page.locator(`label [aria-label^="${label}"]`);
  const enter = (label, text) =>
    control(label)
      .fill(text)
      .then(() => page.keyboard.press("Enter"));
  const see = async (text, region) => {
    const within = region ? page.getByRole("region", { name: region }) : page;
    await within.getByText(text).filter({ visible: true }).first().waitFor();
    assert.equal(await page.locator("#injected").count(), 0);
  };
  await page.goto(link);
  await go(view);
  await page.getByRole("heading", { name: view, exact: true }).waitFor();
  return { page, link, child, go, press, control, enter, see };
}

test("empty views say what to do, and have shortcuts", async (t) => {
  const { page, see } = await open(t, "Cluster");
  const hints = [
    "3 of 3 nodes",
    "aspen kv set",
    "aspen doc create",
    "aspen ts create",
    "aspen queue send",
    "aspen lock",
    "kv_history",
    "No tables yet",
  ];
  for (const [index, hint] of hints.entries()) {
    await page.keyboard.press(`${index + 1}`);
    await see(hint);
  }
});

test("the session and the theme survive a reload, but the link is used up", async (t) => {
  const { page, link, control, see } = await open(t, "Locks");
  await control("Theme").selectOption("Dark");
  await page.reload();
  await see("admin ticket");
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
  await page.evaluate(() => localStorage.clear());
  await page.goto(link);
  await see("Not signed in");
});

test("keys update live, and an edit never overwrites another client's", async (t) => {
  const { press, control, see } = await open(t, "Keys");
  await see("No keys yet");
  await api.ok(`PUT kv/${NAME}`, `first ${MARKUP}`);
  await press(MARKUP);
  await see(`first ${MARKUP}`, "Key");
  await press("Edit");
  await control("Value").fill("mine");
  await api.ok(`PUT kv/${NAME}?ttl_ms=3600000`, "theirs");
  await press("Save");
  await see("This key has changed since you opened it");
  await press("Cancel");
  await see("theirs", "Key");
  await see(`first ${MARKUP}`, "History");
  await press("Edit");
  await control("Value").fill("grün");
  await press("Save");
  await see("grün", "Key");
  await press("Delete");
  await press("Cancel");
  assert((await api.ok(`GET history?key=${NAME}`)).remaining_ms > 0);
  await press("Delete");
  await press("Delete");
  await see("This key does not exist");
});

test("binary keys and values are edited without loss", async (t) => {
  const { press, control, see } = await open(t, "Keys");
  await press("New key");
  await control("Key").fill("bin\\xff");
  await press("Create");
  await see("0 bytes", "Key");
  for (const value of [Buffer.from([...Array(256).keys()]), Buffer.from("\ufeffä\r\n\\x41")]) {
    await api.ok("PUT kv/bin%ff", value);
    await see(`${value.length} bytes`, "Key");
    await press("Edit");
    await control("Value").fill(`${await control("Value").inputValue()}!`);
    await press("Save");
    await see(`${value.length + 1} bytes`, "Key");
    const stored = await (await api.fetch("GET kv/bin%ff?raw=true")).arrayBuffer();
    assert.deepEqual(Buffer.from(stored).subarray(0, -1), value);
  }
});

test("a large folder is paged, and works by keyboard", async (t) => {
  await api.putAll([...numbered("many/", 250), ...numbered("\x01", 250)]);
  const { page, go, press, see } = await open(t, "Keys");
  await go("Binary keys, such as those of documents");
  await see("\\x01000");
  await go("All keys");
  await go("many/");
  await go("Next page");
  await press("200");
  await api.ok("PUT kv/many/200a");
  await see("200a", "Folder");
  for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await see("many/201", "Key");
});

test("etcd's keys are read-only", async (t) => {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const url = `http://127.0.0.1:${probe.address().port}`;
  probe.close();
  const etcd = await Cluster.start({ shards: 1, flags: ["--etcd-listen-client-urls", url] });
  t.after(() => etcd.stop());
  const put = async (value) =>
    assert(
      (
        await fetch(`${url}/v3/kv/put`, {
          method: "POST",
          body: JSON.stringify({ key: btoa("pod"), value: btoa(value) }),
        })
      ).ok,
    );
  await eventually(() => put("pending"));
  const { page, press, control, see } = await open(t, "Keys", [], etcd);
  await control("Keyspace").selectOption("etcd");
  await press("pod");
  await put("running");
  await see("pending", "History");
  assert.equal(await page.getByRole("button", { name: /Edit|Delete|New/ }).count(), 0);
});

test("documents and SQL", async (t) => {
  await api.ok(`PUT collections/${NAME}`, { indexes: [{ name: "by_n", fields: ["n"] }] });
  await api.ok(`PUT collections/${NAME}/documents/${NAME}`, '{"n": 9007199254740993}');
  await api.ok(`PUT collections/${NAME}/documents/b`, { n: 1, [MARKUP]: "<b id=injected>" });
  const { go, press, control, enter, see } = await open(t, "Documents");
  await see(MARKUP, "2 documents");
  await enter("Filter", "n > 1");
  await see("9007199254740993", "1 document");
  await see("by_n", "Plan");
  await enter("Filter", "n >");
  await see("expected");
  await go("SQL");
  await control("Query").fill(`SELECT id FROM [${MARKUP}]`);
  await press("Run");
  await see(MARKUP, "2 rows");
});

test("time series, queues and locks", async (t) => {
  await api.ok("PUT timeseries/old");
  const points = [1, 2, 7].map((value) => ({
    metric: "m",
    tags: { a: MARKUP },
    time_ns: `${1e9 + value}000000000`,
    value,
  }));
  await api.ok("POST timeseries/old", { points });
  await api.ok(`POST queues/${NAME}`, `body ${MARKUP}`);
  const { lease } = await api.ok(`POST locks/${NAME}`, {
    identity: `by ${MARKUP}`,
    ttl_ms: 600_000,
  });
  const { page, go, see } = await open(t, "Time series");
  await see(`a=${MARKUP}7`);
  // The line joins the first two points, and has a gap before the third.
  const outline = await page.locator("path.line").getAttribute("d");
  assert.deepEqual(outline.match(/[ML]/g), ["M", "L", "M"]);
  await go("Queues");
  await see(`body ${MARKUP}`);
  await go("Locks");
  await see(`by ${MARKUP}`);
  await api.ok(`DELETE leases/${lease}`);
  await see("No locks are held");
});

test("tables and documents are paged, and their keys carry a warning", async (t) => {
  await api.ok("PUT collections/paged?namespace=p/");
  const writes = numbered("k", 60).flatMap((key) => [
    { put_entry: { table: MARKUP, key: [key, 1], value: "<b id=injected>" } },
    { put_document: { collection: "paged", id: key, document: {} } },
  ]);
  for (const first of [0, 40, 80])
    await api.ok("POST commit?namespace=p/", {
      tokens: [],
      writes: writes.slice(first, first + 40),
    });
  const { page, go, press, enter, see } = await open(t, "Locks", ["--namespace", "p/"]);
  for (const [view, noun] of [
    ["Documents", "documents"],
    ["Tables", "rows"],
  ]) {
    await go(view);
    await see("k000", `1–50 of more than 50 ${noun}`);
    assert.deepEqual(await audit(page), []);
    await api.putAll(numbered("newer", 40));
    const { rows } = await api.ok("POST sql", { query: "SELECT shard, revision FROM kv_state" });
    await cluster.aspen(`compact ${rows.map(({ shard, revision }) => `${shard}:${revision}`)}`);
    await press("Next page");
    await see("k059", `51–60 of 60 ${noun}`, "earlier pages has expired");
  }
  await enter("From key", '["k058"]');
  await see('["k059",1]', "2 rows");
  await go("Keys");
  await enter("Prefix", "p/\\xfe\\x01p/");
  await page.locator(".items button").first().click();
  await press("Delete");
  await see("appears to belong to a collection");
});

test("a dead letter is retried", async (t) => {
  const call = (action, body) => api.ok(`POST queues/jobs${action}?namespace=d/`, body);
  const receive = async () => (await call("/receive", { attempts_max: 1 })).message;
  const { id } = await call("", "failing job");
  for (let other = 0; other < 10; other++) await call("", "another job");
  for (let message = await receive(); message; message = await receive())
    await call("/extend", { receipt: message.receipt, visibility_ms: 0 });
  const { page, go, see } = await open(t, "Queues", ["--namespace", "d/"]);
  await see("Dead letters in jobs (10 of 11)");
  await go("Next page");
  await see("Dead letters in jobs (1 of 11)");
  await go("First page");
  await see("Dead letters in jobs (10 of 11)");
  await go("Next page");
  await see("Dead letters in jobs (1 of 11)");
  await page.getByRole("button", { name: /^Retry message/ }).click();
  await see("failing job", "Dead letters in jobs");
  await page.getByRole("button", { name: `Retry message ${id}`, exact: true }).dblclick();
  await see("failing job", "Next in jobs");
  await see(`Message ${id} is back in the queue.`);
  await page.evaluate(() => location.assign("#queues?name=absent"));
  await see("There is no queue");
});

test("values are shown as the command line shows them", async (t) => {
  await api.ok("PUT collections/wide?namespace=v/");
  const fields = [..."abcdefghij"].map((name) => `"${name}": 1.0`).join();
  await api.ok(
    "PUT collections/wide/documents/9007199254740993?namespace=v/",
    `{"id": 9007199254740993, ${fields}, "last": "tail"}`,
  );
  const { page, go, press, control, enter, see } = await open(t, "Documents", [
    "--namespace",
    "v/",
  ]);
  await see(/^1\.0$/, "1 document");
  await see("Not shown: 3 fields");
  await enter("Filter", 'last = "tail"');
  await see('"tail"', "1 document");
  await go("SQL");
  await control("Query").fill("SELECT 37 / :d, 'cat.png' AS image, 'aGVsbG8=' AS image_base64");
  await control("Parameters").fill('{"d": 2.0}');
  await press("Run");
  await page.getByRole("cell").first().waitFor();
  assert.deepEqual(await page.getByRole("cell").allInnerTexts(), ["18.5", "cat.png", "aGVsbG8="]);
});

test("a key's versions, line ends, lost replies and size errors, in four tabs", async (t) => {
  for (let version = 1; version <= 15; version++) await api.ok("PUT kv/note", `line\r\n${version}`);
  const { page, press, control, see } = await open(t, "Keys");
  await press("note");
  await see("line 15", "Key");
  await see("Not shown: 5 older versions");
  for (let tab = 0; tab < 3; tab++) {
    const [other] = await Promise.all([
      page.waitForEvent("popup"),
      page.evaluate(() => void window.open(location.href)),
    ]);
    await other.getByText("Not shown: 5 older versions").waitFor();
  }
  await page.bringToFront();
  await press("Edit");
  await control("Value").fill("x".repeat(1_100_000));
  await press("Save");
  await see(/^Value: /);
  await control("Value").fill("saved");
  // Playwright cannot forward a request's body in Firefox, so the page loses the reply itself.
  await page.evaluate(() => {
    const send = window.fetch;
    window.fetch = async (url, options) => {
      const reply = await send(url, options);
      if (!reply.url.includes("/txn")) return reply;
      window.fetch = send;
      throw new TypeError("the reply was lost");
    };
  });
  await press("Save");
  await see("The write may have happened");
  await press("Save");
  await see("This value is already saved.");
  await press("Close");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await see("saved", "Key");
});

test("plots of a series that has ended, of a rate, and of roll-ups", async (t) => {
  const [now, day] = [Date.now(), 86_400_000];
  const series = (metric, count, last, distance) =>
    Array.from({ length: count }, (_, age) => ({
      metric,
      time_ns: `${last - age * distance}000000`,
      value: count - age,
    }));
  const path = "timeseries/plots?namespace=s/";
  await api.ok(`PUT ${path}`, { rollups: ["1d"] });
  const points = [
    ...series("ended", 5, now - 3_000_000, 15_000),
    ...series("counter", 200, now, 15_000),
    ...series("daily", 29, now, day),
  ];
  await api.ok(`POST ${path}`, { points });
  await api.ok("PUT timeseries/plots/retention?namespace=s/", { retain: "3d" });
  const { page, see } = await open(t, "Time series", ["--namespace", "s/"]);
  const plot = async (query, title) => {
    await page.evaluate((query) => location.assign(`#series?${query}`), query);
    await see(title);
    return (await page.locator("path.line").getAttribute("d")).match(/[ML]/g).length;
  };
  assert.equal(await plot("metric=ended&span=Last+hour", "ended: avg"), 5);
  await see("ended–");
  assert((await plot("metric=counter&span=Last+hour&aggregate=rate", "counter: rate")) >= 199);
  assert.equal(await plot("metric=daily&span=Last+30+days", "daily: avg"), 29);
  const labels = new Set();
  for (const x of [300, 301, 302]) {
    await page
      .getByRole("img")
      .last()
      .hover({ position: { x, y: 20 } });
    labels.add(await page.locator("figcaption").last().innerText());
  }
  assert(labels.size < 3, "the label has the time of a point, not of the pointer");
});

test("a scoped ticket with read rights", async (t) => {
  const ticket = await cluster.aspen("ticket --name app --rights read --prefix app/");
  await api.ok("PUT kv/app/own", "visible");
  const { page, go, press, enter, see } = await open(t, "Cluster", ["--ticket", ticket]);
  await see("This ticket is scoped");
  await see("5 of 5 Raft groups");
  await go("Keys");
  await see('limited to "app/"');
  await enter("Namespace", "app/");
  await press("own");
  await see("visible", "Key");
  await see("only read rights");
  assert.equal(await page.getByRole("button", { name: /Edit|Delete|New/ }).count(), 0);
  await go("Queues");
  await see("No queued messages");
  await cluster.aspen("ticket revoke app");
  await see("revoked");
});

test("a repair and a failing backup, added to the real status", async (t) => {
  const { page, see } = await open(t, "Cluster");
  const json = await api.ok("GET cluster");
  json.integrity.quarantined.push({
    node: 2,
    group: "shard-1",
    reason: MARKUP,
    blocked_by: null,
    received_bytes: 2e6,
    total_bytes: 3e9,
  });
  json.backup = {
    node: 1,
    destination: "/backups",
    age_ms: 600_000,
    written_bytes: 5e6,
    problem: "no space left",
  };
  await page.route(/\/cluster\?$/, (route) => route.fulfill({ json }));
  await see(`Node 2 is rebuilding shard-1: ${MARKUP}`, "Operations");
  await see("Received 2.0 MB of 3.0 GB", "Operations");
  await see(/10 min old.*5.0 MB so far.*No space left/, "Operations");
  assert.equal(await page.getByTitle("shard-1: damaged").count(), 1);
});

test("a resize shows its progress", async (t) => {
  for (const key of numbered("large/", 6)) await api.ok(`PUT kv/${key}`, Buffer.alloc(1e6));
  const { see } = await open(t, "Cluster");
  await cluster.aspen("shard resize 3 --detach --rate 1");
  await cluster.aspen("shard pause");
  await see("From 4 to 3 shards: paused", "Operations");
  await cluster.aspen("shard resume");
  await see("Resized from 4 to 3 shards", "Events");
});

test("leaders leave a lost node, and old data is marked", async (t) => {
  const { page, child, see } = await open(t, "Cluster");
  await see("requests/s", "Throughput");
  await see("4 of 4 Raft groups");
  const lost = (await api.ok("GET cluster")).shards.list[0].leader;
  await cluster.kill(lost);
  await see(/Degraded.*2 of 3 nodes/);
  await see("now leads", "Events");
  await see(`Node ${lost} does not answer`, "Doctor");
  assert.equal(
    await page
      .getByRole("row", { name: `Node ${lost}` })
      .locator(".offline")
      .count(),
    4,
  );
  await cluster.kill((lost % 3) + 1);
  await see(/^Unavailable$/);
  // The console must also open during an outage.
  await page.reload();
  await see(/^Unavailable$/);
  const late = await open(t, "Documents");
  await late.see("may be busy, or have lost its majority");
  await late.see("Try again");
  await late.go("Cluster");
  await late.see(/^Unavailable$/);
  child.kill("SIGSTOP");
  await eventually(async () => assert.equal(await page.locator(".stale").count(), 3));
  await see("Not updated since");
  child.kill("SIGKILL");
  await see("still running?");
});
