// Tests how shared groups divide their messages among members, and how the limits of session queues
// are applied and reported.

import { describe, expect, test } from "bun:test";
import { publishPacket as publish, subscribePacket as subscribe } from "../../support/raw-mqtt.ts";
import { ack, type Hello, MqttWorld, shapes, type Wire } from "./mqtt-world.ts";

const kept: Hello = { expiry: 600 };
const disconnect = "\xe0\0";
const numbers = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => String(at).padStart(2, "0"));
const jobs = (count: number, qos = 1): string[] =>
  numbers(count).map((number, at) => publish("jobs", number, { qos, id: at + 1 }));
const payloads = (wire: Wire): string[] => wire.take().map((received) => received.slice(-2));

async function member(world: MqttWorld, id: string, fields: Hello, at?: number): Promise<Wire> {
  const device = await world.connect(id, fields, at);
  await world.say(device, subscribe("$share/g/jobs", 2, fields.level));
  return device;
}

describe.each([...shapes])("a shared group on %s", (shape) => {
  test.each([1, 2])("divides QoS %d messages among persistent and clean members", async (qos) => {
    const world = await MqttWorld.start(shape);
    const members: Wire[] = [];
    for (const [at, fields] of [kept, {}, {}, {}].entries()) {
      members.push(await member(world, `w${at}`, fields));
    }
    await world.say(await world.connect("boss", kept), ...jobs(40, qos));
    const taken = members.map(payloads);
    expect(taken.map(({ length }) => length)).toEqual([10, 10, 10, 10]);
    expect(taken.flat().sort()).toEqual(numbers(40));
  });

  const expiring: Hello = { level: 5, expiry: 1 };
  test.each([
    ["clean", "clean", {}, {}],
    ["clean", "persistent", {}, kept],
    ["persistent", "clean", expiring, {}],
    ["persistent", "persistent", expiring, kept],
  ])("passes the messages of a %s member that ends to a %s one", async (_, __, first, second) => {
    const world = await MqttWorld.start(shape);
    const [stuck, bystander] = [await member(world, "stuck", first), await world.connect("other")];
    await world.say(bystander, subscribe("jobs", 1));
    await world.say(await world.connect("boss"), ...jobs(20));
    const worker = await member(world, "worker", second, world.fronts.at(-1));
    stuck.drop();
    await world.run(2000);
    expect([payloads(worker), payloads(bystander)]).toEqual([numbers(20), numbers(20)]);
  });
});

test.each([
  ["clean", {}],
  ["persistent", { expiry: 1 }],
])("a QoS 2 message that a %s member may have received is not passed on", async (_, fields) => {
  const world = await MqttWorld.start("one server");
  const stuck = await member(world, "stuck", { ...fields, level: 5, properties: "\x21\0\x02" });
  await world.say(await world.connect("boss"), ...jobs(5, 2));
  const worker = await member(world, "worker", {});
  stuck.drop();
  await world.run(2000);
  expect(payloads(worker)).toEqual(["02", "03", "04"]);
});

test("a server that stops passes on the messages of its clean members", async () => {
  const world = await MqttWorld.start("a cluster");
  await member(world, "stuck", {}, 1);
  await world.say(await world.connect("boss", {}, 0), ...jobs(10));
  const worker = await member(world, "worker", {}, 2);
  await world.servers.finish(world.servers.at(1).stop());
  await world.run(1000);
  expect(payloads(worker)).toEqual(numbers(10));
});

test("a message that a clean member leaves waits for a disconnected persistent member", async () => {
  const world = await MqttWorld.start("a cluster");
  await world.say(await member(world, "away", kept), disconnect);
  const stuck = await member(world, "stuck", {});
  await world.say(await world.connect("boss"), ...jobs(3));
  stuck.drop();
  await world.run();
  expect(payloads(await world.connect("away", kept))).toEqual(numbers(3));
});

/** Returns the reason code for each of these messages of 10,000 bytes. */
async function fill(world: MqttWorld, from: Wire, topic: string, count: number): Promise<number[]> {
  const sent = numbers(count).map((number, at) =>
    publish(topic, number.padStart(10_000), { level: 5, qos: 1, id: at + 1 }),
  );
  return (await world.say(from, ...sent)).map((received) => received.charCodeAt(4) || 0);
}

async function abandon(world: MqttWorld, id: string): Promise<void> {
  await world.say(await world.connect(id, kept), subscribe(id, 1), disconnect);
}

/**
 * Returns the length of the session's queue and its dropped messages, as each server knows them.
 */
function queuesOf({ servers, fronts }: MqttWorld, id: string): unknown[] {
  return fronts.map((at) => {
    const session = servers
      .at(at)
      .mqtt.broker?.mqttAccounts.next()
      .value?.store?.state.sessions.get(id);
    return [session?.queue.size, session?.dropped];
  });
}

