// Tests devices that log in to a cluster with bearer JWTs, and whose accounts are defined by JWTs.

import { describe, expect, test } from "bun:test";
import { createUser } from "@nats-io/nkeys";
import { connectPacket, publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { signToken, type TestAccount, TestOperator } from "../../support/tokens.ts";
import { ack, MqttWorld, Wire } from "./mqtt-world.ts";

const operator = new TestOperator();
const [plant, other] = [operator.account("plant"), operator.account("other")];
const withStorage = { limits: { disk_storage: -1, streams: -1, consumer: -1 } };

function config(claims: object = {}): string {
  return operator.config({
    [plant.id]: plant.token({ ...withStorage, ...claims }),
    [other.id]: other.token(withStorage),
  });
}

function jwtOf(
  account: TestAccount,
  claims: object = {},
  subject = createUser().getPublicKey(),
): string {
  const nats = { subs: -1, data: -1, payload: -1, bearer_token: true, ...claims };
  return signToken(account.keys, { kind: "user", subject, nats });
}

describe.each([4, 5] as const)("with protocol level %d", (level) => {
  const publish = (topic: string, payload = "m", retain = false): string =>
    publishPacket(topic, payload, { level, qos: 1, retain });

  /** Returns the connection, the flags and code of its CONNACK, and the packets after that. */
  async function login(world: MqttWorld, at: number, id: string, password: string) {
    const wire = new Wire(world.outside, at);
    const will = { topic: "state", payload: "gone" };
    wire.send(connectPacket(id, { level, isPersistent: true, user: "any", password, will }));
    const packets: string[] = [];
    await world.servers.millisUntil(() => packets.push(...wire.take()) > 0, 2000);
    await world.run(1000);
    const [connack = "", ...rest] = [...packets, ...wire.take()];
    return { wire, result: connack.slice(2, 4), rest };
  }

  test("a user whose JWT has the tag midge:confined cannot take over another's session", async () => {
    const world = await MqttWorld.start("one server", "", config());
    await login(world, 0, "device", jwtOf(plant));
    const resultWith = async (tags: string[]): Promise<string> =>
      (await login(world, 0, "device", jwtOf(plant, { tags, pub: { allow: ["state"] } }))).result;
    expect(await resultWith(["midge:confined"])).toBe(level === 5 ? "\0\x87" : "\0\x05");
    expect(await resultWith([])).toBe("\x01\0");
  });

  test("a session is resumed on another server with the permissions of its new JWT, and only in its account", async () => {
    const world = await MqttWorld.start("a cluster", "", config());
    const first = await login(world, 0, "device", jwtOf(plant, { sub: { allow: ["orders.*"] } }));
    await world.say(first.wire, subscribePacket("orders/+", 1, level), "\xe0\0");
    const from = await login(world, 1, "from", jwtOf(plant, { pub: { allow: ["orders.*"] } }));
    expect(await world.say(from.wire, publish("orders/secret"), publish("orders/open"))).toEqual([
      ack(0x40, 1),
      ack(0x40, 1),
    ]);
    expect(await login(world, 2, "device", jwtOf(other))).toMatchObject({
      result: "\0\0",
      rest: [],
    });
    expect(await login(world, 2, "device", jwtOf(plant, { bearer_token: false }))).toMatchObject({
      result: level === 5 ? "\0\x87" : "\0\x05",
      rest: ["closed"],
    });
    const narrower = jwtOf(plant, { sub: { deny: ["orders.secret"] } });
    expect(await login(world, 2, "device", narrower)).toMatchObject({
      result: "\x01\0",
      rest: [publishPacket("orders/open", "m", { level, qos: 1, id: 2 })],
    });
  });

  test("a revoked device is disconnected, its will is published, and a new JWT resumes its session", async () => {
    const world = await MqttWorld.start("a cluster", "", config());
    const key = createUser().getPublicKey();
    const revoked = jwtOf(plant, {}, key);
    const device = await login(world, 0, "device", revoked);
    const watcher = await login(world, 1, "watcher", jwtOf(plant));
    await world.say(watcher.wire, subscribePacket("state", 0, level));
    const changed = config({ revocations: { [key]: 2 ** 32 } });
    for (const at of world.fronts) {
      world.servers.reload(at, world.config(at, "", changed));
    }
    await world.run(1000);
    expect(device.wire.take()).toEqual(level === 5 ? ["\xe0\x01\x87", "closed"] : ["closed"]);
    expect(watcher.wire.take()).toEqual([publishPacket("state", "gone", { level })]);
    expect((await login(world, 2, "device", revoked)).rest).toEqual(["closed"]);
    expect((await login(world, 2, "device", jwtOf(plant))).result).toBe("\x01\0");
  });

  test("an account with storage in only one tier of replicas has persistent sessions", async () => {
    const tiered = { limits: { tiered_limits: { R3: withStorage.limits } } };
    const world = await MqttWorld.start("a cluster", "", config(tiered));
    const { wire } = await login(world, 0, "device", jwtOf(plant));
    expect(await world.say(wire, publish("a", "m", true))).toEqual([ack(0x40, 1)]);
    expect((await login(world, 1, "device", jwtOf(plant))).result).toBe("\x01\0");
  });
});
