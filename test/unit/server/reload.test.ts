import { afterEach, describe, expect, spyOn, test } from "bun:test";
import type { Gradual } from "../../../src/base/gradual.ts";
import { Scheduler, shares } from "../../../src/base/scheduler.ts";
import { AccountImports } from "../../../src/broker/imports/account-imports.ts";
import type { Options } from "../../../src/config/options/options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { Host } from "../../../src/ports/host.ts";
import { Server } from "../../../src/server/server.ts";
import { optionsOf } from "../config/loading.ts";

/** Each clock reading marks one step of work, and advances the clock by this much. */
const partMillis = 0.1;
const partsOfTurn = shares.background.maxMillis / partMillis;

class NoticeLog extends SilentLog {
  readonly notices: string[] = [];

  override notice(text?: string): void {
    this.notices.push(text ?? "");
  }
}

function configuration(password: string, accounts = 300): Options {
  const lines = Array.from(
    { length: accounts },
    (_, at) => `A${at} { users: [{user: u${at}, password: ${password}}], exports: [{stream: s}] }`,
  );
  return optionsOf(`accounts { ${lines.join("\n")} }`);
}

/** Each account imports its neighbour's service. */
function services(subject: string, accounts = 300): Options {
  const lines = Array.from({ length: accounts }, (_, at) => {
    const neighbour = (at + 1) % accounts;
    return `A${at} { exports: [{service: "${subject}.${at}"}]
      imports: [{service: {account: A${neighbour}, subject: "${subject}.${neighbour}"}}] }`;
  });
  return optionsOf(`accounts { ${lines.join("\n")} }`);
}

class Rig {
  next: Options;
  reads = 0;
  readonly log: NoticeLog = new NoticeLog();
  readonly server: Server;
  #turnEnds = 0;
  #looks = 0;

  constructor(first: Options = configuration("first")) {
    this.next = first;
    const bun = new BunHost();
    const { fabricModule, checksumModule, fabricBytes, timers, clock } = bun;
    const host: Host = {
      ...bun,
      fabricModule,
      checksumModule,
      fabricBytes,
      log: this.log,
      clock: {
        wallMillis: () => clock.wallMillis(),
        wallNanos: () => clock.wallNanos(),
        monotonicMillis: () => {
          this.#looks += 1;
          return this.#looks * partMillis;
        },
      },
      timers: {
        scheduler: new Scheduler(
          { monotonicMillis: () => host.clock.monotonicMillis() },
          { endOfTurn: (run) => host.timers.endOfTurn(run) },
        ),
        after: (millis, action) => timers.after(millis, action),
        every: (millis, action) => timers.every(millis, action),
        endOfTurn: (action) =>
          timers.endOfTurn(() => {
            this.#turnEnds += 1;
            action();
          }),
      },
    };
    this.server = new Server(this.next, host, () => this.#read());
  }

  *#read(): Gradual<Options> {
    this.reads += 1;
    const read = this.next;
    yield;
    return read;
  }

  /** The number of clock readings. The reload can yield to other work at each one. */
  get looks(): number {
    return this.#looks;
  }

  get turns(): number {
    return this.#turnEnds;
  }

  get reloaded(): number {
    return this.log.notices.filter((text) => text.startsWith("Reloaded server")).length;
  }
}

let rig: Rig;

afterEach(() => rig.server.stop());

describe("a reload of very many accounts", () => {
  test("is prepared over many turns, and then applied atomically", async () => {
    rig = new Rig();
    const { server } = rig;
    const old = server.options;
    rig.next = configuration("second");
    const done = server.reloads.add();
    expect(server.options).toBe(old);
    const before = rig.turns;
    await done;
    // Accounts and users are compared, prepared and hashed one by one.
    expect(rig.turns - before).toBeGreaterThan((3 * 300) / partsOfTurn);
    expect(server.options.accounts).toEqual(rig.next.accounts);
    expect(rig.reloaded).toBe(1);
  });

  test("adds their service imports incrementally until all have them", async () => {
    rig = new Rig(services("old"));
    const { accounts, broker, reloads } = rig.server;
    const renewed = spyOn(broker.imports, "renew");
    const atLook = new Map<number, number>();
    renewed.mockImplementation((account) => {
      atLook.set(rig.looks, (atLook.get(rig.looks) ?? 0) + 1);
      AccountImports.prototype.renew.call(broker.imports, account);
    });
    rig.next = services("new");
    await reloads.add();
    expect(renewed).toHaveBeenCalledTimes(300);
    expect(Math.max(...atLook.values())).toBeLessThanOrEqual(50);
    const takers = (subject: string): number =>
      Array.from({ length: 300 }, (_, at) => accounts.find(`A${at}`)).filter(
        (account, at) =>
          account !== null &&
          broker.fabric.match(account.index, `${subject}.${(at + 1) % 300}`).length > 0,
      ).length;
    expect([takers("old"), takers("new")]).toEqual([0, 300]);
  });

  test("is followed by one more reload for all requests made meanwhile, which reads the file again", async () => {
    rig = new Rig();
    const { reloads } = rig.server;
    rig.next = configuration("second");
    const first = reloads.add();
    rig.next = configuration("third");
    const [second, third] = [reloads.add(), reloads.add()];
    await first;
    expect(rig.reloaded).toBe(1);
    await Promise.all([second, third]);
    expect([rig.reads, rig.reloaded]).toEqual([2, 2]);
    expect(rig.server.options.accounts).toEqual(rig.next.accounts);
  });

  test("starts over when an immediate reload happens meanwhile", async () => {
    rig = new Rig();
    const { server } = rig;
    rig.next = configuration("second");
    const done = server.reloads.add();
    rig.next = configuration("third");
    server.reloads.now();
    expect(server.options.accounts).toEqual(rig.next.accounts);
    await done;
    expect(server.options.accounts).toEqual(rig.next.accounts);
  });

  test("changes nothing when it is refused", async () => {
    rig = new Rig();
    const { server } = rig;
    const old = server.options;
    rig.next = { ...configuration("second"), maxPending: 5 };
    const refusal = await server.reloads.add().then(String, String);
    expect(refusal).toContain("config reload not supported for MaxPending");
    expect(server.options).toBe(old);
    expect(rig.reloaded).toBe(0);
  });

  test("is abandoned when the server stops", async () => {
    rig = new Rig();
    const { server } = rig;
    rig.next = configuration("second");
    const done = server.reloads.add().then(String, String);
    await server.stop();
    expect(await done).toContain("the server is shutting down");
    expect(rig.reloaded).toBe(0);
  });
});

test.each(["now", "add"] as const)("the outcome of the last reload is kept: %s", async (how) => {
  rig = new Rig(optionsOf("max_pending: 64MB"));
  const { reloads } = rig.server;
  const reloadTo = async (text: string): Promise<void> => {
    rig.next = optionsOf(text);
    await reloads[how]();
  };
  expect(reloads.last).toBeNull();
  const beforeNanos = rig.server.host.clock.wallNanos();
  await expect(reloadTo("max_pending: 128MB")).rejects.toThrow();
  expect(reloads.last?.error).toContain("config reload not supported");
  expect(reloads.last?.endNanos).toBeGreaterThanOrEqual(beforeNanos);
  await reloadTo("max_pending: 64MB, max_connections: 5");
  expect(reloads.last?.error).toBeNull();
});
