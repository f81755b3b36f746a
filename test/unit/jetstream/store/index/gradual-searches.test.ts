// Counts and searches that run in steps are exact, whatever is stored or removed between the steps.

import { expect, spyOn, test } from "bun:test";
import { atOnce, type Gradual } from "../../../../../src/base/gradual.ts";
import {
  MatchPositions,
  maxCachedPositions,
} from "../../../../../src/jetstream/store/index/match-positions.ts";
import { RunningCounts } from "../../../../../src/jetstream/store/index/running-counts.ts";
import { MemoryStore } from "../../../../../src/jetstream/store/memory/memory-store.ts";
import { type MessageStore, runOfOne } from "../../../../../src/jetstream/store/message-store.ts";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { findLastMessages } from "../../../../../src/jetstream/stream/read/last-messages.ts";
import { newMessage } from "../../../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../../../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../../../simulation/host/simulated-time.ts";
import { location, openStores } from "../../../../simulation/storage/store-stage.ts";

const size = 24_000;
const patterns = [
  ["*.*.rare"],
  ["hot.>"],
  ["hot.1.x"],
  ["slow.*.x"],
  ["slow.1.x"],
  ["one.*.x"],
  ["*.*.x"],
  ["slow.0.x", "slow.*.x", "*.*.rare"],
  ["none.*"],
];

function open(storage: string, random: SimulatedRandom): MessageStore {
  if (storage === "memory") {
    return new MemoryStore({ firstSequence: 1, cost: "memory", onWritten: () => undefined });
  }
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  const config = {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  } as const;
  return openStores(disk, time, random, {}).openMessages(location, config);
}

class Stage {
  readonly random: SimulatedRandom;
  readonly store: MessageStore;
  /** By sequence. Removed messages are empty. */
  readonly #subjects: string[] = [""];

  constructor(storage: string, seed: number) {
    this.random = new SimulatedRandom(seed);
    this.store = open(storage, this.random);
    while (this.#subjects.length <= size) {
      this.append();
    }
  }

