// Tests objects as HTTP files: their types, conditions, ranges and interrupted uploads.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import * as fc from "fast-check";
import { basic, patterned, TestGateway } from "../support/http-gateway.ts";
import { waitUntil } from "../support/wait-until.ts";

test("an object keeps its type, and a page is only offered for download", async () => {
  await using gateway = await TestGateway.start();
  const store = await new Objm(await gateway.client()).create("o");
  for (const [given, served, disposition] of [
    ["image/png, text/html", "application/octet-stream", null],
    ["image/png; a=b, text/html", "image/png", null],
    ["text/html; charset=utf-8", "text/html; charset=utf-8", "attachment"],
    ["image/svg+xml", "image/svg+xml", "attachment"],
    ["video/mp4", "video/mp4", null],
  ] as const) {
    await gateway.call("PUT /obj/o/x", { "content-type": given }, "bytes");
    const { headers } = await gateway.call("HEAD /obj/o/x");
    expect(
      ["type", "disposition", "length", "security-policy"].map((name) =>
        headers.get(`content-${name}`),
      ),
    ).toEqual([served, disposition, "5", "default-src 'none'; sandbox"]);
  }
  expect((await store.info("x"))?.headers?.get("Content-Type")).toBe("video/mp4");
  await store.putBlob({ name: "é" }, patterned(3));
  expect((await gateway.call("GET /obj/o/é")).bytes).toEqual(patterned(3));
});

test("conditions and ranges follow RFC 9110", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  const etag = (await gateway.call("PUT /obj/o/x", {}, "01234")).headers.get("etag") ?? "";
  const date = (await gateway.call("HEAD /obj/o/x")).headers.get("last-modified") ?? "";
  expect(new Date(date).toUTCString()).toBe(date);
  const range = "bytes=3-";
  for (const [method, headers, status, text] of [
    ["GET", { range: "bytes=-2" }, 206, "34"],
    ["GET", { range: "bytes=-9" }, 206, "01234"],
    ["GET", { range: "bytes=1-99" }, 206, "1234"],
    ["GET", { range: "bytes=5-" }, 416],
    ["GET", { range: "bytes=-0" }, 416],
    ["GET", { range: "bytes=2-1" }, 200, "01234"],
    ["GET", { range: "bytes=0-0,2-2" }, 200, "01234"],
    ["GET", { range, "if-range": etag }, 206, "34"],
    ["GET", { range, "if-range": date }, 206, "34"],
    ["GET", { range, "if-range": `W/${etag}` }, 200, "01234"],
    ["GET", { range, "if-none-match": `"a", W/${etag}` }, 304],
    ["GET", { "if-modified-since": date }, 304],
    ["GET", { "if-modified-since": date, "if-none-match": '"a"' }, 200],
    ["GET", { "if-unmodified-since": "soon" }, 200],
    ["GET", { "if-unmodified-since": "Sunday, 06-Nov-94 08:49:37 GMT" }, 412],
    ["PUT", { "if-unmodified-since": "Sun Nov  6 08:49:37 1994" }, 412],
    ["PUT", { "if-none-match": "*" }, 412],
    ["PUT", { "if-match": `"a", ${etag}` }, 201],
    ["DELETE", { "if-match": etag }, 412],
    ["DELETE", { "if-match": "*" }, 200],
    ["PUT", { "if-match": "*" }, 412],
  ] as const) {
    expect([headers, await gateway.call(`${method} /obj/o/x`, headers)]).toMatchObject([
      headers,
      { status, ...(text && { text }) },
    ]);
  }
  const creations = [..."abc"].map((body) =>
    gateway.status("PUT /obj/o/x", { "if-none-match": "*" }, body),
  );
  expect((await Promise.all(creations)).sort()).toEqual([201, 412, 412]);
  expect((await gateway.call("GET /objm/buckets/o")).json).toMatchObject({ values: 2 });
});

