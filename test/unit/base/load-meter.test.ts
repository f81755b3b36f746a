import { expect, test } from "bun:test";
import type { LoadClient, LoadStream } from "../../../src/base/load-cause.ts";
import { maxSourcesPerPeriod } from "../../../src/base/load-history.ts";
import { LoadMeter } from "../../../src/base/load-meter.ts";
import { Scheduler } from "../../../src/base/scheduler.ts";

class Rig {
  now = 0;
  cpu = 0;
  reads = 0;
  readonly meter: LoadMeter;

  constructor(meter = new LoadMeter()) {
    this.meter = meter;
    meter.start({
      monotonicMillis: () => {
        this.reads++;
        return this.now;
      },
      threadCpuMillis: () => this.cpu,
    });
  }

  work(kind: string, millis: number, client: LoadClient | null = null): void {
    const span = this.meter.sample(kind, client, null);
    this.now += millis;
    this.meter.end(span);
  }

  /** The shares by kind, or by the names of clients or streams. */
  shares(of: "kinds" | "clients" | "streams"): Record<string, number> {
    const shares: Record<string, number> = {};
    for (const { period, scale } of this.meter.window().parts) {
      const entries = {
        kinds: period.kinds.map(({ kind, millis }) => [kind, millis] as const),
        clients: [...period.clients.entries].map(
          (e) => [e.source.describe().name, e.millis] as const,
        ),
        streams: [...period.streams.entries].map((e) => [e.source.name, e.millis] as const),
      };
      for (const [name, millis] of entries[of]) {
        shares[name] = (shares[name] ?? 0) + millis * scale;
      }
    }
    return shares;
  }
}

function clientNamed(name: string): LoadClient {
  const details = { kind: "Client", name, cid: 1, user: "", address: "" };
  return { serverId: "N", account: "A", describe: () => details };
}

const orders: LoadStream = { serverId: "N", account: "A", name: "ORDERS" };

test("a nested span interrupts the outer one, and idle time is charged to nothing", () => {
  const rig = new Rig();
  const { meter } = rig;
  const outer = meter.sample("messaging", clientNamed("a"), null);
  rig.now += 100;
  const inner = meter.nest("storing", meter.cause.client, orders);
  rig.now += 300;
  meter.end(inner);
  rig.now += 100;
  meter.end(outer);
  rig.now += 4000;
  expect(rig.shares("kinds")).toEqual({ messaging: 0.02, storing: expect.closeTo(0.03, 9) });
  expect(rig.shares("clients")).toEqual({ a: 0.05 });
  expect(rig.shares("streams")).toEqual({ ORDERS: expect.closeTo(0.03, 9) });
  expect(meter.window().busy).toBe(0.05);
});

test("a cause that was kept is not changed by later spans", () => {
  const { meter } = new Rig();
  const first = { kind: "first", client: clientNamed("a"), stream: orders };
  const kept = meter.charge(first, () => meter.cause);
  meter.charge({ kind: "second", client: null, stream: null }, () => meter.cause);
  expect(kept).toEqual(first);
});

test("work leaves the window after ten seconds", () => {
  const rig = new Rig();
  rig.work("messaging", 500);
  rig.now = 10_250;
  expect(rig.meter.window().busy).toBe(0.025);
  rig.now = 10_500;
  expect(rig.meter.window()).toMatchObject({ busy: 0 });
  expect(rig.shares("kinds")).toEqual({});
});

test("CPU time outside the spans counts as busy", () => {
  const rig = new Rig();
  rig.work("messaging", 200);
  rig.cpu = 700;
  rig.now = 900;
  expect(rig.meter.window().busy).toBe(0.07);
  expect(rig.shares("kinds")).toEqual({ messaging: 0.02 });
});

test("a flood of short spans reads the clock rarely, and their shares stay right", () => {
  const rig = new Rig();
  const rounds = 200_000;
  for (let round = 0; round < rounds; round++) {
    rig.work("cheap", 0.01);
    rig.work("costly", 0.03);
    rig.now += 0.01;
  }
  const { cheap = 0, costly = 0 } = rig.shares("kinds");
  expect(cheap).toBeWithin(0.19, 0.21);
  expect(costly).toBeWithin(0.57, 0.63);
  expect(rig.reads).toBeLessThan((4 * rounds) / 12);
});

