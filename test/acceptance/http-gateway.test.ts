// Tests the routes of the HTTP gateway beside the official client.

import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import fc from "fast-check";
import { pathNamesOf, routes } from "../../src/http-gateway/router.ts";
import { createCluster } from "../../src/index.ts";
import { TestGateway } from "../support/http-gateway.ts";
import { waitUntil } from "../support/wait-until.ts";

const json = { accept: "application/json" };
const createStream = [
  "POST /nats/subjects/$JS.API.STREAM.CREATE.S",
  {},
  '{"name":"S","subjects":["s.>"]}',
] as const;
const createWorker = [
  "POST /nats/subjects/$JS.API.CONSUMER.CREATE.S.w",
  {},
  '{"stream_name":"S","config":{"durable_name":"w","ack_policy":"explicit"}}',
] as const;

function patterned(length: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(length).map((_, at) => at % 251);
}

async function fetched(gateway: TestGateway, query = ""): Promise<{ seq: number; ack: string }[]> {
  return JSON.parse((await gateway.call(`POST /streams/S/consumers/w/fetch${query}`)).text);
}

test("every operation responds as the OpenAPI description says", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call(...createStream);
  await gateway.call(...createWorker);
  await gateway.call("PUT /nats/subjects/a");
  await gateway.call("POST /streams/S/messages/s.a");
  await gateway.call(`POST /acks/${(await fetched(gateway))[0]?.ack}`);
  using _subscription = await gateway.events("/nats/subjects/a");
  using _stream = await gateway.events("/streams/S/messages");
  for (const kind of ["obj", "kv"]) {
    const bucket = `/${kind}m/buckets/b`;
    await gateway.call(`POST ${bucket}`);
    using watch = await gateway.events(`${bucket}/watch`);
    for (const key of [`/${kind}/b/k`, `${bucket}/keys/k`]) {
      for (const method of ["POST", "PUT", "GET", "DELETE"]) {
        await gateway.call(`${method} ${key}`, json);
      }
    }
    expect([(await watch.next()).event, (await watch.next()).event]).toEqual(["ready", "update"]);
    expect((await gateway.call(`GET /${kind}m/buckets`)).json).toEqual(["b"]);
    for (const line of [
      `GET ${bucket}`,
      `GET ${bucket}/keys`,
      `DELETE ${bucket}/purge`,
      `DELETE ${bucket}`,
    ]) {
      await gateway.call(line);
    }
  }
  expect(gateway.succeeded).toEqual(new Set(routes.map(({ id }) => id)));
});

test("messages keep their bytes and only the prefixed headers", async () => {
  await using gateway = await TestGateway.start();
  using events = await gateway.events("/nats/subjects/a.*");
  const body = "\n\nevent: forged\r\n";
  await gateway.call(
    "PUT /nats/subjects/a.%C3%A9/x?reply=r",
    { "natsh-nats-ttl": "1s", cookie: "c" },
    body,
  );
  expect((await events.next()).data).toEqual({
    subject: "a.é/x",
    reply: "r",
    data: btoa(body),
    headers: { "Nats-TTL": "1s" },
    header: { "Nats-TTL": ["1s"] },
  });
  const request = gateway.call("POST /nats/subjects/a.b?timeout=20000");
  await gateway.call(`PUT /nats/subjects/${(await events.next()).data["reply"]}`, {}, "pong");
  expect((await request).text).toBe("pong");
  expect(await gateway.call("POST /nats/subjects/a.b?timeout=1")).toMatchObject({
    status: 504,
    json: { may_be_stored: true },
  });
  expect(await gateway.call("POST /nats/subjects/b")).toMatchObject({
    status: 503,
    json: { may_be_stored: false },
  });
});