test("a date that two versions share validates neither", async () => {
  await using gateway = await TestGateway.start();
  const store = await new Objm(await gateway.client()).create("o");
  const dateOf = async () =>
    (await gateway.call("HEAD /obj/o/x")).headers.get("last-modified") ?? "";
  const put = () => gateway.call("PUT /obj/o/x", {}, "0123").then(dateOf);
  const resume = async () =>
    gateway.status("GET /obj/o/x", { range: "bytes=2-", "if-range": await dateOf() });
  await waitUntil("two versions in one second", async () => {
    const first = await put();
    return first === (await put());
  });
  expect(await resume()).toBe(200);
  expect(await gateway.status("GET /obj/o/x", { "if-modified-since": await dateOf() })).toBe(200);
  await store.putBlob({ name: "x" }, patterned(4));
  expect(await resume()).toBe(200);
});

test("an object keeps its encoding", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  await gateway.call("PUT /obj/o/x", { "content-encoding": "gzip" }, Bun.gzipSync("text"));
  expect((await gateway.call("GET /obj/o/x")).text).toBe("text");
  expect((await gateway.call("GET /obj/o/x?metaOnly=true")).json).toMatchObject({
    headers: { "Content-Encoding": ["gzip"] },
  });
});

test("a range is exact however the chunks are cut and interleaved, and fails if one is lost", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  const client = await gateway.client();
  const [js, { streams }] = [jetstream(client), await jetstreamManager(client)];
  const chunk = fc.record({ length: fc.integer({ min: 1, max: 8 }), foreign: fc.nat(3) });
  const layouts = fc.array(chunk, { minLength: 20, maxLength: 60 });
  await fc.assert(
    fc.property(layouts, fc.boolean(), fc.nat(), fc.nat(), async (chunks, isUniform, a, b) => {
      await streams.purge("OBJ_o");
      const bytes = patterned(480);
      let size = 0;
      const acks = chunks.map(({ length, foreign }, at) => {
        const from = size;
        size += isUniform && at < chunks.length - 1 ? 8 : length;
        for (let count = 0; count < foreign; count++) {
          client.publish("$O.o.C.other", "other");
        }
        return js.publish("$O.o.C.id", bytes.subarray(from, size));
      });
      const info = {
        name: "x",
        nuid: "id",
        size,
        chunks: chunks.length,
        options: { max_chunk_size: 8 },
      };
      await js.publish(`$O.o.M.${btoa("x")}`, JSON.stringify(info));
      const start = 1 + (a % (size - 1));
      const last = start + (b % (size - start));
      const get = () => gateway.call("GET /obj/o/x", { range: `bytes=${start}-${last}` });
      const part = await get();
      expect([part.headers.get("content-range"), part.bytes]).toEqual([
        `bytes ${start}-${last}/${size}`,
        bytes.slice(start, last + 1),
      ]);
      await streams.deleteMessage("OBJ_o", (await acks[b % acks.length])?.seq ?? 0, false);
      expect((await get()).status).toBe(502);
    }),
    { numRuns: 30 },
  );
}, 60_000);

test("a small object is downloaded without a consumer, and only if its digest matches", async () => {
  await using gateway = await TestGateway.start();
  const client = await gateway.client();
  const store = await new Objm(client).create("o");
  const { streams } = await jetstreamManager(client);
  const created = client.subscribe("$JS.EVENT.ADVISORY.CONSUMER.CREATED.>");
  await store.putBlob({ name: "é" }, patterned(5));
  const { nuid } = await store.putBlob({ name: "é" }, patterned(10_000));
  const download = () => gateway.call("GET /obj/o/é");
  expect((await download()).bytes).toEqual(patterned(10_000));
  await streams.info("OBJ_o");
  expect(created.getReceived()).toBe(0);

  // A stray message after the chunk is not part of the object.
  const subject = `$O.o.C.${nuid}`;
  await jetstream(client).publish(subject, new Uint8Array(10_000));
  expect((await download()).bytes).toEqual(patterned(10_000));
  await waitUntil("a consumer", () => created.getReceived() === 1);
  await streams.purge("OBJ_o", { filter: subject, keep: 1 });
  expect((await download()).status).toBe(502);
  await streams.purge("OBJ_o", { filter: subject });
  expect((await download()).status).toBe(502);
});

