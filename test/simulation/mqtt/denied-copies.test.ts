// Tests that a deny list also covers the copies of a device's message under `$MQTT.`.

import { describe, expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { MqttWorld } from "./mqtt-world.ts";

const users = (subscribe: object): string => `authorization { users: [
  { user: device, password: device }
  { user: ops, password: ops, permissions: { subscribe: ${JSON.stringify(subscribe)} } }] }`;

/** Returns the first two tokens of the subjects on which the watcher gets each payload. */
async function overheard(world: MqttWorld, watcher: SimulatedClient, at: number, user?: string) {
  const seen = { private: new Set<string>(), open: new Set<string>() };
  watcher.subscribe(">", ({ subject, body }) => {
    for (const kind of ["private", "open"] as const) {
      if (body.includes(`payload-${kind}`)) {
        seen[kind].add(subject.split(".", 2).join("."));
      }
    }
  });
  const login = user === undefined ? {} : { user };
  const app = await world.connect("app", { ...login, expiry: 60 }, at);
  await world.say(app, subscribePacket("#", 1));
  const lock = await world.connect("lock", login, at);
  for (const kind of ["private", "open"]) {
    await world.say(
      lock,
      publishPacket(`${kind}/door`, `payload-${kind}`, { qos: 1, retain: true }),
    );
  }
  expect(app.take()).toHaveLength(2);
  const late = await world.connect("late", login, at);
  expect(await world.say(late, subscribePacket("#"))).toHaveLength(3);
  return { private: [...seen.private].sort(), open: [...seen.open].sort() };
}

describe.each(["one server", "a cluster"] as const)("on %s", (shape) => {
  test.each([
    [{ deny: "private.>" }],
    [{ allow: [">", "$MQTT.sub.>", "$MQTT.rmsgs.open.>"], deny: "private.>" }],
  ])("a subscriber with %j gets no copy of a denied message", async (subscribe) => {
    const world = await MqttWorld.start(shape, "", users(subscribe));
    expect(await overheard(world, await world.nats("ops"), 0, "device")).toEqual({
      private: [],
      open: ["$MQTT.rmsgs", "open.door"],
    });
  });
});

test("an allow list that names the copies keeps them", async () => {
  const subscribe = { allow: [">", "$MQTT.>"], deny: "private.>" };
  const world = await MqttWorld.start("one server", "", users(subscribe));
  const seen = await overheard(world, await world.nats("ops"), 0, "device");
  expect(seen.private).toEqual(expect.arrayContaining(["$MQTT.log", "$MQTT.rmsgs"]));
});

test.each([
  ["the hub user's deny list", { deny: "private.>" }, "", 0],
  ["deny_imports", {}, 'deny_imports: "private.>", deny_exports: []', 0],
  ["deny_exports", {}, 'deny_exports: "private.>"', 1],
])("%s keeps the copies from crossing a leaf node link", async (_, subscribe, denials, from) => {
  const hub = `leafnodes { port: 7422 }\njetstream { domain: hub }\n${users(subscribe)}`;
  const world = await MqttWorld.start("one server", "", hub);
  const remote = `leafnodes { remotes: [{ url: "nats://ops:ops@${ip(0)}:7422", ${denials} }] }`;
  world.servers.start(
    1,
    world.config(1, "", `${remote}\njetstream { domain: leaf }\n${users({})}`),
  );
  await world.run(2000);
  const watcher = world.servers.client(1 - from, "device");
  await world.run();
  const seen = await overheard(world, watcher, from, "device");
  expect(seen.private).toEqual([]);
  expect(seen.open).toContain("open.door");
});

/** Starts a hub whose user ops has these permissions, and a leaf node without JetStream. */
async function hubAndLeaf(permissions: object, leaf: string, listener = ""): Promise<MqttWorld> {
  const hub = `leafnodes { port: 7422 }\njetstream { domain: hub }
    authorization { users: [{ user: device, password: device }
      { user: ops, password: ops, permissions: ${JSON.stringify(permissions)} }] }`;
  const world = await MqttWorld.start("one server", "", hub);
  const remote = `leafnodes { remotes: [{ url: "nats://ops:ops@${ip(0)}:7422" }], ${listener} }`;
  world.servers.start(1, `${remote}\n${leaf}`);
  await world.run(2000);
  return world;
}

describe("a leaf node without JetStream, whose hub user has a deny list,", () => {
  const subscribe = { deny: "private.>" };

  test("serves devices from the hub's domain", async () => {
    const world = await hubAndLeaf({ subscribe }, "mqtt { port: 1883, js_domain: hub }");
    const app = await world.connect("app", { expiry: 60 }, 1);
    await world.say(app, subscribePacket("open/#", 1));
    const lock = await world.connect("lock", { user: "device" }, 0);
    await world.say(lock, publishPacket("open/door", "payload-open", { qos: 1 }));
    expect(app.take()).toEqual([expect.stringContaining("payload-open")]);
  });

  test.each([
    [0, ["open.door"]],
    [1, ["open.door", "private.door"]],
  ])("hides the copies of a message from server %d from wildcards", async (at, expected) => {
    const world = await hubAndLeaf({ subscribe }, "mqtt { port: 1883, js_domain: hub }");
    await world.connect("lamp", { expiry: 60 }, 1);
    const seen = await overheard(world, world.servers.client(1), at, "device");
    expect([...seen.open, ...seen.private]).toEqual(expected);
  });

  test("passes the copies to a subscriber that names them", async () => {
    const world = await hubAndLeaf({ subscribe }, "mqtt { port: 1883, js_domain: hub }");
    const lamp = await world.connect("lamp", {}, 1);
    const subjects: string[] = [];
    world.servers.client(1).subscribe("$MQTT.rmsgs.>", ({ subject }) => subjects.push(subject));
    await world.run();
    await world.say(lamp, publishPacket("open/door", "shut", { retain: true }));
    expect(subjects).toEqual(["$MQTT.rmsgs.open.door"]);
  });

  test("passes no copy to a wildcard subscriber on its own leaf node", async () => {
    const leaf = "mqtt { port: 1883, js_domain: hub }";
    const world = await hubAndLeaf({ subscribe }, leaf, "port: 7422");
    world.servers.start(2, `leafnodes { remotes: [{ url: "nats://${ip(1)}:7422" }] }`);
    await world.connect("lamp", { expiry: 60 }, 1);
    await world.run(2000);
    expect(await overheard(world, world.servers.client(2), 0, "device")).toEqual({
      private: [],
      open: ["open.door"],
    });
  });

  test("gets no copy for a wildcard subscriber", async () => {
    const world = await hubAndLeaf({ subscribe }, "");
    expect((await overheard(world, world.servers.client(1), 0, "device")).private).toEqual([]);
  });

  test.each(["$JS.hub.API.>", "$JS.hub.API.*.*.$MQTT_log", "$JS.hub.API.*.*.$MQTT_rmsgs"])(
    "gets no copy by asking for it if it may not publish to %s",
    async (deny) => {
      const world = await hubAndLeaf({ subscribe, publish: { deny } }, "");
      const watcher = world.servers.client(1);
      watcher.subscribe("$MQTT.reply.id.*", () => undefined);
      expect((await overheard(world, watcher, 0, "device")).private).toEqual([]);
    },
  );
});