test("keys have revisions, ETags and conditions", async () => {
  await using gateway = await TestGateway.start("jetstream { limits { max_request_batch: 100 } }");
  expect(await gateway.status("PUT /kv/b/k")).toBe(404);
  await gateway.call("POST /kvm/buckets/b", {}, '{"history":5,"max_value_size":500}');
  const bucket = await new Kvm(await gateway.client()).open("b");
  await bucket.put("a/b", "<script>");
  const got = await gateway.call("GET /kv/b/a%2Fb", { accept: "text/html" });
  expect(got.text).toBe("<script>");
  expect(got.headers.toJSON()).toMatchObject({
    etag: '"1"',
    "content-type": "application/octet-stream",
    "x-content-type-options": "nosniff",
  });
  for (const [line, headers, status] of [
    ["GET /kv/b/a/b", { "if-none-match": '"1"' }, 304],
    ["GET /kv/b/other?revision=1", {}, 404],
    ["POST /kv/b/a/b", {}, 409],
    ["PUT /kv/b/a/b", { "if-none-match": "*" }, 412],
    ["PUT /kv/b/a/b", { "if-match": '"1"' }, 201],
    ["PUT /kv/b/a/b?previousRevision=1", {}, 409],
    ["DELETE /kv/b/a/b", { "if-match": '"1"' }, 412],
    ["DELETE /kv/b/a/b", {}, 200],
    ["GET /kv/b/a/b", {}, 404],
    ["GET /kv/b/a/b?revision=1", {}, 200],
    ["POST /kv/b/a/b", {}, 201],
    ["DELETE /kv/b/gone?purge=true", {}, 200],
  ] as const) {
    expect([line, await gateway.status(line, headers)]).toEqual([line, status]);
  }
  const forged = await gateway.call("PUT /kv/b/n.0", {
    "natsh-nats-sequence": "99",
    "natsh-nats-subject": "x",
  });
  expect((await gateway.call("GET /kv/b/n.0", json)).json).toMatchObject({
    key: "n.0",
    revision: forged.json,
  });
  expect(await gateway.status("PUT /kv/b/k", {}, patterned(501))).toBe(413);
  expect((await bucket.get("gone"))?.operation).toBe("PURGE");
  await Promise.all(Array.from({ length: 600 }, (_, at) => bucket.put(`n.${at}`, "")));
  expect((await gateway.call("GET /kvm/buckets/b/keys")).json).toHaveLength(601);
  expect((await gateway.call("GET /kvm/buckets/b/keys?filter=*")).json).toEqual(["a/b"]);
  await gateway.call("DELETE /kvm/buckets/b/purge");
  expect([await bucket.get("gone"), (await bucket.get("a/b"))?.revision]).toEqual([null, 4]);
});

test("an Idempotency-Key does not discard a write to another key", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  const put = async (key: string): Promise<unknown> =>
    (await gateway.call(`PUT /kv/b/${key}`, { "idempotency-key": "event-1" }, key)).json;
  expect([await put("x"), await put("y"), await put("x")]).toEqual([1, 2, 1]);
  expect((await gateway.call("GET /kv/b/y")).text).toBe("y");
});

test.each(["kv", "obj"])("a resumed upload to /%s does not replace the value", async (kind) => {
  await using gateway = await TestGateway.start();
  await gateway.call(`POST /${kind}m/buckets/b`);
  await gateway.call(`PUT /${kind}/b/k`, {}, "whole");
  expect(await gateway.status(`PUT /${kind}/b/k`, { "content-range": "bytes 3-4/5" }, "le")).toBe(
    400,
  );
  expect((await gateway.call(`GET /${kind}/b/k`)).text).toBe("whole");
});

test("the ports file has the gateway's URL", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "midge-ports-"));
  stack.defer(() => rmSync(directory, { recursive: true }));
  const { server } = stack.use(
    await TestGateway.start(`ports_file_dir: ${JSON.stringify(directory)}`, false),
  );
  const files = readdirSync(directory).map((name) =>
    JSON.parse(readFileSync(join(directory, name), "utf8")),
  );
  expect(files).toMatchObject([{ http_gateway: [server.httpGatewayUrl] }]);
});

