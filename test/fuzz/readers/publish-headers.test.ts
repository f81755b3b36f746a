// Publishes unusual values in every header that a stream reads, alone and within a schedule, a
// batch and a counter increment.

import { expect, test } from "bun:test";
import { natsHeaderNames } from "../../../src/jetstream/stream/publish/nats-headers.ts";
import { World } from "./world.ts";

const values = [
  ...["", "-1", "1e999", "9".repeat(400), `${"9".repeat(30)}h`, "a..b", ">"],
  ...["__proto__", "constructor", "1constructor", "@every 1toString", "0 0 0 31 2 *"],
  ...["[".repeat(3000), '{"reply":{},"x":".$FI"}', '{"__proto__":{"constructor":"1"}}'],
];
const contexts = [
  ["s.plain", ""],
  ["s.timer", "Nats-Schedule: @yearly\r\nNats-Schedule-Target: s.target\r\n"],
  ["s.batch", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1\r\n"],
  ["N", "Nats-Incr: 1\r\n"],
] as const;
const streams = [
  {
    name: "S",
    subjects: ["s.>"],
    allow_msg_ttl: true,
    allow_msg_schedules: true,
    allow_atomic: true,
  },
  { name: "N", allow_msg_counter: true },
];

test("no header value causes an exception", async () => {
  using world = new World(1, []);
  world.start(`
    jetstream { store_dir: /store }
    accounts { A { jetstream: enabled, users: [{ user: a, password: a }] } }`);
  await world.run(100);
  const client = await world.client(0, "a");
  for (const config of streams) {
    const request = client.request(`$JS.API.STREAM.CREATE.${config.name}`, JSON.stringify(config));
    expect((await world.settled(request))?.body).toContain('"did_create":true');
  }
  for (const value of values) {
    for (const name of natsHeaderNames) {
      for (const [subject, others] of contexts) {
        // The first header of a name counts.
        client.publish(subject, "", "reply", `${name}: ${value}\r\n${others}`);
      }
    }
    await world.run(50);
  }
  expect((await world.settled(client.request("s.plain", "x")))?.body).toContain('"seq"');
  expect(world.containedErrors).toEqual([]);
});
