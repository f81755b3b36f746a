// Tests the routes of the HTTP gateway beside the official client.

import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { headers as natsHeaders } from "@nats-io/transport-node";
import * as fc from "fast-check";
import { callerWord } from "../../src/http-gateway/caller-connection.ts";
import { parameters } from "../../src/http-gateway/parameters.ts";
import { pathNamesOf, routes } from "../../src/http-gateway/router.ts";
import { createCluster } from "../../src/index.ts";
import { isValidSubject } from "../../src/subjects/subject.ts";
import { patterned, rawExchange, TestGateway, utf8Header } from "../support/http-gateway.ts";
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
  using byQuery = await gateway.events(`/streams/S/messages?from=new&lastEventId=${id}`);
  expect([(await byQuery.next()).id, (await byQuery.next()).data["seq"]]).toEqual([id, 2]);
  using byBoth = await gateway.events("/streams/S/messages?lastEventId=1", {
    "last-event-id": "5",
  });
  expect([(await byBoth.next()).event, (await byBoth.next()).data["seq"]]).toEqual(["ready", 6]);
  expect(await gateway.status("GET /streams/S/messages?lastEventId=x")).toBe(400);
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
    // nginx rejects these itself.
    .filter((text) => gateway.url === gateway.server.httpGatewayUrl || !text.includes("\0"))
    .map(encodeURIComponent);
  const route = fc.constantFrom(
    ...routes.filter(({ returns, id }) => !returns.includes("events") && id !== "request"),
  );
  const endless = fc.iterator(word, { minLength: Number.POSITIVE_INFINITY });
  await fc.assert(
    fc.property(route, endless, fc.nat(5), async (chosen, words, at) => {
      const path = pathNamesOf(chosen).reduce(
        (text, name) => text.replace(`{${name}}`, `${words.next().value}`),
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

test("a reply has its headers, and a service's error an error status", async () => {
  await using gateway = await TestGateway.start("", false);
  const client = await gateway.client();
  client.subscribe("pay", {
    callback: (_, message) => {
      const headers = natsHeaders();
      for (const [name, value] of Object.entries(message.json<Record<string, string>>())) {
        headers.set(name, value);
      }
      message.respond("", { headers });
    },
  });
  await client.flush();
  const ask = (reply: object, headers = {}) =>
    gateway.call("POST /nats/subjects/pay?timeout=20000", headers, JSON.stringify(reply));
  const good = await ask({ Long: "x".repeat(5000), "Set-Cookie": "上海", "a(b": "c\0d" });
  expect([good.status, good.headers.get("set-cookie")]).toEqual([200, null]);
  expect(good.headers.toJSON()).toMatchObject({
    "natsh-set-cookie": utf8Header("上海"),
    "natsh-a%28b": "c%00d",
    "x-nats-omitted-headers": "1",
  });
  const many = await ask(
    Object.fromEntries(Array.from({ length: 110 }, (_, at) => [`a${at}`, "1"])),
  );
  expect(many.headers.get("x-nats-omitted-headers")).toBe("46");
  for (const [suffix, value, status] of [
    ["-Code", "200", 200],
    ["-Code", "0", 200],
    ["-Code", "404", 404],
    ["", "", 200],
    ["", "failed", 502],
  ] as const) {
    expect((await ask({ [`Nats-Service-Error${suffix}`]: value })).status).toBe(status);
  }
  for (const [code, status] of [
    ["402", 402],
    ["500", 500],
    ["503", 502],
    ["200", 502],
    ["E1", 502],
  ]) {
    const error = { "Nats-Service-Error": "отказ", "Nats-Service-Error-Code": code };
    expect(await ask(error)).toMatchObject({ status, json: { message: "отказ" } });
    expect(await ask(error, json)).toMatchObject({ status: 200, json: { headers: error } });
  }
});

test("conditions on a key take lists, * and the tags of a compressing proxy", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  for (const [method, name, value, status] of [
    ["PUT", "if-match", "*", 412],
    ["PUT", "if-none-match", '"1"', 201],
    ["PUT", "if-none-match", '"9", "1"', 412],
    ["PUT", "if-none-match", "1", 400],
    ["PUT", "if-match", "1", 400],
    ["PUT", "if-match", '"a,b", "1"', 201],
    ["PUT", "if-match", '"1", "02"', 412],
    ["PUT", "if-match", 'W/"2"', 201],
    ["PUT", "if-match", '"3-gzip"', 201],
    ["GET", "if-match", '"3"', 412],
    ["GET", "if-match", "3", 412],
    ["GET", "if-match", "4", 200],
    ["HEAD", "if-none-match", '"1", W/"4"', 304],
    ["DELETE", "if-match", "*", 200],
    ["PUT", "if-match", "*", 412],
    ["PUT", "if-none-match", "*", 201],
  ] as const) {
    expect([name, value, await gateway.status(`${method} /kv/b/k`, { [name]: value })]).toEqual([
      name,
      value,
      status,
    ]);
  }
  const race = async (tags: string) =>
    (
      await Promise.all([1, 2, 3].map(() => gateway.status("PUT /kv/b/k", { "if-match": tags })))
    ).sort();
  expect(await race('"1", "6"')).toEqual([201, 412, 412]);
  expect(await race("*")).toEqual([201, 201, 201]);
});

test("a resumed watch reports a gap, and replays nothing", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  await Array.fromAsync("abbc", (key) => gateway.call(`PUT /kv/b/${key}`));
  const resume = async (
    query: string,
    headers: Record<string, string> = { "last-event-id": "3" },
  ) => {
    using watch = await gateway.events(`/kvm/buckets/b/watch${query}`, headers);
    return [(await watch.next()).data, (await watch.next()).data["key"]];
  };
  await gateway.call("DELETE /kv/b/b");
  expect([await resume(""), await resume("?filter=c")]).toEqual(Array(2).fill([{}, "c"]));
  await gateway.call("DELETE /kvm/buckets/b/purge");
  expect(await resume("")).toEqual([{ gap: true }, "c"]);
  await gateway.call("PUT /kv/b/d");
  expect(await resume("?resumeRevision=5", {})).toEqual([{ gap: true }, "d"]);
  expect(await resume("?resumeRevision=6", {})).toEqual([{}, "d"]);
});

test("a filtered watch does not keep reporting other keys' revisions as a gap", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  const put = (...keys: string[]) =>
    Array.fromAsync(keys, (key) => gateway.call(`PUT /kv/b/${key}`));
  const watch = async (count: number, after?: { id: string }) => {
    using events = await gateway.events("/kvm/buckets/b/watch?filter=ann.>&filter=none", {
      "last-event-id": after?.id ?? "",
    });
    return await Array.fromAsync({ length: count }, () => events.next());
  };
  await put("ann.a", "ann.b", "bob.a", "bob.a");
  const [, first, last] = await watch(3);
  expect((await watch(2, first))[1]?.data["key"]).toBe("ann.b");
  expect((await watch(1, last))[0]?.data).toEqual({});
  await gateway.call("DELETE /kv/b/ann.a");
  await gateway.call("DELETE /kvm/buckets/b/purge");
  const [ready] = await watch(1, last);
  expect(ready?.data).toEqual({ gap: true });
  expect((await watch(1, ready))[0]?.data).toEqual({});
});

test("a retry with a list of ETags gets the first result, even after another write", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  await gateway.call("PUT /kv/b/k");
  const put = (id: string) =>
    gateway.call("PUT /kv/b/k", { "if-match": '"1","999"', "idempotency-key": id });
  expect([(await put("a")).json, (await put("a")).json]).toEqual([2, 2]);
  await gateway.call("PUT /kv/b/k", {}, "later");
  expect((await put("a")).json).toBe(2);
  expect([(await put("b")).status, (await put("b")).status]).toEqual([412, 412]);
  expect((await gateway.call("GET /kv/b/k")).text).toBe("later");
});