test("a stream deduplicates, resumes after an event, and reports that it was created again", async () => {
  await using gateway = await TestGateway.start();
  const { streams } = await jetstreamManager(await gateway.client());
  await streams.add({
    name: "S",
    subjects: ["s.>"],
    consumer_limits: { inactive_threshold: 60e9 },
  });
  const once = ["POST /streams/S/messages/s.a", { "idempotency-key": "k" }] as const;
  await gateway.call(...once);
  expect((await gateway.call(...once)).json).toEqual({ stream: "S", seq: 1, duplicate: true });
  expect(await gateway.status("POST /streams/T/messages/s.a")).toBe(400);
  const first = await gateway.events("/streams/S/messages?from=new");
  const { id } = await first.next();
  first[Symbol.dispose]();
  await waitUntil("no consumer", async () => (await streams.info("S")).state.consumer_count === 0);
  for (const size of [1, 900_000, 400_000, 400_000, 0]) {
    await gateway.call("POST /streams/S/messages/s.b", {}, patterned(size));
  }
  using resumed = await gateway.events("/streams/S/messages?from=new", { "last-event-id": id });
  expect(await resumed.next()).toMatchObject({ event: "ready", id });
  for (const seq of [2, 3, 4, 5, 6]) {
    expect((await resumed.next()).data["seq"]).toBe(seq);
  }
  await streams.delete("S");
  expect((await resumed.next()).event).toBe("closed");
  expect(await gateway.status("GET /streams/S/messages")).toBe(404);
  await gateway.call(...createStream);
  await gateway.call(...once);
  using again = await gateway.events("/streams/S/messages", { "last-event-id": id });
  expect([(await again.next()).event, (await again.next()).data["seq"]]).toEqual(["reset", 1]);
});

test("a watch begins with the latest values, and resumes after a revision", async () => {
  await using gateway = await TestGateway.start();
  const bucket = await new Kvm(await gateway.client()).create("b", {
    history: 5,
    allow_direct: false,
  });
  await bucket.put("k", "old");
  await bucket.put("k", "new");
  expect((await gateway.call("GET /kv/b/k")).text).toBe("new");
  using watch = await gateway.events("/kvm/buckets/b/watch");
  await watch.next();
  const { id, data } = await watch.next();
  expect(data).toMatchObject({ key: "k", value: btoa("new"), revision: 2 });
  await bucket.delete("k");
  await bucket.put("j", "");
  expect((await watch.next()).data["operation"]).toBe("DEL");
  using resumed = await gateway.events("/kvm/buckets/b/watch?ignoreDeletes=true", {
    "last-event-id": id,
  });
  await resumed.next();
  expect((await resumed.next()).data["revision"]).toBe(4);
});

test("a worker fetches, rejects and acknowledges", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call(...createStream);
  expect(await gateway.status("POST /streams/S/consumers/w/fetch")).toBe(404);
  await gateway.call(...createWorker);
  expect(await fetched(gateway, "?timeout=1")).toEqual([]);
  await gateway.call("POST /streams/S/messages/s.a");
  await gateway.call("POST /streams/S/messages/s.a");
  expect(await gateway.status("POST /streams/S/consumers/w/fetch?maxBytes=1")).toBe(413);
  const [one, two] = await fetched(gateway, "?batch=2");
  await gateway.call(`POST /acks/${one?.ack}`);
  await gateway.call(`POST /acks/${two?.ack}?action=nak&delay=1`);
  expect(await fetched(gateway)).toMatchObject([{ seq: 2, deliveries: 2 }]);
  const { consumers } = await jetstreamManager(await gateway.client());
  expect((await consumers.info("S", "w")).ack_floor.stream_seq).toBe(1);
});

