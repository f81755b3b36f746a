// Tests that messages with QoS 0 follow the same rules and have the same bytes on the fabric's fast
// path as on the general path.

import { expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { fourBytes, MqttWorld } from "./mqtt-world.ts";

const config = `
  mappings { "old.*": "new.{{wildcard(1)}}" }
  authorization { users: [{ user: a, password: a, permissions { publish { deny: "locked.>" }, subscribe { deny: "secret.>" } } }] }`;

test.each(["one server", "a cluster"] as const)(
  "common and other messages arrive in order and alike on %s",
  async (shape) => {
    const world = await MqttWorld.start(shape, "", config);
    const login = { level: 5, user: "a" } as const;
    const fast = await world.connect("fast", login);
    // A Maximum Packet Size keeps a client on the general path.
    const general = await world.connect("general", {
      ...login,
      properties: `\x27${fourBytes(1_000_000)}`,
    });
    for (const client of [fast, general]) {
      await world.say(client, subscribePacket("#", 0, 5), subscribePacket("a/+", 0, 5));
    }
    const topics = [
      "a/b",
      "locked/x",
      "/a.b/c d/",
      "old/1",
      "a/\xc3\xa9",
      "a/b",
      "$x",
      "secret/x",
      "*/>",
      "a/b",
    ];
    const payloadOf = (at: number): string => String(at).repeat(at === 5 ? 140_000 : 20 * at);
    await world.say(
      await world.connect("sender", { user: "a" }),
      ...topics.map((topic, at) => publishPacket(topic, payloadOf(at))),
    );
    await world.run(1000);
    const expected = topics.flatMap((topic, at) =>
      /^(?:locked|secret|\$)/.test(topic)
        ? []
        : publishPacket(topic.replace("old", "new"), payloadOf(at), { level: 5 }),
    );
    expect(fast.take()).toEqual(expected);
    expect(general.take()).toEqual(expected);
  },
);