test("a reload changes the limit of a queue, and servers with different limits agree", async () => {
  const world = await MqttWorld.start("a cluster", "max_session_queue: 20K");
  await abandon(world, "away");
  const [first, second] = [
    await world.connect("first", { level: 5 }, 0),
    await world.connect("second", { level: 5 }, 1),
  ];
  expect(await fill(world, first, "away", 3)).toEqual([0, 0, 0x97]);
  world.servers.reload(1, world.config(1, "max_session_queue: 40K"));
  expect(await fill(world, first, "away", 1)).toEqual([0x97]);
  expect(await fill(world, second, "away", 3)).toEqual([0, 0, 0x97]);
  world.servers.losePower(2);
  world.servers.start(2);
  await world.run(6000);
  expect(queuesOf(world, "away")).toEqual(Array(3).fill([4, 3]));
  expect(await world.servers.get(0, "/metrics")).toMatch(/mqtt_dropped_messages_total\S* 3\n/);
  const logged = world.servers.complaints(0).join("\n");
  const counts = logged.matchAll(/session "away" is full; dropped messages: (\d+)/g);
  expect(Array.from(counts, ([, count]) => count)).toEqual(["1", "2"]);
});

test("abandoned sessions that fill the account make way for an unrelated device", async () => {
  const world = await MqttWorld.start("one server", "max_account_queue: 1M");
  await abandon(world, "lost");
  await abandon(world, "device");
  const from = await world.connect("from", { level: 5 });
  const accepted = (await fill(world, from, "lost", 100)).filter((code) => code === 0).length;
  expect(queuesOf(world, "lost")).toEqual([[accepted, 100 - accepted]]);
  expect(await fill(world, from, "device", 30)).toEqual(Array(30).fill(0));
  expect(await fill(world, from, "lost", 1)).toEqual([0x97]);
  expect(payloads(await world.connect("device", kept))).toEqual(numbers(30));
  const left = payloads(await world.connect("lost", kept));
  expect([accepted, left]).toEqual([92, numbers(92).slice(25)]);
});

test("a 3.1.1 publisher can be disconnected instead of acknowledged at a full queue", async () => {
  const options = "max_session_queue: 1, disconnect_on_full_queue: true";
  const world = await MqttWorld.start("one server", options);
  await abandon(world, "away");
  const from = await world.connect("from");
  expect(await world.say(from, publish("away", "m", { qos: 1 }))).toEqual([ack(0x40, 1)]);
  expect(await world.say(from, publish("away", "m", { qos: 1 }))).toEqual(["closed"]);
});

test("session_expiry ends the sessions of 3.1.1 clients only", async () => {
  const world = await MqttWorld.start("one server");
  world.servers.reload(0, world.config(0, "session_expiry: 2s"));
  const isResumed = async (level: 4 | 5): Promise<boolean> => {
    const device = await world.connect(`device${level}`, { ...kept, level });
    await world.say(device, disconnect);
    return device.connack[2] === "\x01";
  };
  await isResumed(4);
  await isResumed(5);
  expect(await isResumed(4)).toBeTrue();
  await world.run(2000);
  expect([await isResumed(4), await isResumed(5)]).toEqual([false, true]);
});

test.each(["one server", "a cluster"] as const)(
  "on %s, a changed session_expiry applies to the sessions that are already abandoned",
  async (shape) => {
    const world = await MqttWorld.start(shape, "session_expiry: 3s");
    const reload = (mqtt: string): Promise<void> => {
      for (const at of world.fronts) {
        world.servers.reload(at, world.config(at, mqtt));
      }
      return world.run(5000);
    };
    const client = await world.nats();
    const listed = async (): Promise<unknown> =>
      (await world.request(client, "$MQTT.API.SESSION.LIST"))["sessions"];
    await world.connect("connected", kept);
    await world.say(await world.connect("forever", { level: 5, expiry: 0xffffffff }), disconnect);
    await world.say(await world.connect("gone", kept), disconnect);
    const others = [{ client_id: "connected" }, { client_id: "forever" }];
    await reload("");
    expect(await listed()).toMatchObject([...others, { client_id: "gone" }]);
    await reload("session_expiry: 1h");
    expect(await listed()).toMatchObject([...others, { expires_at: expect.any(String) }]);
    await reload("session_expiry: 5s");
    expect(await listed()).toMatchObject(others);
    expect(JSON.stringify(await listed())).not.toContain("expires_at");
  },
);

test.each([3, 6])(
  "a shared group loses no message while its persistent member disconnects (seed %d)",
  async (seed) => {
    // With these latencies, the clean member's server is the last to learn of the disconnect.
    const world = await MqttWorld.start("a cluster", "", "", seed);
    const leaving = await member(world, "leaving", kept, 0);
    const staying = await member(world, "staying", {}, 1);
    const boss = await world.connect("boss", {}, 0);
    for (const [count, job] of jobs(100).entries()) {
      leaving.send(count === 10 ? disconnect : "");
      boss.send(job);
      await world.run(0.5);
    }
    await world.run();
    const early = payloads(staying);
    await world.say(boss, publish("jobs", "xx", { qos: 1 }));
    expect(payloads(staying)).toEqual(["xx"]);
    const queued = payloads(await world.connect("leaving", kept));
    expect(new Set([...early, ...queued])).toEqual(new Set(numbers(100)));
  },
);
