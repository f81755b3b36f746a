// Tests that a stream's consumer receives webhook deliveries as their senders made them.

import { expect, test } from "bun:test";
import { type JsMsg, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Webhooks } from "@octokit/webhooks";
import { required } from "../../src/base/assert.ts";
import { TestGateway } from "../support/http-gateway.ts";

const deliver = "POST /streams/HOOKS/messages/hooks.a";
const ownHeaders = ["Nats-Msg-Id", "Nats-Expected-Stream", "Midge-Expect-Once"];

/** Creates the stream, and returns a function that reads its next message. */
async function consume(gateway: TestGateway): Promise<() => Promise<JsMsg>> {
  const client = await gateway.client();
  await (await jetstreamManager(client)).streams.add({ name: "HOOKS", subjects: ["hooks.*"] });
  const consumer = await jetstream(client).consumers.get("HOOKS");
  return async () => required(await consumer.next(), "a message is stored");
}

function headersOf({ headers }: JsMsg): Record<string, string> {
  const entries = [...(headers ?? [])].filter(([name]) => !ownHeaders.includes(name));
  return Object.fromEntries(entries.map(([name, values]) => [name, values.join()]));
}

test("GitHub's library verifies a stored delivery", async () => {
  await using gateway = await TestGateway.start();
  const next = await consume(gateway);
  const webhooks = new Webhooks({ secret: "shared" });
  const body = '{ "zen" : "上海\\u00e9" }\r\n';
  await gateway.call(deliver, { "x-hub-signature-256": await webhooks.sign(body) }, body);
  const message = await next();
  const signature = message.headers?.get("X-Hub-Signature-256") ?? "";
  expect(await webhooks.verify(message.string(), signature)).toBe(true);
  expect(await webhooks.verify(message.string().trim(), signature)).toBe(false);
});

test.each<[string, Record<string, string>, boolean]>([
  ["GitHub", { "X-GitHub-Delivery": "1", "X-GitHub-Event": "push" }, true],
  ["Stripe", { "Stripe-Signature": "t=1,v1=ab" }, false],
  [
    "Standard Webhooks",
    { "webhook-id": "1", "webhook-timestamp": "2", "webhook-signature": "v1,a v1,b" },
    true,
  ],
  ["binary CloudEvents", { "ce-id": "1", "ce-source": "/a", "ce-type": "t", "ce-own": "x" }, true],
  ["structured CloudEvents", { "Content-Type": "application/cloudevents+json" }, false],
])("a delivery of %s keeps its headers, and no others", async (_, own, hasId) => {
  await using gateway = await TestGateway.start();
  const next = await consume(gateway);
  const kept = { "Content-Type": "application/json", ...own };
  const sent = { ...kept, cookie: "c", "x-api-key": "k", "nats-rollup": "all", "nats-msg-id": "i" };
  await gateway.call(deliver, sent);
  expect(headersOf(await next())).toEqual(kept);
  expect((await gateway.call(deliver, sent)).json).toMatchObject({ seq: hasId ? 1 : 2 });
  expect((await gateway.call(`${deliver}2`, sent)).json).not.toHaveProperty("duplicate");
});

test("CloudEvents from different sources may have the same ID", async () => {
  await using gateway = await TestGateway.start();
  await consume(gateway);
  await gateway.call(deliver, { "ce-id": "1", "ce-source": "/a" });
  expect((await gateway.call(deliver, { "ce-id": "1", "ce-source": "/b" })).json).toMatchObject({
    seq: 2,
  });
});

test("settings add the headers of other senders, but no credentials", async () => {
  await using gateway = await TestGateway.start();
  const next = await consume(gateway);
  gateway.reload("http_gateway { webhook_headers: [X-Shop-HMAC], webhook_id_headers: X-Shop-ID }");
  const sent = { "X-Shop-HMAC": "ab", "X-Shop-ID": "1" };
  await gateway.call(deliver, sent);
  expect(headersOf(await next())).toEqual(sent);
  expect((await gateway.call(deliver, sent)).json).toMatchObject({ duplicate: true });
  for (const name of ["Authorization", "cookie", "Nats-Rollup", "KV-Operation"]) {
    expect(() => gateway.reload(`http_gateway { webhook_headers: ${name} }`)).toThrow(
      "cannot be stored",
    );
  }
});

test("webhook_origins admits CloudEvents senders, and no page", async () => {
  const config = (names: string): string =>
    `authorization { token: s3cret }\nhttp_gateway { webhook_origins: [${names}] }`;
  await using gateway = await TestGateway.start(config(""));
  const manager = await jetstreamManager(await gateway.client({ token: "s3cret" }));
  await manager.streams.add({ name: "HOOKS", subjects: ["hooks.*"] });
  const withToken = `${deliver}?access_token=s3cret`;
  const consentTo = async (sender: string, request = withToken): Promise<string | null> => {
    const response = await fetch(request.replace("POST ", `${gateway.url}/v1`), {
      method: "OPTIONS",
      headers: { "webhook-request-origin": sender },
    });
    return response.headers.get("webhook-allowed-origin");
  };
  const from = (origin: string) => ({ origin, authorization: "Bearer s3cret" });
  expect(await consentTo("events.example")).toBeNull();
  expect(await gateway.status(withToken)).toBe(400);
  expect(await gateway.status(deliver, from("events.example"))).toBe(403);

  gateway.reload(config('"Events.example"'));
  expect(await consentTo("events.Example")).toBe("events.Example");
  expect(await consentTo("other.example")).toBeNull();
  expect(await consentTo("events.example", "POST /kvm/buckets/b")).toBeNull();
  expect(await gateway.status(withToken)).toBe(201);
  const stored = await manager.streams.getMessage("HOOKS", { seq: 1 });
  expect(String(stored?.header)).not.toContain("s3cret");
  expect(await gateway.status(`${withToken}x`)).toBe(401);
  expect(await gateway.status(deliver, { origin: "events.example" })).toBe(401);
  expect(await gateway.status(deliver, from("other.example"))).toBe(403);
  const { status, headers } = await gateway.call(deliver, from("events.example"));
  expect([status, headers.get("access-control-allow-origin")]).toEqual([201, null]);

  gateway.reload(config('"*"'));
  expect(await consentTo("other.example")).toBe("other.example");
  for (const origin of ["null", "https://events.example", "file://"]) {
    expect(await gateway.status(withToken, from(origin))).toBe(403);
  }
  expect(await gateway.status(withToken, { "sec-fetch-site": "cross-site" })).toBe(403);
  expect(await gateway.status("POST /kvm/buckets/b", from("events.example"))).toBe(403);
  expect(await gateway.status("POST /kvm/buckets/b?access_token=s3cret")).toBe(400);
  expect(() => gateway.reload(config('"https://events.example"'))).toThrow("DNS name");
});
