// Tests how long a standalone server takes to stop, with and without waiting input and backlogs.

import { expect, test } from "bun:test";
import { maxUnreadMillis } from "../../../src/broker/connection/closing-backlogs.ts";
import { ConfiguredServers } from "./configured-servers.ts";

const body = "x".repeat(10_000);

async function started(config = ""): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  servers.start(0, config);
  await servers.run(10);
  return servers;
}

function millisToStop(servers: ConfiguredServers): Promise<number> {
  let isStopped = false;
  void servers
    .at(0)
    .stop()
    .then(() => {
      isStopped = true;
    });
  return servers.millisUntil(() => isStopped, 30_000);
}

test("a client that does not read delays no stop unless it has a backlog", async () => {
  const servers = await started();
  const [idle, publisher] = [servers.client(0), servers.client(0)];
  idle.subscribe("a", () => undefined);
  await servers.run(100);
  idle.stopReading();
  publisher.publish("a", body);
  await servers.run(100);
  expect(await millisToStop(servers)).toBeLessThanOrEqual(10);
  expect(servers.complaints(0)).toEqual([]);
});

test("a frozen subscriber delays a stop by two seconds, and the log names its loss", async () => {
  const servers = await started();
  const [frozen, publisher] = [servers.client(0), servers.client(0)];
  frozen.subscribe("a", () => undefined);
  await servers.run(100);
  frozen.stopReading();
  for (let count = 0; count < 500; count++) {
    publisher.publish("a", body);
    await servers.run(2);
  }
  const millis = await millisToStop(servers);
  expect(millis).toBeGreaterThanOrEqual(maxUnreadMillis);
  expect(millis).toBeLessThan(maxUnreadMillis + 100);
  expect(servers.complaints(0)).toEqual([expect.stringMatching(/cid:1 .*Discarded \d{7} bytes/)]);
});
