// Tests a leaf node whose session log is at the other end of a line that needs longer for one read
// or append than its timeout.

import { expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { MqttWorld } from "./mqtt-world.ts";

const [near, far] = [1, 2];

test.each([
  ["reads many entries", near, far, 30, 20_000],
  ["reads one large entry", near, far, 1, 200_000],
  ["appends one large entry", far, near, 1, 200_000],
])("a server %s over a thin line", async (_name, from, to, count, bytes) => {
  const world = await MqttWorld.start("leaf nodes without JetStream");
  const line = { roundTripMillis: 30, bitsPerSecond: 500_000 };
  world.servers.simulation.network.connectSites([ip(0), ip(near)], [ip(far)], line);
  const subscriber = await world.connect("subscriber", { expiry: 1 }, to);
  const publisher = await world.connect("publisher", {}, from);
  await world.say(subscriber, subscribePacket("t", 1));
  await world.run(1000);
  const seen = { deliveries: 0, acks: 0 };
  subscriber.onPacket = () => seen.deliveries++;
  publisher.onPacket = () => seen.acks++;
  for (let id = 1; id <= count; id++) {
    // The link would compress a regular payload.
    const noise = new Uint8Array(bytes).map(() => world.servers.simulation.random.below(256));
    publisher.send(publishPacket("t", Buffer.from(noise).toString("latin1"), { qos: 1, id }));
  }
  await world.servers.millisUntil(() => seen.deliveries + seen.acks === 2 * count, 90_000);
  expect(seen).toEqual({ deliveries: count, acks: count });
});
