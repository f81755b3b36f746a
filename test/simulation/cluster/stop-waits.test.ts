// Tests how long a standalone server takes to stop, with and without waiting input and backlogs.

import { expect, test } from "bun:test";
import { maxUnreadMillis } from "../../../src/broker/connection/closing-backlogs.ts";
import { maxInputMillis, maxStarvedStopMillis } from "../../../src/server/shutdown-waits.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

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

const stepMillis = 5;

/** A publisher's message waits for its login, which needs so much of the server's running time. */
async function withSlowLogin(loginMillis: number, config = "") {
  const hash = Bun.password.hashSync("slow", { algorithm: "bcrypt", cost: 4 });
  const users = `{ user: slow, password: "${hash}" }, { user: reader, password: reader }`;
  const servers = await started(`authorization { timeout: 600, users: [${users}] }\n${config}`);
  const { crypto, timers } = servers.host(0);
  crypto.verifyBcrypt = async (): Promise<boolean> => {
    for (let millis = 0; millis < loginMillis; millis += stepMillis) {
      await new Promise<void>((resolve) => timers.after(stepMillis, resolve));
    }
    return true;
  };
  const publisher = servers.client(0, "slow");
  await servers.run(20);
  const received: string[] = [];
  servers.client(0, "reader").subscribe("a", ({ subject }) => received.push(subject));
  publisher.publish("a", "1");
  await servers.run(20);
  return { servers, received };
}

/** Lets the server run for one step in every 100 ms until it has stopped, and returns the time. */
async function starvedMillisToStop(servers: ConfiguredServers): Promise<number> {
  const machine = servers.simulation.machine(ip(0));
  let starvedMillis = 0;
  servers.host(0).process.starvedMillis = (): number => starvedMillis;
  let isStopped = false;
  void servers.at(0).whenStopped.then(() => {
    isStopped = true;
  });
  let millis = 0;
  for (; !isStopped && millis < 60_000; millis += 100) {
    machine.freeze();
    await servers.run(100 - stepMillis);
    starvedMillis += 100 - stepMillis;
    machine.thaw();
    await servers.run(stepMillis);
  }
  return millis;
}

const dropped = expect.stringContaining("Dropped the input that was still waiting");

test("a server that gets little CPU time processes the waiting input before it stops", async () => {
  const { servers, received } = await withSlowLogin(1000);
  void servers.at(0).stop();
  expect(await starvedMillisToStop(servers)).toBeGreaterThan(maxInputMillis);
  expect(received).toEqual(["a"]);
  expect(servers.complaints(0)).not.toContainEqual(dropped);
});

test.each([
  ["is idle", 0],
  ["waits for its disk", 95],
])("input that keeps waiting delays a stop by five seconds if the server %s", async (_n, work) => {
  const { servers } = await withSlowLogin(600_000);
  const { clock, timers } = servers.host(0);
  using _work = timers.every(100, () => servers.simulation.time.spend(work));
  const beganMillis = clock.monotonicMillis();
  const ended = servers
    .at(0)
    .stop()
    .then(() => clock.monotonicMillis() - beganMillis);
  expect(await servers.finish(ended)).toBeWithin(maxInputMillis, maxInputMillis + 500);
  expect(servers.complaints(0)).toContainEqual(dropped);
});

test("a lack of CPU time delays a stop only for a limited time", async () => {
  const { servers } = await withSlowLogin(600_000);
  void servers.at(0).stop();
  const millis = await starvedMillisToStop(servers);
  expect(millis).toBeWithin(maxStarvedStopMillis, maxStarvedStopMillis + 500);
  expect(servers.complaints(0)).toContainEqual(dropped);
});

test("a lack of CPU time prolongs no wait beyond the duration of lame duck mode", async () => {
  const config = 'lame_duck_grace_period: "20s", lame_duck_duration: "30s"';
  const { servers } = await withSlowLogin(600_000, config);
  servers.at(0).lameDuck();
  expect(await starvedMillisToStop(servers)).toBeWithin(30_000, 30_500);
});