test("long spans are never sampled", () => {
  const rig = new Rig();
  for (let round = 0; round < 1000; round++) {
    rig.work("messaging", 2);
    rig.work("storing", 0.01);
  }
  expect(rig.shares("kinds")["messaging"]).toBeCloseTo(0.2, 9);
});

test("a rare long request among sampled spans is measured exactly", () => {
  const rig = new Rig();
  for (let round = 0; round < 5000; round++) {
    rig.work("messaging", 0.01);
  }
  rig.meter.charge({ kind: "request", client: null, stream: null }, () => {
    rig.now += 400;
  });
  expect(rig.shares("kinds")["request"]).toBeCloseTo(0.04, 9);
});

test("short requests that are always timed are recorded rarely, and their shares stay right", () => {
  const rig = new Rig();
  const clients = Array.from({ length: 1000 }, (_, number) => clientNamed(`c${number}`));
  const request = (kind: string, client: LoadClient | null, millis: number): void =>
    rig.meter.charge({ kind, client, stream: null }, () => {
      rig.now += millis;
    });
  for (const client of clients) {
    request("cheap", client, 0.011);
  }
  expect(Object.keys(rig.shares("clients")).length).toBeLessThan(50);
  rig.now += 10_000;
  for (let round = 0; round < 100_000; round++) {
    request("cheap", null, 0.0113);
    request("costly", null, 0.0339);
  }
  const { cheap = 0, costly = 0 } = rig.shares("kinds");
  expect(cheap).toBeWithin(0.11, 0.116);
  expect(costly).toBeWithin(0.33, 0.348);
});

test("among 100,000 clients, a bounded number is kept, and the costliest is one of them", () => {
  const rig = new Rig();
  const costly = { kind: "messaging", client: clientNamed("costly"), stream: null };
  // Shorter spans would not each be recorded.
  const cheapMillis = 0.4;
  for (let number = 0; number < 100_000; number++) {
    const isCostly = number > 90_000 && number % 100 === 0;
    rig.meter.charge(isCostly ? costly : { ...costly, client: clientNamed(`c${number}`) }, () => {
      rig.now += isCostly ? 1 : cheapMillis;
    });
  }
  const counts = rig.meter.window().parts.map(({ period }) => [...period.clients.entries].length);
  expect(Math.max(...counts)).toBeWithin(maxSourcesPerPeriod / 2, maxSourcesPerPeriod + 1);
  expect(rig.shares("clients")["costly"]).toBeCloseTo(0.0099, 4);
  expect(rig.shares("kinds")["messaging"]).toBeCloseTo(1, 3);
});

test("an exception does not leave its span open", () => {
  const rig = new Rig();
  const fail = (): never => {
    rig.meter.nest("storing", null, orders);
    throw new Error("bug");
  };
  expect(() => rig.meter.charge({ kind: "request", client: null, stream: null }, fail)).toThrow();
  rig.now += 5000;
  expect(rig.meter.window().busy).toBe(0);
});

test("every step of a job is charged to the work that queued it", () => {
  const turns: (() => void)[] = [];
  const scheduler: Scheduler = new Scheduler(
    { monotonicMillis: () => rig.now },
    { endOfTurn: (run) => turns.push(run) },
  );
  const rig: Rig = new Rig(scheduler.load);
  let steps = 3;
  const step = (): boolean => {
    rig.now += 100;
    return --steps > 0;
  };
  rig.meter.charge({ kind: "listing", client: clientNamed("lister"), stream: orders }, () =>
    scheduler.requests.add("list", step),
  );
  while (turns.length > 0) {
    turns.shift()?.();
  }
  expect(rig.shares("kinds")).toEqual({ listing: expect.closeTo(0.03, 9) });
  expect(rig.shares("clients")).toEqual({ lister: expect.closeTo(0.03, 9) });
  expect(rig.shares("streams")).toEqual({ ORDERS: expect.closeTo(0.03, 9) });
});
