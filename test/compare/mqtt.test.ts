// Compares MQTT 3.1.1 with nats-server: both servers get the same packets, and must send the same
// bytes.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type MqttServer, startMqttServer } from "../support/mqtt-server.ts";
import { RawClient } from "../support/raw-client.ts";
import {
  type ConnectFields,
  connectPacket,
  packet,
  publishPacket,
  RawMqtt,
  subscribePacket,
  twoBytes,
  unsubscribePacket,
} from "../support/raw-mqtt.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const config = `
  no_auth_user: all
  mappings { "old.*": "new.{{wildcard(1)}}" }
  authorization { users: [
    { user: all, password: all }
    { user: some, password: some, permissions { publish { deny: "locked.>" }, subscribe { deny: "secret.>" } } }
    { user: nats, password: nats, allowed_connection_types: [STANDARD] }
  ] }`;

/** Records what each connection of one script receives. */
class Run implements Disposable {
  readonly heard: unknown[] = [];
  readonly #server: MqttServer;
  readonly #clients: DisposableStack = new DisposableStack();

  constructor(server: MqttServer) {
    this.#server = server;
  }

  async open(first: string): Promise<RawMqtt> {
    const client = this.#clients.use(await RawMqtt.open(this.#server.port));
    await this.say(client, first);
    return client;
  }

  connect(id: string, fields: ConnectFields = {}): Promise<RawMqtt> {
    return this.open(connectPacket(id, fields));
  }

  /** Sends the bytes and records a number of packets; null stands for the end of the connection. */
  async say(client: RawMqtt, bytes: string, count = 1): Promise<void> {
    client.send(bytes);
    this.heard.push(await client.take(count));
  }

  /** Records that the client has received nothing more. */
  async end(client: RawMqtt): Promise<void> {
    this.heard.push(await client.exchange());
  }

  async nats(): Promise<RawClient> {
    const client = await RawClient.open(this.#server.process.port, {
      verbose: false,
      headers: true,
    });
    return this.#clients.use(client);
  }

  [Symbol.dispose](): void {
    this.#clients.dispose();
  }
}

const ack = (first: number, id: number): string => packet(first, twoBytes(id));
const disconnect = packet(0xe0);
const persistent = { isPersistent: true } as const;
const topics = ["t/a", "/t", "t/", "t//a", "t.a/b", "t/a*", "t/\xc3\xa9", "/"];

const scripts: Readonly<Record<string, (run: Run) => Promise<void>>> = {
  "CONNECT is accepted or rejected": async (run) => {
    await run.connect("");
    await run.connect("", persistent);
    await run.connect("\xff");
    await run.connect("c1", { user: "some", password: "some" });
    await run.connect("c2", { user: "some", password: "wrong" });
    await run.connect("c3", { user: "nats", password: "nats" });
    await run.open(connectPacket("c5").replace("MQTT\x04", "MQTT\x03"));
    await run.open(connectPacket("c6").replace("\x04\x02", "\x04\x03"));
    await run.open(publishPacket("a", "x"));
  },
  "a bad packet ends the connection": async (run) => {
    const packets = [
      connectPacket("again"),
      publishPacket("a/+", "x"),
      publishPacket("", "x"),
      publishPacket("a\xff", "x"),
      publishPacket("a", "x", { qos: 3 }),
      publishPacket("a", "x", { qos: 1, id: 0 }),
      subscribePacket("a", 3),
      subscribePacket(""),
      packet(0x82, "\0\x01"),
      packet(0x20, "\0\0"),
    ];
    for (const [at, bad] of packets.entries()) {
      await run.say(await run.connect(`bad${at}`), bad);
    }
  },
  "topics become subjects": async (run) => {
    const nats = await run.nats();
    nats.send("SUB t.> 1\r\nSUB /.> 2\r\nSUB t//a.> 3\r\nSUB new.* 4\r\n");
    await nats.roundTrip();
    const client = await run.connect("mapper");
    await run.say(
      client,
      [...topics, "old/1"].map((topic) => publishPacket(topic, "x")).join(""),
      0,
    );
    await run.say(client, publishPacket("t/1", "y", { qos: 1 }));
    await nats.roundTrip();
    run.heard.push(nats.received.slice(nats.received.indexOf("HMSG")));
  },
  "subjects become topics": async (run) => {
    const client = await run.connect("reader");
    await run.say(client, subscribePacket("#", 1));
    const nats = await run.nats();
    const subjects = ["t.a", "/.t", "t./", "t./.a", "t//a.b", "$t.a"];
    nats.send(subjects.map((subject) => `PUB ${subject} 1\r\nx\r\n`).join(""));
    nats.send("HPUB t.h reply 18 19\r\nNATS/1.0\r\nA: b\r\n\r\ny\r\n");
    await nats.roundTrip();
    await run.end(client);
  },
  "filters match": async (run) => {
    const sender = await run.connect("sender");
    for (const [at, filter] of [
      "t/#",
      "t/+",
      "+/+",
      "/+",
      "+",
      "t.a/#",
      "t/#/a",
      "$MQTT/sub/#",
    ].entries()) {
      const client = await run.connect(`filter${at}`);
      await run.say(client, subscribePacket(filter));
      await sender.exchange(
        [...topics, "t", "$t/a"].map((topic) => publishPacket(topic, "x")).join(""),
      );
      run.heard.push(await client.exchange(unsubscribePacket(filter)));
      await sender.exchange(publishPacket("t/a", "after"));
      await run.end(client);
    }
  },
  "a message is delivered with the lower QoS": async (run) => {
    const sender = await run.connect("qos-sender");
    for (const granted of [0, 1, 2]) {
      const client = await run.connect(`qos${granted}`);
      const topic = `qos/${granted}`;
      await run.say(client, subscribePacket(topic, granted));
      await run.say(sender, publishPacket(topic, "0"), 0);
      await run.say(client, "");
      await run.say(sender, publishPacket(topic, "1", { qos: 1, id: 3 }));
      await run.say(client, "");
      await run.say(sender, publishPacket(topic, "2", { qos: 2, id: 4 }).repeat(2), 2);
      // nats-server publishes the message at PUBREL, and Midge before PUBREC.
      await run.say(sender, ack(0x62, 4));
      await run.say(client, "");
      await run.end(client);
    }
  },
  "retained messages are stored and deleted": async (run) => {
    const sender = await run.connect("keeper");
    const live = await run.connect("live");
    await run.say(live, subscribePacket("kept/#"));
    for (const [topic, payload] of [
      ["kept/a", "1"],
      ["kept/a", "2"],
      ["kept/b", "3"],
      ["kept/b", ""],
    ] as const) {
      await run.say(sender, publishPacket(topic, payload, { qos: 1, retain: true }));
      await run.say(live, "");
    }
    for (const qos of [0, 1]) {
      const late = await run.connect(`late${qos}`);
      await run.say(late, subscribePacket("kept/+", qos), 2);
      await run.end(late);
    }
    await run.say(sender, publishPacket("kept/a", "", { qos: 1, retain: true }));
  },
  "a persistent session queues messages until a clean one replaces it": async (run) => {
    const first = await run.connect("stored", persistent);
    await run.say(first, subscribePacket("queue/+", 1));
    await run.say(first, disconnect);
    const sender = await run.connect("queuer");
    await run.say(sender, publishPacket("queue/0", "lost"), 0);
    await run.say(sender, publishPacket("queue/1", "a", { qos: 1 }));
    await run.say(sender, publishPacket("queue/2", "b", { qos: 1 }));
    const second = await run.connect("stored", persistent);
    await run.say(second, "", 2);
    await run.say(second, ack(0x40, 1) + ack(0x40, 2) + disconnect);
    await run.say(await run.connect("stored"), disconnect);
    await run.connect("stored", persistent);
  },
  "a will is published unless the client disconnects": async (run) => {
    const watcher = await run.connect("watcher");
    await run.say(watcher, subscribePacket("will/+"));
    const willOf = (payload: string): ConnectFields => ({ will: { topic: "will/a", payload } });
    await run.say(await run.connect("w1", willOf("disconnected")), disconnect);
    (await run.connect("w3", willOf("lost")))[Symbol.dispose]();
    await run.say(watcher, "");
    await run.end(watcher);
  },
  "permissions apply": async (run) => {
    const all = await run.connect("all");
    const some = await run.connect("some", { user: "some", password: "some" });
    await run.say(all, subscribePacket("locked/+"));
    await run.say(some, subscribePacket("secret/a"));
    await run.say(some, subscribePacket("+/b"));
    await run.say(
      some,
      publishPacket("locked/a", "x") + publishPacket("locked/a", "y", { qos: 1 }),
    );
    await run.say(all, publishPacket("secret/b", "x") + publishPacket("open/b", "y"), 0);
    await run.end(all);
    await run.end(some);
  },
};

describe.skipIf(!hasReference)(`MQTT 3.1.1 beside nats-server${skipNote}`, () => {
  const servers: MqttServer[] = [];
  beforeAll(async () => {
    servers.push(await startMqttServer(config), await startMqttServer(config, referenceCommand));
  });
  afterAll(() => Promise.all(servers.map((server) => server[Symbol.asyncDispose]())));

  test.each(Object.entries(scripts))("%s", async (_, script) => {
    const heard: unknown[][] = [];
    for (const server of servers) {
      using run = new Run(server);
      await script(run);
      heard.push(run.heard);
    }
    expect(heard[0]).toEqual(heard[1] ?? []);
  });

  test("a wildcard inside a level is rejected as the standard requires, where nats-server takes it literally", async () => {
    const replies: string[] = [];
    for (const { port } of servers) {
      using client = await RawMqtt.connect(port, "literal");
      replies.push(...(await client.exchange(subscribePacket("t+"))));
    }
    expect(replies).toEqual([packet(0x90, "\0\x01\x80"), packet(0x90, "\0\x01\0")]);
  });
});
