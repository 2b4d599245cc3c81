// A client with generated types. Create them with:
//   npx openapi-typescript http://127.0.0.1:7380/openapi.yaml -o aspen.d.ts

import createClient from "openapi-fetch";
import type { components, paths } from "./aspen.js";

type Schemas = components["schemas"];
type Client = ReturnType<typeof createClient<paths>>;

const ORDERS = { path: { name: "orders" } };

async function ok<T>(
  request: Promise<{ data?: T; error?: Schemas["Problem"] }>,
): Promise<NonNullable<T>> {
  const { data, error } = await request;
  if (!data) throw new Error(`${error?.code}: ${error?.detail}`);
  return data;
}

async function firstChange(text: ReadableStream<string>): Promise<Schemas["WatchEvent"][]> {
  let rest = "";
  for await (const chunk of text) {
    const blocks = (rest + chunk).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const fields = Object.fromEntries(block.split("\n").map((line) => line.split(/: (.*)/s)));
      const message: Schemas["WatchMessage"] = { ...fields, data: JSON.parse(fields.data ?? "{}") };
      if (message.event === "problem") throw new Error(message.data.detail);
      if (message.event === "change") return message.data.events;
    }
  }
  throw new Error("the watch has ended");
}

async function ordersAbove(api: Client, total: number): Promise<string[]> {
  const ids: string[] = [];
  const query = { filter: "total > :total", params: { total }, order_by: ["-total"], limit: 1 };
  const body = { ...query, cursor: null as Schemas["Cursor"] };
  do {
    const page = await ok(api.POST("/v1/collections/{name}/find", { params: ORDERS, body }));
    ids.push(...page.documents.map(({ id }) => id));
    body.cursor = page.cursor;
  } while (body.cursor);
  return ids;
}

async function copiedText(api: Client, text: string): Promise<string | undefined> {
  const path = { key: "original" };
  // The default serializer would store the text as JSON, with quotes.
  const bodySerializer = (body: unknown) => body;
  await ok(api.PUT("/v1/kv/{key}", { params: { path }, body: text, bodySerializer }));
  const { entries, token } = await ok(api.POST("/v1/read", { body: { keys: [path.key] } }));
  const writes = [{ put: { key: "copy", value: entries[0]?.value ?? "" } }];
  await ok(api.POST("/v1/commit", { body: { tokens: [token], writes } }));
  const copied = await ok(api.POST("/v1/read", { body: { keys: ["copy"] } }));
  return copied.entries[0]?.value;
}

export async function shop(baseUrl: string, ticket: string) {
  const api = createClient<paths>({ baseUrl, headers: { authorization: `Bearer ${ticket}` } });
  const [order, params] = [
    "/v1/collections/{name}/documents/{id}",
    { path: { name: "orders", id: "first" } },
  ] as const;
  await ok(api.PUT("/v1/collections/{name}", { params: ORDERS }));
  await ok(api.PUT(order, { params, body: { customer: "ada", total: 40 } }));
  await ok(api.PATCH(order, { params, body: { total: 42 } }));
  const stream = await ok(
    api.GET("/v1/watch", { params: { query: { key: "latest" } }, parseAs: "stream" }),
  );
  // Node.js cancels a body that nobody reads once its response is garbage.
  const text = stream.pipeThrough(new TextDecoderStream());

  const { document, token = "" } = await ok(api.GET(order, { params }));
  const writes: (Schemas["LayerWrite"] | Schemas["Operation"])[] = [
    {
      insert_document: { collection: "orders", id: "second", document: { ...document, total: 50 } },
    },
    { put: { key: "latest", value: "second" } },
  ];
  const header = { "Idempotency-Key": crypto.randomUUID() };
  await ok(api.POST("/v1/commit", { params: { header }, body: { tokens: [token], writes } }));

  const query = "SELECT sum(total) AS total FROM orders WHERE customer = ?";
  const { rows } = await ok(api.POST("/v1/sql", { body: { query, params: ["ada"] } }));
  const [event] = await firstChange(text);
  const [ids, copy] = [await ordersAbove(api, 41), await copiedText(api, "plain text")];
  return { ids, total: rows[0].total, latest: event.value, copy };
}