test("the chunk of a small object comes from a direct get, unless the user is restricted", async () => {
  await using gateway = await TestGateway.start(`authorization { users: [
    { user: admin, password: secret },
    { user: ann, password: secret, permissions: { publish: "$JS.API.STREAM.MSG.GET.*" } },
  ] }`);
  const client = await gateway.client({ user: "admin", pass: "secret" });
  await (await new Objm(client).create("o")).putBlob({ name: "é" }, patterned(10_000));
  const gets = client.subscribe("$JS.API.DIRECT.GET.>");
  const download = async (user: string): Promise<Uint8Array> =>
    (await gateway.call("GET /obj/o/é", basic(user))).bytes;
  await client.flush();
  expect(await download("ann")).toEqual(patterned(10_000));
  expect(await download("admin")).toEqual(patterned(10_000));
  await client.flush();
  expect(gets.getReceived()).toBe(1);

  gets.unsubscribe();
  await (await jetstreamManager(client)).streams.update("OBJ_o", { allow_direct: false });
  expect(await download("admin")).toEqual(patterned(10_000));
});

test("a short range transfers only the chunks up to its end", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  const bytes = patterned(1_000_000);
  await gateway.call("PUT /obj/o/x", {}, bytes);
  expect((await gateway.call("GET /obj/o/x", { range: "bytes=10-19" })).bytes).toEqual(
    bytes.slice(10, 20),
  );
  expect(JSON.parse(await gateway.monitor("/connz")).connections[0].out_bytes).toBeLessThan(
    200_000,
  );
});

test("a range near the end does not transfer the rest", async () => {
  await using gateway = await TestGateway.start();
  await gateway.call("POST /objm/buckets/o");
  const bytes = patterned(8_000_000);
  await gateway.call("PUT /obj/o/x", {}, bytes);
  expect((await gateway.call("GET /obj/o/x", { range: "bytes=-200000" })).bytes).toEqual(
    bytes.slice(-200_000),
  );
  expect(JSON.parse(await gateway.monitor("/connz")).connections[0].out_bytes).toBeLessThan(1e6);
});

test("a listed page can embed objects, and nothing else", async () => {
  await using gateway = await TestGateway.start(
    'authorization { token: t }, http_gateway { allowed_origins: "https://app.example" }',
  );
  await gateway.call("POST /objm/buckets/o", { authorization: "t" });
  await gateway.call("PUT /obj/o/x", { authorization: "t" });
  const from = (referer: string, path: string): Promise<number> =>
    gateway.status(`GET ${path}?authorization=t`, { referer, "sec-fetch-site": "cross-site" });
  expect(await from("https://app.example/page", "/obj/o/x")).toBe(200);
  expect(await from("https://app.example.test/", "/obj/o/x")).toBe(403);
  expect(await from("https://app.example/page", "/nats/subjects/a")).toBe(403);
});

test("an upload that loses its login leaves no chunks", async () => {
  const config = (password: string): string =>
    `accounts { A { jetstream: enabled, users: [{ user: admin, password: secret }, { user: ann, password: ${password} }] } }`;
  await using gateway = await TestGateway.start(config("secret"));
  await gateway.call("POST /objm/buckets/o", basic("admin"));
  const stored = async (): Promise<number> =>
    JSON.parse((await gateway.call("GET /objm/buckets/o", basic("admin"))).text).values;
  const endless = new ReadableStream({
    start: (controller) => controller.enqueue(patterned(300_000)),
  });
  const upload = gateway.call("PUT /obj/o/x", basic("ann"), endless);
  await waitUntil("the chunks", async () => (await stored()) === 2);
  gateway.reload(config("changed"));
  expect((await upload).json).toEqual({ message: "Authorization Violation", may_be_stored: false });
  expect(await stored()).toBe(0);
});