test.each([
  [1024, 2048],
  [-1, 1024],
])("Midge-Expect-Once does not reduce max_msg_size %d or max_payload %d", async (size, payload) => {
  await using gateway = await TestGateway.start(`max_payload: ${payload}`);
  const { streams } = await jetstreamManager(await gateway.client());
  await streams.add({ name: "M", subjects: ["m"], max_msg_size: size });
  await streams.add({
    name: "S",
    subjects: ["s"],
    max_msg_size: size,
    republish: { src: "s", dest: "t" },
  });
  await streams.add({ name: "T", subjects: ["t"] });
  for (const [path, length, status] of [
    ["M/messages/m", 987, 201],
    ["M/messages/m", 988, 413],
    ["S/messages/m", 987, 400],
    ["S/messages/s", 987, 201],
  ] as const) {
    expect(await gateway.status(`POST /streams/${path}`, {}, patterned(length))).toBe(status);
  }
  await waitUntil("the copy", async () => (await streams.info("T")).state.messages === 1);
});

test("an anonymous caller that looks proxied learns why it needs credentials", async () => {
  await using gateway = await TestGateway.startDirect();
  const response = await rawExchange(gateway.url, "GET /v1/kvm/buckets HTTP/1.0\r\n\r\n");
  expect(response).toMatch(/ 401 .*may have passed a proxy/s);
});

