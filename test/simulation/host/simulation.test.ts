// Tests the simulator itself: link latency, one-way and two-way partitions, and machine failures.

import { expect, test } from "bun:test";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { Recorder, TestClient } from "../../contract/host/test-client.ts";
import { get } from "./simulated-http.ts";
import { Simulation } from "./simulation.ts";

const [east, west] = ["10.0.0.1", "10.0.0.2"];

class Pair {
  readonly simulation: Simulation = new Simulation(1);
  readonly server: Recorder = new Recorder();
  readonly client: TestClient = new TestClient();
  readonly failures: string[] = [];

  constructor() {
    const { network } = this.simulation;
    network.link(east, west).delayMillis = 10;
    network.link(west, east).delayMillis = 30;
    const listening = this.simulation.machine(east).begin().network;
    listening.listen({ host: "0.0.0.0", port: 4222 }, (socket) => this.server.opened(socket));
  }

  dial(): void {
    const { network } = this.simulation.machine(west).begin();
    network.dial(
      { host: east, port: 4222, timeoutMillis: 2000 },
      (socket) => this.client.opened(socket),
      ({ code }) => this.failures.push(code),
    );
  }

  run(millis: number): Promise<void> {
    return this.simulation.time.run(millis);
  }
}

test("each direction of a link has its own latency", async () => {
  const pair = new Pair();
  pair.dial();
  await pair.run(40);
  pair.client.send("ping");
  await pair.run(29);
  expect(pair.server.received()).toBe("");
  await pair.run(1);
  expect(pair.server.received()).toBe("ping");
  pair.server.send("pong");
  await pair.run(10);
  expect(pair.client.received()).toBe("pong");
});

test("a thin line delivers at its rate, and carries nothing while it is cut", async () => {
  const pair = new Pair();
  const { network } = pair.simulation;
  const conditions = { roundTripMillis: 100, bitsPerSecond: 1_120_000 };
  const [, line] = network.connectSites([east], [west], conditions);
  pair.dial();
  await pair.run(100);
  pair.client.send("x".repeat(210_000));
  await pair.run(550);
  expect(pair.server.received().length).toBe(70_000);
  network.cut(east, west);
  await pair.run(5000);
  expect(line.carriedBytes).toBeLessThan(90_000);
  network.healAll();
  await pair.run(1050);
  expect([pair.server.received().length, line.carriedBytes]).toEqual([210_000, 210_000]);
});

test("a second connection waits for the line's queue, but not for the send buffer of the first", async () => {
  const pair = new Pair();
  const conditions = { roundTripMillis: 100, bitsPerSecond: 1_120_000, queueMillis: 300 };
  pair.simulation.network.connectSites([east], [west], conditions);
  pair.dial();
  await pair.run(100);
  pair.client.send("x".repeat(210_000));
  const { network } = pair.simulation.machine(west).begin();
  network.dial(
    { host: east, port: 1, timeoutMillis: 2000 },
    (socket) => pair.client.opened(socket),
    ({ code }) => pair.failures.push(code),
  );
  await pair.run(400);
  expect(pair.failures).toEqual([]);
  await pair.run(10);
  expect(pair.failures).toEqual(["ECONNREFUSED"]);
});

test("data sent over a cut link arrives in order once it is restored, and the other direction keeps working", async () => {
  const pair = new Pair();
  pair.dial();
  await pair.run(40);
  const { network } = pair.simulation;
  pair.client.send("one ");
  await pair.run(10);
  network.link(west, east).cut();
  pair.client.send("two ");
  pair.server.send("hello");
  await pair.run(5000);
  expect([pair.server.received(), pair.client.received()]).toEqual(["", "hello"]);
  network.healAll();
  pair.client.send("three");
  await pair.run(60);
  expect(pair.server.received()).toBe("one two three");
});

test("a long partition closes connections and prevents new ones", async () => {
  const pair = new Pair();
  pair.dial();
  await pair.run(40);
  pair.simulation.network.cut(east, west);
  pair.server.send("lost");
  pair.dial();
  await pair.run(61_000);
  expect(pair.server.failure).toMatchObject({ code: "ETIMEDOUT" });
  expect(pair.failures).toEqual(["ETIMEDOUT"]);
});

