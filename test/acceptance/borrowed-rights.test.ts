// Tests that a client cannot bypass its permissions through a reply subject, a renamed import or a
// leaf node link.

import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { AckPolicy, type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { leafnodePortOf, startLeafnodePair } from "../support/leafnode-pair.ts";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const config = `jetstream { store_dir: data }
leafnodes { listen: "127.0.0.1:-1", compression: off }
accounts {
  A {
    jetstream: enabled
    users: [
      { user: a, password: p }
      { user: narrow, password: p, permissions: { publish: "ok.>", subscribe: "ok.>" } }
    ]
    exports: [{ service: "$JS.API.>" }, { service: far }]
  }
  B {
    jetstream: enabled
    users: [
      { user: b, password: p }
      { user: service, password: p, permissions: { allow_responses: true } }
    ]
    imports: [
      { service: { account: A, subject: "$JS.API.>" }, to: "alias.>" }
      { service: { account: A, subject: far } }
    ]
  }
}`;

const purge = "STREAM.PURGE.V";

describe("with JetStream in two accounts", () => {
  const resources = new AsyncDisposableStack();
  let server: ServerProcess;
  let ofA: JetStreamManager;
  let ofB: JetStreamManager;
  let asA: NatsConnection;
  let asB: NatsConnection;

  async function open(user: string): Promise<NatsConnection> {
    const opened = await connect({ servers: server.url, user, pass: "p" });
    resources.defer(() => opened.close());
    return opened;
  }

  async function openLeaf(user: string): Promise<RawClient> {
    const leaf = await RawClient.open(await leafnodePortOf(server), null);
    const name = crypto.randomUUID();
    leaf.send(`CONNECT ${JSON.stringify({ user, pass: "p", name, headers: true })}\r\n`);
    await leaf.roundTrip();
    leaf.forget();
    return leaf;
  }

  /** Requests are served in order, so the result reflects any earlier purge. */
  const stored = async (): Promise<number> => (await ofA.streams.info("V")).state.messages;

  beforeAll(async () => {
    server = resources.use(await ServerProcess.start({ config }));
    [asA, asB] = [await open("a"), await open("b")];
    [ofA, ofB] = [await jetstreamManager(asA), await jetstreamManager(asB)];
    await ofA.streams.add({ name: "V", subjects: ["v"], max_msgs: 1 });
    for (const [client, streams] of [
      [asA, ofA],
      [asB, ofB],
    ] as const) {
      await streams.streams.add({ name: "Q", subjects: ["q"] });
      await client.request("q");
      await streams.consumers.add("Q", { durable_name: "pulled", ack_policy: AckPolicy.Explicit });
    }
  });
  beforeEach(() => asA.request("v"));
  afterAll(() => resources.disposeAsync());

  test("a leaf node cannot use an API subject as the reply subject of a pull", async () => {
    using leaf = await openLeaf("a");
    leaf.send(`LMSG $JS.API.CONSUMER.MSG.NEXT.Q.pulled $JS.API.${purge} 1\r\n1\r\n`);
    await leaf.roundTrip();
    expect((await ofA.consumers.info("Q", "pulled")).delivered.consumer_seq).toBe(0);
    expect(await stored()).toBe(1);
  });

  test("a consumer's delivery to an imported alias of an API subject is not executed", async () => {
    const heard = asB.subscribe(`alias.${purge}`, { max: 1 });
    const pushed = { name: "pushed", ack_policy: AckPolicy.None };
    await ofB.consumers.add("Q", { ...pushed, deliver_subject: `alias.${purge}` });
    await heard[Symbol.asyncIterator]().next();
    await ofB.consumers.delete("Q", "pushed");
    expect(await stored()).toBe(1);
  });

  test.each([
    ["a pull", "$JS.API.CONSUMER.MSG.NEXT.Q.pulled", null],
    ["a service that may only answer", "near", "service"],
    ["a service of another account", "far", "a"],
  ])(
    "the reply of %s to an imported alias of an API subject is not executed",
    async (_name, subject, user) => {
      const service = user === null ? null : await open(user);
      service?.subscribe(subject, {
        max: 1,
        callback: (_error, message) => void message.respond(),
      });
      await service?.flush();
      const heard = asB.subscribe(`alias.${purge}`, { max: 1 });
      asB.publish(subject, "1", { reply: `alias.${purge}` });
      await heard[Symbol.asyncIterator]().next();
      expect(await stored()).toBe(1);
    },
  );

  test("a leaf node that may only respond cannot send an API request through an imported alias", async () => {
    using leaf = await openLeaf("service");
    leaf.send("LS+ below\r\n");
    await leaf.roundTrip();
    asB.publish("below", "", { reply: `alias.${purge}` });
    await asB.flush();
    leaf.send(`LMSG alias.${purge} inbox 0\r\n\r\n`);
    await leaf.roundTrip();
    expect(await stored()).toBe(1);
  });

  test("clients, leaf nodes and mirrors can use the imported alias for their own requests", async () => {
    asB.publish(`alias.${purge}`);
    await waitUntil("the client's purge", async () => (await stored()) === 0);
    await asA.request("v");
    using leaf = await openLeaf("b");
    leaf.send(`LMSG alias.${purge} inbox 0\r\n\r\n`);
    await waitUntil("the leaf node's purge", async () => (await stored()) === 0);
    const asked = asA.subscribe("$JS.API.CONSUMER.CREATE.V", { max: 1 });
    await asA.flush();
    await ofB.streams.add({ name: "M", mirror: { name: "V", external: { api: "alias" } } });
    expect((await asked[Symbol.asyncIterator]().next()).done).toBeFalsy();
  });

  test("a leaf node can subscribe to its loop detection subject regardless of its permissions", async () => {
    using leaf = await openLeaf("narrow");
    leaf.send("LS+ $LDS.own\r\n");
    await leaf.roundTrip();
    expect(leaf.received).not.toContain("-ERR");
  });

  test("$MQTT subjects are subject to a leaf node's permissions, and its link stays open", async () => {
    using leaf = await openLeaf("narrow");
    const heard = asA.subscribe("*.x");
    await asA.flush();
    leaf.send("LS+ $MQTT.y\r\nLS+ $MQTT.>\r\nLMSG $MQTT.x 0\r\n\r\nLMSG ok.x 0\r\n\r\n");
    expect((await heard[Symbol.asyncIterator]().next()).value?.subject).toBe("ok.x");
    asA.publish("$MQTT.y");
    await asA.flush();
    await leaf.roundTrip();
    expect(leaf.received).not.toContain("MSG");
  });

  test.each(["", "Nats-Trace-Dest: traces\r\n"])(
    "a leaf node's request info names the link's account, with the extra header %j",
    async (more) => {
      using leaf = await openLeaf("a");
      const heard = asA.subscribe("who", { max: 1 });
      await asA.flush();
      const block = `NATS/1.0\r\n${more}Nats-Request-Info: {"acc":"B","user":"u"}\r\n\r\n`;
      leaf.send(`HMSG who inbox ${block.length} ${block.length + 2}\r\n${block}hi\r\n`);
      const { value } = await heard[Symbol.asyncIterator]().next();
      expect(value?.headers?.get("Nats-Request-Info")).toBe('{"acc":"A","user":"u"}');
      expect(value?.string()).toBe("hi");
    },
  );
});

test("a leaf node that may respond can acknowledge the messages delivered to it", async () => {
  const lists = 'publish: ["linked.>", "_INBOX.>"], subscribe: ["linked.>", "_INBOX.>", pushed]';
  await using pair = await startLeafnodePair({
    hubConfig: `jetstream { store_dir: data }
accounts { A { jetstream: enabled, users: [
  { user: a, password: p }, { user: leaf, password: p, permissions: { ${lists}, allow_responses: true } }
] } }`,
    login: "leaf:p",
    hubUser: { user: "a", pass: "p" },
  });
  const manager = await jetstreamManager(pair.atHub);
  await manager.streams.add({ name: "S", subjects: ["s"] });
  const pushed = { durable_name: "c", deliver_subject: "pushed", ack_policy: AckPolicy.Explicit };
  await manager.consumers.add("S", pushed);
  pair.atLeaf.subscribe("pushed", { callback: (_error, message) => void message.respond() });
  await pair.atHub.request("s");
  await waitUntil(
    "the acknowledgement",
    async () => (await manager.consumers.info("S", "c")).ack_floor.stream_seq === 1,
  );
});