test("every filter applies, and other parameters cannot be repeated", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /kvm/buckets/b");
  await Array.fromAsync(["a.x", "b.y", "c.x"], (key) => gateway.call(`PUT /kv/b/${key}`));
  for (const query of ["filter=a.x&filter=c.x", "filter=a.*&filter=*.x&filter=a.x"]) {
    expect((await gateway.call(`GET /kvm/buckets/b/keys?${query}`)).json).toEqual(["a.x", "c.x"]);
  }
  expect(await gateway.status("PUT /kv/b/a.x?previousRevision=9&previousRevision=1")).toBe(400);
});

test("another stream stores the republished copy of a message", async () => {
  await using gateway = await TestGateway.start();
  const client = await gateway.client();
  const { streams } = await jetstreamManager(client);
  await streams.add({ name: "S", subjects: ["s"], republish: { src: "s", dest: "t" } });
  await streams.add({ name: "T", subjects: ["t"] });
  // As in nats-server, a client's own expectation stays in the copy.
  await jetstream(client).publish("s", "client", { expect: { streamName: "S" } });
  await gateway.call("POST /streams/S/messages/s", {}, "http");
  using copies = await gateway.events("/streams/T/messages");
  await copies.next();
  expect((await copies.next()).data["data"]).toBe(btoa("http"));
});

test.each(["kv", "obj"])("mirrors of a bucket can be read under /%s", async (kind) => {
  await using gateway = await TestGateway.start();
  const { streams } = await jetstreamManager(await gateway.client());
  const [prefix, root] = kind === "kv" ? ["KV_", "$KV"] : ["OBJ_", "$O"];
  await gateway.call(`POST /${kind}m/buckets/origin`);
  await gateway.call(`PUT /${kind}/origin/k`, {}, "value");
  for (const [name, origin, transforms] of [
    ["m", "origin", []],
    ["renamed", "origin", [{ src: `${root}.origin.>`, dest: `${root}.renamed.>` }]],
    ["second", "m", []],
  ] as const) {
    await streams.add({
      name: prefix + name,
      allow_direct: true,
      mirror: { name: prefix + origin, subject_transforms: [...transforms] },
    });
    using watch = await gateway.events(`/${kind}m/buckets/${name}/watch`);
    await watch.next();
    expect((await watch.next()).data[kind === "kv" ? "key" : "name"]).toBe("k");
    expect((await gateway.call(`GET /${kind}/${name}/k`)).text).toBe("value");
    expect((await gateway.call(`GET /${kind}m/buckets/${name}/keys`)).json).toEqual(["k"]);
    expect(await gateway.status(`GET /${kind}/${name}/other`)).toBe(404);
  }
  expect([
    await gateway.status(`PUT /${kind}/second/new`, {}, "x"),
    // A mirror could respond to a direct get in the origin's place.
    (await gateway.call(`GET /${kind}m/buckets/origin/keys`)).json,
  ]).toEqual(kind === "kv" ? [201, ["k", "new"]] : [400, ["k"]]);
  expect(await gateway.status(`PUT /${kind}/m/empty`)).toBe(kind === "kv" ? 201 : 400);
});

test.each(["münchen", "上张", "😀"])("%s works as a name, key and header value", async (word) => {
  await using gateway = await TestGateway.start();
  const headers = { "natsh-city": utf8Header(word), "idempotency-key": utf8Header(word) };
  for (const kind of ["kv", "obj"]) {
    await gateway.call(`POST /${kind}m/buckets/${word}`);
    await gateway.call(`PUT /${kind}/${word}/${word}`, headers, word);
    expect((await gateway.call(`GET /${kind}/${word}/${word}`)).text).toBe(word);
    expect(await gateway.status(`GET /${kind}/${word}/other`)).toBe(404);
    expect((await gateway.call(`GET /${kind}m/buckets/${word}/keys`)).json).toEqual([word]);
  }
  const { streams } = await jetstreamManager(await gateway.client());
  await streams.add({ name: word, subjects: [word] });
  expect(await gateway.status(`POST /streams/${word}/messages/${word}`, headers)).toBe(201);
  using events = await gateway.events(`/streams/${word}/messages?filter=${word}`);
  await events.next();
  expect((await events.next()).data).toMatchObject({
    subject: word,
    headers: { City: word, "Nats-Msg-Id": word },
  });
});

test("the described pattern of a subject accepts exactly the valid subjects", async () => {
  const pattern = new RegExp(`${parameters.subject.schema["pattern"]}`, "u");
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(..."aa上😀..>>* \x85") }), (text) => {
      expect(pattern.test(text)).toBe(callerWord.test(text) && isValidSubject(text));
    }),
    { numRuns: 2000 },
  );
});
