// Tests that wills are published once, and never after the messages of the client's next
// connection.

import { describe, expect, test } from "bun:test";
import { publishPacket as publish, subscribePacket as subscribe } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { type Hello, hello, MqttWorld, Wire } from "./mqtt-world.ts";

/** QoS 1 and retained. */
const will = { topic: "state", flags: 0x28 };
const online = publish("state", "here", { qos: 1, retain: true });
const sessions: [string, Hello][] = [
  ["clean", { will }],
  ["persistent", { will, expiry: 60 }],
];

async function watched(shape: "one server" | "a cluster") {
  const world = await MqttWorld.start(shape);
  const watcher = await world.connect("watcher", {}, 0);
  await world.say(watcher, subscribe("state"));
  const retained = async (): Promise<string | undefined> => {
    const late = await world.connect("late", {}, 0);
    late.send(subscribe("state"));
    await world.run(1000);
    return late.take()[1]?.slice(-4);
  };
  const seen = (): string[] => watcher.take().map((received) => received.slice(-4));
  /** Connects and publishes "here" without waiting for CONNACK. */
  const arrive = (fields: Hello, at: number): Wire => {
    const wire = new Wire(world.outside, at);
    wire.send(hello("device", fields) + online);
    return wire;
  };
  return { world, seen, retained, arrive };
}

/** Delays what one server sends, and connects a client to the leader of the retained messages. */
async function farFromLeader(world: MqttWorld, delayMillis: number) {
  const { network } = world.servers.simulation;
  const { cluster } = await world.request(await world.nats(), "$JS.API.STREAM.INFO.$MQTT_rmsgs");
  const leader = world.fronts.findIndex(
    (at) => world.servers.at(at).name === (cluster as { leader: string }).leader,
  );
  const far = (leader + 1) % 3;
  const other = await world.connect("other", {}, leader);
  for (const near of world.fronts.filter((at) => at !== far)) {
    network.link(ip(far), ip(near)).delayMillis = delayMillis;
  }
  return { far, other };
}

