// Tests what devices see while their server is cut off from the session log, and after the
// partition has healed.

import { describe, expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { ack, type Hello, MqttWorld } from "./mqtt-world.ts";

const publish = (topic: string, payload: string, qos = 1, retain = false): string =>
  publishPacket(topic, payload, { level: 5, qos, retain });
const subscribe = (filter: string, qos = 0): string => subscribePacket(filter, qos, 5);
const puback = ack(0x40, 1);
const clean: Hello = { level: 5 };
const kept: Hello = { level: 5, expiry: 600 };
/** QoS 1 and retained. */
const will = { topic: "state", flags: 0x28 };

describe.each(["a cluster", "leaf nodes without JetStream"] as const)("on %s", (shape) => {
  /** Server 1 is the one that is cut off, and server 2 keeps the session log. */
  async function start() {
    const world = await MqttWorld.start(shape);
    const { network } = world.servers.simulation;
    const cut = (): void => {
      network.cut(ip(1), ip(0));
      network.cut(ip(1), ip(2));
    };
    const heal = (): Promise<void> => {
      network.healAll();
      return world.run(15_000);
    };
    const retained = async (): Promise<string | undefined> =>
      (await world.say(await world.connect("late", clean, 1), subscribe("state")))[1]?.slice(-4);
    return { world, cut, heal, retained };
  }

  test("QoS 0 keeps flowing, and QoS 1 is acknowledged and queued once when the partition has healed", async () => {
    const { world, cut, heal } = await start();
    await world.say(await world.connect("away", kept, 2), subscribe("data", 1), "\xe0\0");
    const [from, near] = [
      await world.connect("from", clean, 1),
      await world.connect("near", clean, 1),
    ];
    await world.say(near, subscribe("local"));
    cut();
    from.send(publish("data", "m") + publish("local", "m", 0));
    await world.run(8000);
    expect([from.take(), near.take()]).toEqual([[], [publish("local", "m", 0)]]);
    await heal();
    expect(from.take()).toEqual([puback]);
    expect((await world.connect("away", kept, 2)).take()).toEqual([publish("data", "m")]);
  });

  test.each([
    ["clean", clean],
    ["persistent", kept],
  ])("a %s session that moves to the other side stays online", async (_, fields) => {
    const { world, cut, heal, retained } = await start();
    const old = await world.connect("device", { ...fields, will }, 1);
    cut();
    await world.run(5000);
    const moved = await world.connect("device", { ...fields, will }, 2);
    expect(await world.say(moved, publish("state", "here", 1, true))).toEqual([puback]);
    await heal();
    expect([old.take(), moved.take()]).toEqual([["\xe0\x01\x8e", "closed"], []]);
    expect(await retained()).toBe("here");
  });

  test("a device that the other side has declared gone is disconnected, and resumes with the messages that it missed", async () => {
    const { world, cut, heal, retained } = await start();
    const [device, from] = [
      await world.connect("device", { ...kept, will }, 1),
      await world.connect("from", clean, 2),
    ];
    await world.say(device, subscribe("orders", 1), publish("state", "here", 1, true));
    await world.say(from, subscribe("state"));
    cut();
    await world.run(25_000);
    expect(await world.say(from, publish("orders", "m"))).toEqual([
      publish("state", "gone", 0),
      puback,
    ]);
    await heal();
    expect([device.isClosed, from.take(), await retained()]).toEqual([true, [], "gone"]);
    const resumed = await world.connect("device", kept, 1);
    expect(resumed.take().map((one) => one.at(-1))).toEqual(["m"]);
  });

  test.each([
    ["is its only member", false],
    ["has a clean member beside it", true],
  ])(
    "a shared group loses no job while a persistent session that %s is cut off",
    async (_, hasHelper) => {
      const { world, cut } = await start();
      const filter = subscribe("$share/g/jobs", 1);
      await world.say(await world.connect("worker", kept, 1), filter);
      const helper = await world.connect("helper", clean, 2);
      await world.say(helper, hasHelper ? filter : "");
      const from = await world.connect("from", clean, shape === "a cluster" ? 0 : 2);
      cut();
      await world.run(3000);
      await world.say(await world.connect("worker", kept, 2), "\xe0\0");
      const jobs = [..."abcdefghijklmnopqrst"];
      for (const job of jobs) {
        expect(await world.say(from, publish("jobs", job))).toEqual([puback]);
        await world.run(1000);
      }
      const received = [...helper.take(), ...(await world.connect("worker", kept, 2)).take()];
      expect(new Set(received.map((one) => one.at(-1)))).toEqual(new Set(jobs));
    },
  );

  test("a retained message that was never acknowledged does not replace a later one from the other side", async () => {
    const { world, cut, heal, retained } = await start();
    const old = await world.connect("device", kept, 1);
    cut();
    expect(await world.say(old, publish("state", "past", 1, true))).toEqual([]);
    await world.run(25_000);
    const moved = await world.connect("device", kept, 2);
    expect(await world.say(moved, publish("state", "here", 1, true))).toEqual([puback]);
    await heal();
    expect(await retained()).toBe("here");
  });

  test("retained messages that have waited are stored in order if there is no later one", async () => {
    const { world, cut, heal, retained } = await start();
    const device = await world.connect("device", clean, 1);
    await world.say(device, publish("state", "zero", 0, true));
    cut();
    await world.say(device, publish("state", "past", 0, true));
    await world.say(device, publish("state", "here", 0, true));
    await world.run(25_000);
    await heal();
    expect(await retained()).toBe("here");
  });

  test("a server whose clock is behind still replaces a retained message", async () => {
    const { world, retained } = await start();
    world.servers.simulation.machine(ip(1)).wallOffsetMillis = -60_000;
    for (const [at, payload] of [
      [2, "past"],
      [1, "here"],
    ] as const) {
      const device = await world.connect("device", clean, at);
      expect(await world.say(device, publish("state", payload, 1, true))).toEqual([puback]);
      expect(await retained()).toBe(payload);
    }
  });

  test.each([
    ["its server's clock is behind", [0, -60_000, 0], [0, -60_000, 0]],
    ["the clock of the earlier message's server is ahead", [0, 0, 60_000], [0, 0, 60_000]],
    ["all clocks were set back", [0, 0, 0], [-60_000, -60_000, -60_000]],
  ])("a delayed retained message replaces an earlier one although %s", async (_, before, after) => {
    const { world, cut, heal, retained } = await start();
    const setClocks = (offsets: readonly number[]): void => {
      for (const [at, millis] of offsets.entries()) {
        world.servers.simulation.machine(ip(at)).wallOffsetMillis = millis;
      }
    };
    setClocks(before);
    const [first, second] = [
      await world.connect("first", clean, 2),
      await world.connect("second", clean, 1),
    ];
    expect(await world.say(first, publish("state", "past", 1, true))).toEqual([puback]);
    setClocks(after);
    cut();
    second.send(publish("state", "here", 1, true));
    await world.run(3000);
    await heal();
    expect([second.take(), await retained()]).toEqual([[puback], "here"]);
  });
});
