// Plants a bug in code that readers use, and checks which errors the server survives (decision
// 0004).

import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import { AssertionError } from "../../../src/base/assert.ts";
import { containedError, unexpectedErrorText } from "../../../src/base/input-guard.ts";
import { Fields } from "../../../src/formats/json-fields.ts";
import { DecodeState } from "../../../src/formats/json-kinds.ts";
import { VarintReader } from "../../../src/formats/varint-reader.ts";
import { AckNumbers } from "../../../src/jetstream/consumer/ack/ack-subject.ts";
import { NatsHeaders } from "../../../src/jetstream/stream/publish/nats-headers.ts";
import { Publishing } from "../../../src/jetstream/stream/publish/publishing.ts";
import { readFrame } from "../../../src/replication/frame.ts";
import { OptionReader } from "../../../src/system/option-reader.ts";
import { addressOf, World } from "./world.ts";

const trigger = "trigger";
const login = 'CONNECT {"user":"a","pass":"a","verbose":false}\r\n';
let world: World;

beforeEach(async () => {
  world = new World(1, []);
  world.start(`
    jetstream { store_dir: /store }
    system_account: SYS
    accounts {
      SYS { users: [{ user: sys, password: sys }] }
      A { jetstream: enabled, users: [{ user: a, password: a }] }
    }`);
  await world.run(100);
});

afterEach(() => {
  mock.restore();
  world[Symbol.dispose]();
});

/** From now on, reading a JSON string with the value "trigger" throws. */
function plant(error: Error): void {
  const original = Fields.prototype.string;
  spyOn(Fields.prototype, "string").mockImplementation(function (
    this: Fields,
    name: string,
    otherwise: null,
  ) {
    const value = original.call(this, name, otherwise);
    if (value === trigger) {
      throw error;
    }
    return value;
  } as never);
}

async function expectLoggedAndServing(): Promise<void> {
  expect(await world.talk(0, `${login}PING\r\n`)).toContain("PONG");
  expect(world.containedErrors).toHaveLength(1);
  expect(world.containedErrors[0]).toContain("TypeError: planted");
}

test("an exception while reading CONNECT closes only that connection", async () => {
  plant(new TypeError("planted"));
  const received = await world.talk(0, `CONNECT {"name":"${trigger}"}\r\n${login}PING\r\n`);
  expect(received).not.toContain("PONG");
  await expectLoggedAndServing();
});

test("an exception in a dashboard request fails only that request", async () => {
  plant(new TypeError("planted"));
  expect(await world.http(0, "/dashboard/login", `{"login":"${trigger}"}`)).toBe("internal error");
  await expectLoggedAndServing();
});

test("an exception while reading a system request drops only that request", async () => {
  spyOn(OptionReader.prototype, "text").mockImplementationOnce(() => {
    throw new TypeError("planted");
  });
  const client = await world.client(0, "sys");
  client.publish("$SYS.REQ.SERVER.PING.CONNZ", "{}", "reply");
  await expectLoggedAndServing();
  expect(client.connections).toBe(1);
});

test("an exception while validating a JetStream request gets an error reply without the stack", async () => {
  const original = TextEncoder.prototype.encode;
  spyOn(TextEncoder.prototype, "encode").mockImplementation(function (this: TextEncoder, text) {
    if (text === trigger) {
      throw new TypeError("planted");
    }
    return original.call(this, text);
  });
  const client = await world.client(0, "a");
  const config = `{"name":"S","description":"${trigger}"}`;
  const reply = await world.settled(client.request("$JS.API.STREAM.CREATE.S", config));
  expect(JSON.parse(reply?.body ?? "").error.description).toBe(unexpectedErrorText);
  await expectLoggedAndServing();
});

function failOnce<T extends object>(owner: T, method: keyof T): void {
  spyOn(owner, method).mockImplementationOnce((() => {
    throw new TypeError("planted");
  }) as never);
}

test.each([
  ["reading the headers of a publish", "read"],
  ["validating the headers of a publish", "number"],
] as const)("an exception while %s refuses only that message", async (_, method) => {
  const client = await world.client(0, "a");
  await world.settled(client.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  failOnce(NatsHeaders.prototype, method);
  client.publish("S", "x", "reply", "Nats-Expected-Last-Sequence: 0\r\n");
  await expectLoggedAndServing();
  const reply = await world.settled(client.request("S", "y"));
  expect(JSON.parse(reply?.body ?? "").seq).toBe(1);
});

test("an exception while reading an acknowledgement drops only that one", async () => {
  const client = await world.client(0, "a");
  await world.settled(client.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  const consumer = '{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}';
  await world.settled(client.request("$JS.API.CONSUMER.CREATE.S.C", consumer));
  failOnce(AckNumbers.prototype, "read");
  client.publish("$JS.ACK.S.C.1.1.1.1.0", "+ACK");
  await expectLoggedAndServing();
});

test("an exception while decoding a direct get is logged", async () => {
  const client = await world.client(0, "a");
  const config = '{"name":"S","allow_direct":true}';
  await world.settled(client.request("$JS.API.STREAM.CREATE.S", config));
  failOnce(DecodeState.prototype, "inside");
  client.publish("$JS.API.DIRECT.GET.S", '{"seq":1}', "reply");
  await expectLoggedAndServing();
});

test.each([
  ["a replication frame", readFrame.name],
  // `readMetaMessage` ends in a tail call, so only its caller appears in a stack trace.
  ["a meta message", "#decodeMetaMessage"],
])("an exception while decoding %s drops only that message", async (_, decoder) => {
  const original = VarintReader.prototype.byte;
  let isPlanted = true;
  spyOn(VarintReader.prototype, "byte").mockImplementation(function (this: VarintReader) {
    const error = new TypeError("planted");
    if (isPlanted && error.stack?.includes(decoder)) {
      isPlanted = false;
      throw error;
    }
    return original.call(this);
  });
  const routes = `routes: ["nats://${addressOf(1)}:6222", "nats://${addressOf(2)}:6222"]`;
  const config = `jetstream { store_dir: /store }\ncluster { name: X, listen: 0.0.0.0:6222, ${routes} }`;
  world.start(config);
  world.start(config);
  await world.run(3000);
  await expectLoggedAndServing();
  const client = await world.client(1, "a");
  const reply = await world.settled(client.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  expect(JSON.parse(reply?.body ?? "").did_create).toBeTrue();
});

test("a failed assertion is not contained", async () => {
  plant(new AssertionError("planted"));
  await expect(world.talk(0, `CONNECT {"name":"${trigger}"}\r\n`)).rejects.toThrow("planted");
});

test("an exception while a stream stores a message is not contained by any guard", async () => {
  const client = await world.client(0, "a");
  await world.settled(client.request("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  const error = new TypeError("planted");
  spyOn(Publishing.prototype, "publish").mockImplementation(() => {
    throw error;
  });
  // The session decides about a traced message, so the stream is called from within the
  // connection's guard.
  client.publish("S", "x", "", "Nats-Trace-Dest: trace\r\n");
  await expect(world.run(20)).rejects.toThrow("planted");
  expect(() => containedError(error)).toThrow("planted");
});