test("objects are exchanged with the official client, and leave no chunks behind", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  const store = await new Objm(await gateway.client()).open("o");
  const name = "d/a b?\r\nx: y";
  const path = `/obj/o/${encodeURIComponent(name)}`;
  for (const bytes of [0, 1, 131_072, 2_000_001].map(patterned)) {
    await gateway.call(`PUT ${path}`, {}, bytes);
    expect(await store.getBlob(name)).toEqual(bytes);
    await store.putBlob({ name }, bytes);
    expect((await gateway.call(`GET ${path}`)).bytes).toEqual(bytes);
  }
  await store.link("link", await store.putBlob({ name }, patterned(3)));
  const linked = await gateway.call("GET /obj/o/link");
  expect([linked.bytes, decodeURI(linked.headers.get("x-nats-obj-name") ?? "")]).toEqual([
    patterned(3),
    name,
  ]);
  expect(await gateway.status(`PUT ${path}?previousRevision=1`)).toBe(409);
  expect(
    await Promise.all(["a", "b", "c"].map((body) => gateway.status(`PUT ${path}`, {}, body))),
  ).toEqual([201, 201, 201]);
  await gateway.call(`DELETE ${path}`);
  expect((await gateway.call("GET /objm/buckets/o/keys")).json).toEqual(["link"]);
  expect((await gateway.call("GET /objm/buckets/o")).json).toMatchObject({ values: 2 });
});

test("a failed upload keeps the earlier version, and a damaged download does not complete", async () => {
  await using gateway = await TestGateway.start();
  const client = await gateway.client();
  const { streams } = await jetstreamManager(client);
  const stored = async (): Promise<number> => (await streams.info("OBJ_o")).state.messages;
  await gateway.call("POST /objm/buckets/o", {}, '{"max_bytes":1000000}');
  await gateway.call("PUT /obj/o/x", {}, patterned(300_000));
  const socket = dial(Number(new URL(`${gateway.server.httpGatewayUrl}`).port), "127.0.0.1");
  socket.write(
    `PUT /v1/obj/o/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 900000\r\n\r\n${"x".repeat(200_000)}`,
  );
  await waitUntil("a chunk", async () => (await stored()) === 5);
  socket.destroy();
  await waitUntil("the purge", async () => (await stored()) === 4);
  expect(await gateway.call("PUT /obj/o/x", {}, patterned(2_000_000))).toMatchObject({
    status: 429,
    json: { may_be_stored: false },
  });
  expect((await gateway.call("GET /obj/o/x")).bytes).toEqual(patterned(300_000));
  await streams.deleteMessage("OBJ_o", 2);
  expect(await gateway.status("GET /obj/o/x").catch(() => "reset")).toBe("reset");
  await jetstream(client).publish(`$O.o.M.${btoa("bad")}`, '{"name":"bad","nuid":">","size":1}');
  expect(await gateway.status("GET /obj/o/bad")).toBe(502);
  await gateway.call("DELETE /obj/o/bad");
  expect(await stored()).toBe(4);
});