describe.each(sessions)("the will of a %s session", (_, fields) => {
  test("precedes the messages of the connection that takes over, on the same or another server", async () => {
    const { world, seen, retained, arrive } = await watched("a cluster");
    for (const at of [1, 1, 2]) {
      arrive(fields, at);
      await world.run(500);
    }
    expect([seen(), await retained()]).toEqual([["here", "gone", "here", "gone", "here"], "here"]);
  });

  test("is not published if the client disconnects directly before it connects to another server", async () => {
    const { world, seen, arrive } = await watched("a cluster");
    const first = await world.connect("device", fields, 1);
    world.servers.simulation.network.link(ip(1), ip(0)).delayMillis = 10;
    world.servers.simulation.network.link(ip(1), ip(2)).delayMillis = 10;
    first.send("\xe0\0");
    arrive(fields, 2);
    await world.run(1000);
    expect(seen()).toEqual(["here"]);
  });

  test.each([0, 1, 3])(
    "does not follow the next connection if its server stalls %d ms after losing the client",
    async (millis) => {
      const { world, seen, retained, arrive } = await watched("a cluster");
      const machine = world.servers.simulation.machine(ip(1));
      const first = await world.connect("device", fields, 1);
      world.servers.delay(3, 1);
      first.drop();
      await world.run(millis);
      machine.freeze();
      arrive(fields, 2);
      await world.run(9000);
      machine.thaw();
      await world.run(5000);
      expect([seen().at(-1), await retained()]).toEqual(["here", "here"]);
    },
  );

  test.each([0, 1, 2])(
    "does not replace the next connection's retained message on its way from distant server %d",
    async (far) => {
      const { world, retained, arrive } = await watched("a cluster");
      const { network } = world.servers.simulation;
      for (const near of world.fronts.filter((at) => at !== far)) {
        network.link(ip(far), ip(near)).delayMillis = 200;
      }
      for (const millis of [100, 300, 400, 500, 700]) {
        const first = arrive(fields, far);
        await world.run(3000);
        first.drop();
        await world.run(millis);
        const next = arrive(fields, (far + 1) % 3);
        await world.run(3000);
        expect([millis, await retained()]).toEqual([millis, "here"]);
        next.send("\xe0\0");
      }
    },
  );

  test.each([0, 1, 2])(
    "does not replace the retained message of a client that gave up waiting for distant server %d",
    async (far) => {
      const { world, retained, arrive } = await watched("a cluster");
      const { network } = world.servers.simulation;
      const near = (far + 1) % 3;
      for (const at of world.fronts.filter((one) => one !== far)) {
        network.link(ip(at), ip(far)).delayMillis = 200;
      }
      for (const millis of [150, 250, 350]) {
        arrive(fields, near);
        await world.run(3000);
        new Wire(world.outside, far).send(hello("device", fields));
        await world.run(millis);
        const next = arrive(fields, near);
        await world.run(3000);
        expect([millis, await retained()]).toEqual([millis, "here"]);
        next.send("\xe0\0");
      }
    },
  );

  test.each([0, 1, 2])(
    "does not replace the next connection's retained message when distant server %d repeats it",
    async (far) => {
      const { world, retained, arrive } = await watched("a cluster");
      const { network } = world.servers.simulation;
      const near = (far + 1) % 3;
      const other = await world.connect("other", {}, near);
      for (const at of world.fronts.filter((one) => one !== far)) {
        network.link(ip(at), ip(far)).delayMillis = 100;
      }
      for (const millis of [200, 300, 400]) {
        const first = arrive(fields, far);
        await world.run(2000);
        first.drop();
        await world.run(50);
        other.send(publish("state", "else", { retain: true }));
        await world.run(millis);
        const next = arrive(fields, near);
        await world.run(3000);
        expect([millis, await retained()]).toEqual([millis, "here"]);
        next.send("\xe0\0");
      }
    },
  );

  test("replaces a retained message that another client publishes while it is on its way", async () => {
    const { world, retained, arrive } = await watched("a cluster");
    const { far, other } = await farFromLeader(world, 200);
    const device = arrive(fields, far);
    await world.run(3000);
    const watcher = await world.connect("near", {}, far);
    await world.say(watcher, subscribe("state"));
    await world.run(1000);
    watcher.onPacket = () => {
      watcher.onPacket = null;
      world.outside.timers.after(20, () => other.send(online));
    };
    device.drop();
    await world.run(3000);
    expect([watcher.take().at(-1)?.slice(-4), await retained()]).toEqual(["here", "gone"]);
  });

  test("is not repeated for as long as another client keeps its topic busy", async () => {
    const { world, retained, arrive } = await watched("a cluster");
    const { far, other } = await farFromLeader(world, 100);
    const device = arrive(fields, far);
    await world.run(3000);
    device.drop();
    for (let count = 0; count < 100; count++) {
      other.send(publish("state", "else", { retain: true }));
      await world.run(50);
    }
    await world.run(3000);
    expect(await retained()).toBe("else");
  });

  test("is published once by the other servers when its server loses power", async () => {
    const { world, seen, retained } = await watched("a cluster");
    await world.connect("device", fields, 1);
    world.servers.losePower(1);
    await world.run(25_000);
    expect([seen(), await retained()]).toEqual([["gone"], "gone"]);
  });

  test("is published once if its server stops while the client is connected", async () => {
    const { world, seen } = await watched("a cluster");
    await world.connect("device", fields, 1);
    world.servers.delay(3, 2);
    await world.servers.finish(world.servers.at(1).stop());
    await world.run(100);
    expect(seen()).toEqual(["gone"]);
    await world.run(15_000);
    expect(seen()).toEqual([]);
  });

  test.each([0, 8])(
    "is published once if its server stops %d ms after losing the client",
    async (millis) => {
      const { world, seen } = await watched("a cluster");
      const device = await world.connect("device", fields, 1);
      world.servers.delay(3, 2);
      device.drop();
      await world.run(1 + millis);
      await world.servers.finish(world.servers.at(1).stop());
      await world.run(15_000);
      expect(seen()).toEqual(["gone"]);
    },
  );

  test.each(["one server", "a cluster"] as const)(
    "is published if its server crashes directly after storing the disconnect, on %s",
    async (shape) => {
      const { world, retained } = await watched(shape);
      const at = world.fronts.at(-1) ?? 0;
      const device = await world.connect("device", fields, at);
      await world.say(device, online);
      const mqttAccount = world.servers.at(at).mqtt.broker?.mqttAccounts.next().value;
      let isReached = false;
      Object.assign(mqttAccount ?? {}, { publishWill: () => (isReached = true) });
      device.drop();
      await world.servers.millisUntil(() => isReached);
      world.servers.losePower(at);
      world.servers.start(at);
      await world.run(20_000);
      expect(await retained()).toBe("gone");
    },
  );

  test("is not repeated if its server crashes after publishing it", async () => {
    const { world, seen } = await watched("a cluster");
    (await world.connect("device", fields, 1)).drop();
    await world.run(500);
    world.servers.losePower(1);
    await world.run(20_000);
    expect(seen()).toEqual(["gone"]);
  });

  test("is retained when a single server starts after a power cut", async () => {
    const { world, retained } = await watched("one server");
    await world.say(await world.connect("device", fields), online);
    world.servers.losePower(0);
    world.servers.start(0);
    await world.run(1000);
    expect(await retained()).toBe("gone");
  });
});

