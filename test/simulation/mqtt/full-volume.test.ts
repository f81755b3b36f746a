// Devices can free a full volume by clearing their retained messages.

import { expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { ack, MqttWorld } from "./mqtt-world.ts";

const retain = (topic: string, payload: string): string =>
  publishPacket(topic, payload, { level: 5, qos: 1, retain: true });

test.each(["one server", "a cluster"] as const)(
  "a full volume of %s clears a retained message, but stores no new one",
  async (shape) => {
    const world = await MqttWorld.start(shape);
    const device = await world.connect("device", { level: 5 });
    const accepted = await world.say(device, retain("kitchen", "on"));
    for (const at of world.fronts) {
      const { disk } = world.servers.simulation.machine(ip(at));
      disk.space = () => ({ free: 3 * 2 ** 20, total: 2 ** 26 });
    }
    await world.run(2000);
    expect(await world.say(device, retain("hall", "on"))).toEqual([ack(0x40, 1, "\x97")]);
    expect(await world.say(device, retain("kitchen", ""))).toEqual(accepted);
    expect(await world.say(device, subscribePacket("#", 0, 5))).toHaveLength(1);
  },
);