test("bad input gets a 4xx status, and does not disturb the session", async () => {
  await using gateway = await TestGateway.start("max_payload: 20000");
  for (const [line, status, body] of [
    ["PUT /nats/subjects/a%200%0D%0A", 400],
    ["PUT /nats/subjects/a.*", 400],
    ["PUT /nats/subjects/%ff", 400],
    [`PUT /nats/subjects/${"a".repeat(5000)}`, 400],
    ["PUT /nats/subjects/a?authorization=x", 401],
    ["PUT /nats/subjects/a", 413, patterned(20_001)],
    [
      "PUT /nats/subjects/a",
      413,
      new Blob([patterned(30_000)]).stream().pipeThrough(new TransformStream()),
    ],
    ["DELETE /nats/subjects/a", 405],
    ["PUT /kv/b/k?previousrevision=1", 400],
    ["DELETE /kvm/buckets/b/keys/..", 404],
    ["POST /kvm/buckets/b", 400, "["],
    ["POST /kvm/buckets/b", 400, '{"ttl":-1}'],
    ["POST /kvm/buckets/b", 400, '{"replicas":3}'],
    ["POST /kvm/buckets/b", 400, '{"replicas":-1}'],
    ["POST /kvm/buckets/b", 400, '{"storage":"tape"}'],
    [`POST /acks/${btoa("a.b")}`, 400],
  ] as const) {
    expect([line, body, await gateway.status(line, {}, body)]).toEqual([line, body, status]);
  }
  const word = fc
    .oneof(
      fc.constantFrom("b", "1", ">", "a..b", "__proto__"),
      fc.string({ unit: "binary" }),
      fc.string(),
    )
    .map(encodeURIComponent);
  const route = fc.constantFrom(
    ...routes.filter(({ returns, id }) => !returns.includes("events") && id !== "request"),
  );
  await fc.assert(
    fc.asyncProperty(route, fc.infiniteStream(word), fc.nat(5), async (chosen, words, at) => {
      const path = pathNamesOf(chosen).reduce(
        (text, name) => text.replace(`{${name}}`, words.next().value),
        chosen.path,
      );
      const query = chosen.query?.[at] ? `?${chosen.query[at]}=${words.next().value}` : "";
      expect(await gateway.status(`${chosen.method} ${path}${query}`)).toBeLessThan(500);
    }),
    { numRuns: 500 },
  );
  expect(JSON.parse(await gateway.monitor("/varz")).total_connections).toBe(1);
});

test("a subscriber that does not read becomes a slow consumer", async () => {
  await using gateway = await TestGateway.start('max_pending: 2MB, write_deadline: "200ms"');
  const socket = dial(Number(new URL(`${gateway.server.httpGatewayUrl}`).port), "127.0.0.1");
  socket.write("GET /v1/nats/subjects/a HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await new Promise((resolve) => socket.once("readable", resolve));
  const isSlow = async (): Promise<boolean> =>
    JSON.parse(await gateway.monitor("/varz")).slow_consumers > 0;
  for (let sent = 0; sent < 100 && !(await isSlow()); sent++) {
    await gateway.call("PUT /nats/subjects/a", {}, new Uint8Array(500_000));
  }
  expect(await isSlow()).toBe(true);
  socket.destroy();
  await waitUntil("the end of the session", async () =>
    /event_streams\S* 0/.test(await gateway.monitor("/metrics")),
  );
});

test("a stopping server ends event streams and finishes requests", async () => {
  await using gateway = await TestGateway.start();
  using events = await gateway.events("/nats/subjects/a");
  const subscription = (await gateway.client()).subscribe("slow");
  await waitUntil("the subscription", async () =>
    (await gateway.monitor("/subsz?subs=1&test=slow")).includes('"slow"'),
  );
  const request = gateway.call("POST /nats/subjects/slow?timeout=20000");
  const { value: message } = await subscription[Symbol.asyncIterator]().next();
  const stopped = gateway.server.stop();
  expect(await events.next()).toMatchObject({ event: "closed", data: { status: 503 } });
  message.respond("late");
  expect((await request).text).toBe("late");
  await stopped;
});

test("every member of a local cluster has a gateway, also after a restart", async () => {
  await using cluster = await createCluster({ httpGatewayPort: 0 });
  const [a, b, c] = cluster.servers.map(({ httpGatewayUrl }) => `${httpGatewayUrl}/v1`);
  await fetch(`${a}/objm/buckets/o`, { method: "POST", body: '{"replicas":3}' });
  await fetch(`${b}/obj/o/x`, { method: "PUT", body: patterned(3_000_000) });
  await cluster.servers[2]?.restart();
  expect(await (await fetch(`${c}/obj/o/x`)).bytes()).toEqual(patterned(3_000_000));
}, 60_000);
