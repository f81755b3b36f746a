// Tests mirrors and sources that read through the user's own consumer, whose heartbeat interval is
// much longer than the default of one second.

import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { CopySites } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

const heartbeatMillis = 60_000;
const origin = { name: "S", consumer: { name: "C", deliver_subject: "copy" } };

async function copyOfQueue(replicas: number, settings: object): Promise<CopySites> {
  const sites = await CopySites.of(replicas);
  await sites.create("S", { subjects: ["s.>"], retention: "workqueue" });
  const config = {
    durable_name: "C",
    ack_policy: "flow_control",
    deliver_subject: "copy",
    idle_heartbeat: heartbeatMillis * 1e6,
  };
  expect(await sites.api("CONSUMER.CREATE.S.C", { stream_name: "S", config })).toMatchObject({
    config,
  });
  await sites.create("A", settings);
  await sites.run(1000);
  return sites;
}

describe.each([
  ["mirror", 1, { mirror: origin }],
  ["source", 3, { sources: [origin] }],
])("a %s with a heartbeat of one minute (R%d)", (_, replicas, settings) => {
  test("acknowledges each burst without waiting for the heartbeat", async () => {
    const sites = await copyOfQueue(replicas, settings);
    for (const messages of [3, 6, 9]) {
      await sites.write(3);
      expect(await sites.api("STREAM.INFO.A")).toMatchObject({ state: { messages } });
      expect(await sites.api("STREAM.INFO.S")).toMatchObject({ state: { messages: 0 } });
      await (replicas > 1 ? sites.api("STREAM.LEADER.STEPDOWN.S") : sites.restartHub());
      await sites.settle();
    }
  });

  test("is neither reset nor reported between heartbeats, but notices a lost consumer", async () => {
    const sites = await copyOfQueue(replicas, settings);
    const client = sites.client(0, "a");
    let resets = 0;
    await sites.run(20);
    client.subscribe("$JS.API.CONSUMER.RESET.>", () => resets++);
    await sites.run(1.9 * heartbeatMillis);
    expect(resets).toBe(0);
    expect(await sites.diagnosed(/origin stream/)).toEqual([]);
    await sites.api("CONSUMER.DELETE.S.C");
    await sites.run(3 * heartbeatMillis);
    expect(resets).toBeGreaterThan(0);
    expect(await sites.diagnosed(/origin stream/)).toEqual(["A"]);
  });
});