  matches(filter: SubjectFilter): number[] {
    const source = filter.patterns.join("|").replaceAll(".", "\\.");
    const wanted = new RegExp(`^(${source.replaceAll("*", "[^.]+").replaceAll(">", ".+")})$`);
    return [...this.#subjects.keys()].filter((at) => wanted.test(this.#subjects[at] ?? ""));
  }

  firstMatch(wanted: RegExp, from: number): number {
    const at = this.#subjects.findIndex((subject, index) => index >= from && wanted.test(subject));
    return at < 0 ? Infinity : at;
  }

  /** Prefers the rare subjects, whose counts follow back links. */
  change(): void {
    const { random, store } = this;
    for (let left = 4; left > 0; left--) {
      this.append(random.isOne(8) ? "slow.1.x" : undefined);
      const near = random.below(this.#subjects.length);
      const slow = random.isOne(16) ? this.#subjects.indexOf("slow.1.x", near) : -1;
      const sequence = random.isOne(4) ? store.state.firstSequence : Math.max(near, slow);
      store.remove(sequence, false);
      this.#subjects[sequence] = "";
    }
  }

  append(subject: string = this.#pick()): void {
    const sequence = this.#subjects.push(subject) - 1;
    this.store.append(runOfOne(newMessage({ sequence, subject })));
  }

  #pick(): string {
    const { random } = this;
    if (random.isOne(5000)) {
      return `one.${random.below(1e6)}.rare`;
    }
    if (random.isOne(100)) {
      return `slow.${random.below(2)}.x`;
    }
    return random.isOne(2) ? `hot.${random.below(3)}.x` : `one.${random.below(1e6)}.x`;
  }
}

interface Running {
  readonly work: Gradual<number>;
  readonly expected: () => number;
}

function begin(stage: Stage): Running {
  const { random, store } = stage;
  const filter = new SubjectFilter(patterns[random.below(patterns.length)] ?? []);
  const at = [1, 3000, size / 2, size - 3000, random.below(size)][random.below(5)] ?? 0;
  const after = (): number[] => stage.matches(filter).filter((sequence) => sequence >= at);
  switch (random.below(4)) {
    case 0:
      return { work: store.search.seekNext(filter, at), expected: () => after()[0] ?? Infinity };
    case 1:
      return {
        work: store.search.seekPrevious(filter, at),
        expected: () => stage.matches(filter).findLast((sequence) => sequence <= at) ?? 0,
      };
    default:
      return { work: store.search.count(filter, at), expected: () => after().length };
  }
}

test.each([
  ["file", 1],
  ["file", 12],
  ["memory", 1],
  ["memory", 12],
])("a %s store with %i at a time", (storage, together) => {
  const stage = new Stage(storage, together);
  const running = Array.from({ length: together }, () => begin(stage));
  let pauses = 0;
  for (let ended = 0; ended < 60;) {
    const at = stage.random.below(together);
    const { work, expected } = running[at] as Running;
    const part = work.next();
    if (part.done === true) {
      expect(part.value).toBe(expected());
      running[at] = begin(stage);
      ended++;
    } else {
      pauses++;
      stage.change();
    }
  }
  expect(pauses).toBeGreaterThan(60);
});

/** Calls `between` after each step but the last. */
function finish<Result>(work: Gradual<Result>, maxSteps: number, between: () => void): Result {
  for (let steps = 1; ; steps++) {
    const part = work.next();
    if (part.done === true) {
      return part.value;
    }
    expect(steps).toBeLessThan(maxSteps);
    between();
  }
}

test.each(["file", "memory"])(
  "two readers of a changing %s store count only the distance from their last batches",
  (storage) => {
    const stage = new Stage(storage, 1);
    const filter = new SubjectFilter(["*.*.x"]);
    for (const [batch, offset] of [0, 500, 1000, 700, 3000, 3100].entries()) {
      for (const from of [1 + offset, size / 2 + offset]) {
        const maxSteps = batch === 0 ? 100 : offset === 3000 ? 4 : 1;
        const count = finish(stage.store.search.count(filter, from), maxSteps, () =>
          stage.change(),
        );
        expect(count).toBe(stage.matches(filter).filter((sequence) => sequence >= from).length);
        stage.change();
      }
    }
    for (let left = 40_000; left > 0; left--) {
      stage.append("hot.1.x");
    }
    using changed = spyOn(RunningCounts.prototype, "changed");
    stage.change();
    expect(changed).not.toHaveBeenCalled();
  },
);

/** Stores more ascending subjects after each step than the step has visited. */
function outrun<Result>(stage: Stage, work: Gradual<Result>, atFirstPause: string): Result {
  let key = 1e6;
  return finish(work, 30, () => {
    for (let left = 2500; left > 0; left--) {
      stage.append(++key === 1e6 + 2000 ? atFirstPause : `one.z${key}.x`);
    }
  });
}

test("new subjects do not outrun a listing of the last messages", () => {
  const stage = new Stage("memory", 1);
  const expected: number[] = [];
  stage.store.eachSubject(SubjectFilter.all, (_subject, { last }) => expected.push(last) > 0);
  const lasts = new Set<number>();
  const visit = (last: number): unknown => last <= size && lasts.add(last);
  outrun(stage, stage.store.search.eachLast(SubjectFilter.all, visit), "a.a.x");
  expect(lasts).toEqual(new Set(expected));
});

test("new subjects do not outrun a multi_last get, which includes one that its walk has passed", () => {
  const stage = new Stage("memory", 1);
  const found = outrun(stage, findLastMessages(stage.store, ["*.*.rare"], null), "a.a.rare");
  expect(found?.sequences).toEqual(stage.matches(new SubjectFilter(["*.*.rare"])));
});

test.each([
  ["a.a.late", size + 2000],
  ["a.a.x", Infinity],
])("new subjects that include %s do not outrun a search", (subject, expected) => {
  const stage = new Stage("memory", 1);
  const work = stage.store.search.seekNext(new SubjectFilter(["*.*.late"]), 1);
  expect(outrun(stage, work, subject)).toBe(expected);
});

test.each(["file", "memory"])(
  "a lookup under a small prefix of a %s store reads only a few records",
  (storage) => {
    const store = open(storage, new SimulatedRandom(1));
    for (let sequence = 1; sequence <= 2000; sequence++) {
      const subject = `s.${Math.floor(sequence / 100)}.${sequence % 100}`;
      store.append(runOfOne(newMessage({ sequence, subject })));
    }
    const { search } = store;
    const filter = new SubjectFilter(["s.9.*"]);
    const firsts = [1, 950, 1000].map((from) => search.firstNearby(filter, from));
    expect(firsts).toEqual([900, 950, Infinity]);
    expect(search.seekPrevious(filter, 2000).next()).toEqual({ done: true, value: 999 });
    expect(search.cost).toBeLessThan(20);
  },
);

test.each(["file", "memory"])(
  "cached matches of a changing %s store are complete, and spare the scan",
  (storage) => {
    const stage = new Stage(storage, 3);
    const { search } = stage.store;
    const filter = new SubjectFilter(["slow.*.x"]);
    using cached = finish(search.cacheMatches(filter, size), 30, () => stage.change());
    expect(cached).not.toBeNull();
    stage.append("slow.new.x");
    const expected = stage.matches(filter);
    const { cost } = search;
    const found = [0, ...expected].map((after) => atOnce(search.seekNext(filter, after + 1)));
    expect(found).toEqual([...expected, Infinity]);
    expect(search.cost - cost).toBeLessThan(size / 10);
    expect(atOnce(search.cacheMatches(new SubjectFilter(["hot.>"]), size))).toBeNull();
  },
);

test("tens of thousands of matches with subjects of their own are cached in steps, without a scan", () => {
  const store = open("memory", new SimulatedRandom(1));
  const { search } = store;
  const expected = Array.from({ length: 20_000 }, (_, at) => 40 * (at + 1));
  for (const sequence of expected) {
    for (let other = sequence - 5; other < sequence; other++) {
      store.append(runOfOne(newMessage({ sequence: other, subject: "other" })));
    }
    store.append(runOfOne(newMessage({ sequence, subject: `one.${sequence}` })));
  }
  const filter = new SubjectFilter(["one.*"]);
  let pauses = 0;
  using _cached = finish(search.cacheMatches(filter, Infinity), 100, () => pauses++);
  expect(pauses).toBeGreaterThan(20);
  expect(expected.map((at) => search.nextNearby(filter, at - 39))).toEqual(expected);
  expect(expected.map((at) => atOnce(search.seekPrevious(filter, at + 39)))).toEqual(expected);
  expect(search.cost).toBe(2 * expected.length);
});

test.each(["file", "memory"])(
  "a reader of a sparse filter finds every match of a changing %s store without a scan",
  (storage) => {
    const stage = new Stage(storage, 5);
    const { search } = stage.store;
    const filter = new SubjectFilter(["slow.*.x"]);
    let [from, cost, reads] = [1, 0, 0];
    while (from !== Infinity) {
      const before = search.cost;
      const found = finish(search.seekNext(filter, from), 30, () => stage.change());
      cost += search.cost - before;
      expect(found).toBe(stage.firstMatch(/^slow\./, from));
      if (++reads % 8 === 0) {
        stage.change();
      }
      from = found + 1;
    }
    expect(reads).toBeGreaterThan(size / 200);
    expect(cost).toBeLessThan(size / 4);
  },
);

test.each(["file", "memory"])(
  "a reader whose matches in a %s store are all nearby stops scanning, wherever it starts",
  (storage) => {
    for (const start of [1, size / 2]) {
      const stage = new Stage(storage, 6);
      const { search } = stage.store;
      for (let at = 1; at <= size; at++) {
        stage.append(at % 100 === 0 ? `größe.${at % 300 === 0 ? "again" : at}` : "hot.0.x");
      }
      const filter = new SubjectFilter(["größe.*"]);
      let cost = 0;
      for (let [from, reads] = [size + start, 0]; from !== Infinity; reads++) {
        const before = search.cost;
        const found =
          search.nextNearby(filter, from) ||
          finish(search.seekNext(filter, from), 30, () => stage.append("größe.late"));
        cost += search.cost - before;
        expect(found).toBe(stage.firstMatch(/^größe\./, from));
        if (reads % 16 === 0) {
          stage.change();
        }
        from = found + 1;
      }
      expect(cost).toBeLessThan(size / 6);
      // The list begins at the reader's position, and must not hide the matches before it.
      const all = stage.matches(filter);
      expect(all.map((at) => atOnce(search.seekPrevious(filter, at - 1)))).toEqual([
        0,
        ...all.slice(0, -1),
      ]);
      expect(atOnce(search.seekNext(filter, 1))).toBe(all[0] ?? 0);
    }
  },
);

test("a reader near the end of a stream does not follow the links of all earlier matches", () => {
  const { store } = new Stage("memory", 5);
  const backLink = spyOn(store as MemoryStore, "backLink");
  const filter = new SubjectFilter(["slow.*.x"]);
  const { search } = store;
  for (let from = size * 0.9; from !== Infinity;) {
    from = (search.nextNearby(filter, from) || atOnce(search.seekNext(filter, from))) + 1;
  }
  expect(backLink.mock.calls.length).toBeLessThan(size / 200);
});

test("long lists of matches evict the oldest ones", () => {
  const positions = new MatchPositions();
  const list = Float64Array.from({ length: maxCachedPositions / 2 }, (_, at) => at + 1);
  for (const key of ["a", "b", "b", "c"]) {
    positions.learn(key, 1, list);
  }
  expect(["a", "b", "c"].map((key) => positions.next(key, 7))).toEqual([0, 7, 7]);
});
