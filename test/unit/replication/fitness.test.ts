import { expect, test } from "bun:test";
import { ServerFitness } from "../../../src/replication/fitness.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";
import { DiskProgress } from "../../../src/storage/file/disk-progress.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

const ids = ["a", "b", "c"] as PeerId[];

/** A server that syncs continuously. Timers and completions run only at the end of a turn. */
class Member {
  syncMillis = 10;
  syncBytes = 0;
  turnMillis = 10;
  isOlder = false;
  readonly fitness: ServerFitness;
  readonly id: PeerId;
  readonly #progress: DiskProgress;
  readonly #sync = { sinceMillis: 0, syncBytes: 0, dueMillis: 0 };
  #now = 0;
  #timer = { millis: 0, action: (): void => undefined };

  constructor(id: PeerId) {
    const host = new Simulation(1).machine("10.0.0.1").begin();
    const clock = { monotonicMillis: () => this.#now, wallMillis: () => 0, wallNanos: () => 0n };
    const after = (millis: number, action: () => void): Disposable => {
      this.#timer = { millis: this.#now + millis, action };
      return new DisposableStack();
    };
    this.id = id;
    this.#progress = new DiskProgress({ clock, timers: { after } });
    this.#progress.begin(this.#sync);
    this.fitness = new ServerFitness({
      self: id,
      storage: { clock, log: host.log, progress: this.#progress },
      neighbours: () => ids.filter((other) => other !== id),
      journal: () => ({ failure: null, probe: () => undefined }),
    });
  }

  step(others: readonly Member[]): void {
    this.#now += 10;
    if (this.#now % this.turnMillis !== 0) {
      return;
    }
    if (this.#now >= this.#timer.millis) {
      this.#timer.action();
    }
    if (this.#now - this.#sync.sinceMillis >= this.syncMillis) {
      this.#progress.end(this.#sync);
      this.#progress.begin(
        Object.assign(this.#sync, { sinceMillis: this.#now, syncBytes: this.syncBytes }),
      );
    }
    if (this.#now % 200 === 0) {
      this.fitness.review(this.#now);
      for (const { id, fitness } of others) {
        fitness.receive(this.id, this.isOlder ? [] : this.fitness.encodeFor(id));
      }
    }
  }
}

/**
 * Returns a function that lets time pass with settings for the first server and for the others, and
 * lists the first one's states.
 */
function trio(): (millis: number, own: Partial<Member>, others?: Partial<Member>) => string {
  const members = ids.map((id) => new Member(id));
  return (millis, own, others = {}) => {
    const states = new Set<string | undefined>();
    for (let left = millis; left > 0; left -= 10) {
      for (const [at, member] of members.entries()) {
        Object.assign(member, at === 0 ? own : others).step(members.toSpliced(at, 1));
      }
      states.add(members[0]?.fitness.own.disk);
    }
    return [...states].join();
  };
}

test.each([
  ["slow syncs", "ok,slow", { syncMillis: 400 }, {}],
  ["a hung disk", "ok,stalled", { syncMillis: 1e6 }, {}],
  ["a hung disk and a busy CPU", "ok,stalled", { syncMillis: 1e6, turnMillis: 100 }, {}],
  ["syncs that take two long turns", "ok", { syncMillis: 1200, turnMillis: 600 }, {}],
  ["large writes", "ok", { syncMillis: 1500, syncBytes: 64 << 20 }, {}],
  [
    "equally slow peers whose CPUs are busy",
    "ok",
    { syncMillis: 400 },
    { syncMillis: 400, turnMillis: 200 },
  ],
  ["peers of an earlier release", "ok", { syncMillis: 1e6 }, { isOlder: true }],
])("with %s, the disk's states are: %s", (_, states, own, others) => {
  const pass = trio();
  pass(1200, { ...own, syncMillis: 10, turnMillis: 10 });
  expect(pass(10_000, own, others)).toBe(states);
});

test("a pause is no stall if the other disks have just had one", () => {
  const pass = trio();
  pass(1500, {}, { syncMillis: 1500 });
  expect(pass(2000, { syncMillis: 2000 }, { syncMillis: 10 })).toBe("ok");
});

test("each relapse doubles the time until a disk is fit again", () => {
  const pass = trio();
  for (const millis of [5000, 10_000, 20_000]) {
    expect(pass(2000, { syncMillis: 1e6 })).toBe("ok,stalled");
    expect(pass(millis - 400, { syncMillis: 10 })).toBe("stalled,slow");
    expect(pass(800, {})).toBe("slow,ok");
  }
});