test.each([55, 60, 63, 65, 67, 70, 75])(
  "wills that share a topic are published once if a server stops after %d ms",
  async (millis) => {
    const world = await MqttWorld.start("a cluster");
    const watcher = await world.connect("watcher", {}, 0);
    await world.say(watcher, subscribe("state"));
    const devices = Array.from({ length: 20 }, (_, at) => {
      const wire = new Wire(world.outside, 1 + (at % 2));
      wire.send(hello(`d${at}`, { will }) + online);
      return wire;
    });
    await world.run(1000);
    watcher.take();
    world.servers.delay(3, 2);
    for (const device of devices) {
      device.drop();
    }
    await world.run(millis);
    await world.servers.finish(world.servers.at(1).stop());
    await world.run(12_000);
    expect(watcher.take().length).toBe(20);
  },
);

test.each([14, 16, 17, 18, 19, 20, 22])(
  "a will is retained if its leaf node, whose clock is behind, stops after %d ms",
  async (millis) => {
    const world = await MqttWorld.start("leaf nodes without JetStream");
    const other = await world.connect("other", {}, 2);
    await world.say(other, subscribe("state"));
    world.servers.simulation.machine(ip(1)).wallOffsetMillis = -700;
    const device = await world.connect("device", { will }, 1);
    await world.say(other, online);
    world.servers.delay(3, 2);
    device.drop();
    await world.run(millis);
    await world.servers.finish(world.servers.at(1).stop());
    await world.run(20_000);
    const late = await world.connect("late", {}, 2);
    const retained = (await world.say(late, subscribe("state")))[1]?.slice(-4);
    expect(`${other.take().length} ${retained}`).toBe("1 gone");
  },
);

test("a clean session with a will is not listed, and cannot be resumed", async () => {
  const world = await MqttWorld.start("a cluster");
  await world.connect("device", { will });
  expect(await world.request(await world.nats(), "$MQTT.API.SESSION.LIST")).toMatchObject({
    total: 0,
  });
  expect((await world.connect("device", { expiry: 60 })).connack).toBe("\x20\x02\0\0");
});

test("a DDEATH keeps its timestamp, and an empty NDEATH stays empty", async () => {
  const world = await MqttWorld.start("one server");
  const device = await world.connect("device");
  await world.say(device, subscribe("spBv1.0/#"));
  const sent = [publish("spBv1.0/g/DDEATH/n/d", "\x08\x01"), publish("spBv1.0/g/NDEATH/n", "")];
  expect(await world.say(device, ...sent)).toEqual(sent);
});