test("killing a process closes its connections, but a power failure does not", async () => {
  for (const [end, closes] of [
    ["kill", 1],
    ["losePower", 0],
  ] as const) {
    const pair = new Pair();
    pair.dial();
    await pair.run(40);
    pair.simulation.machine(east)[end]();
    await pair.run(1000);
    expect(pair.client.closes).toBe(closes);
    pair.simulation.machine(east).begin();
    pair.client.send("still there?");
    await pair.run(100);
    expect(pair.client.closes).toBe(1);
    pair.dial();
    await pair.run(100);
    expect(pair.failures).toEqual(["ECONNREFUSED"]);
  }
});

test("lost connections are reported at both ends", async () => {
  const pair = new Pair();
  pair.dial();
  await pair.run(40);
  pair.simulation.network.breakConnections(west, east);
  expect([pair.client.closes, pair.server.closes]).toEqual([1, 1]);
  expect(pair.server.failure).toMatchObject({ code: "ECONNRESET" });
});

test("a one-sided reset closes one end at once, and the other only after the network is healed", async () => {
  const pair = new Pair();
  pair.dial();
  await pair.run(40);
  pair.simulation.network.resetOneSide(east, west);
  pair.server.send("lost");
  await pair.run(5000);
  expect([pair.client.closes, pair.server.closes]).toEqual([1, 0]);
  pair.simulation.network.healAll();
  await pair.run(100);
  expect(pair.client.received()).toBe("");
  expect(pair.server.failure).toMatchObject({ code: "ECONNRESET" });
});

test("a frozen process gets its connections, data and disconnects only after the thaw", async () => {
  const pair = new Pair();
  const machine = pair.simulation.machine(east);
  machine.freeze();
  pair.dial();
  await pair.run(40);
  pair.client.send("one ");
  pair.client.send("two");
  await pair.run(100);
  pair.simulation.machine(west).kill();
  await pair.run(5000);
  expect([pair.failures, pair.server.received(), pair.server.closes]).toEqual([[], "", 0]);
  machine.thaw();
  await pair.run(0);
  expect([pair.server.received(), pair.server.closes]).toEqual(["one two", 1]);
});

test.each([
  ["running", ["synced", "1050 once", "1050 tick", "1150 tick"]],
  ["stopped", ["synced", "80 once", "100 tick"]],
] as const)("timers and syncs wait for the thaw, with the clock %s", async (clock, expected) => {
  const simulation = new Simulation(1);
  const machine = simulation.machine(east);
  const { timers, disk } = machine.begin();
  const began = timers.monotonicMillis();
  const events: string[] = [];
  const note = (name: string) => () => events.push(`${timers.monotonicMillis() - began} ${name}`);
  timers.every(100, note("tick"));
  timers.after(80, note("once"));
  const cancelled = timers.after(90, note("cancelled"));
  await simulation.time.run(50);
  disk.openFile("/file", "create").sync(() => events.push("synced"));
  machine.freeze(clock);
  await simulation.time.run(1000);
  expect(events).toEqual([]);
  cancelled[Symbol.dispose]();
  machine.thaw();
  await simulation.time.run(120);
  expect(events).toEqual([...expected]);
});

/** Runs two servers with JetStream that lose power in turn. */
async function cluster(seed: number): Promise<string> {
  const simulation = new Simulation(seed);
  const { network: asking } = simulation.machine("10.0.0.9").begin();
  const jetStream = { ...defaultOptions.jetStream, isEnabled: true, storeDir: "/data" };
  const options: Options = {
    ...defaultOptions,
    client: { host: "0.0.0.0", port: 4222 },
    http: { host: "0.0.0.0", port: 8222 },
    jetStream,
  };
  for (const address of [east, west, east, west]) {
    const machine = simulation.machine(address);
    machine.losePower();
    simulation.network.link("10.0.0.9", address).jitterMillis = 20;
    const server = new Server(options, machine.begin());
    let isUp = false;
    void server.start().then(() => {
      isUp = true;
    });
    await simulation.time.until(() => isUp);
    let status = 0;
    void get(asking, { host: address, port: 8222 }, "/healthz").then((page) => {
      status = page?.status ?? -1;
    });
    await simulation.time.until(() => status !== 0);
    expect(status).toBe(200);
  }
  return simulation.digest();
}

test("the same seed gives a byte-identical run, and a different seed a different run", async () => {
  const first = await cluster(7);
  expect(await cluster(8)).not.toBe(first);
  expect(await cluster(7)).toBe(first);
});
