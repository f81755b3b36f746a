// Tests a consumer's journal under power losses, with each byte changed, and truncated at each
// length. After a power loss, the recovered state must be one that it had, and no older than the
// last durable one.

import { describe, expect, test } from "bun:test";
import type { StateJournal } from "../../../src/jetstream/store/state-journal.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, openStores, type StoreVariety, storeDirectory } from "./store-stage.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();
const consumerDirectory: string = `${storeDirectory}/A/streams/S/consumers/C`;

/** The contents of the journal: the snapshot and the changes after it. */
type State = readonly string[];

function stateOf(journal: StateJournal): State {
  const recovered = journal.takeRecovered();
  return recovered === null
    ? []
    : [recovered.snapshot, ...recovered.changes].map((bytes) => decoder.decode(bytes));
}

class JournalStage {
  readonly random: SimulatedRandom;
  readonly #variety: StoreVariety;
  disk: SimulatedDisk;
  time: SimulatedTime;
  stores: Stores;
  journal: StateJournal;
  /** Every state since the journal was opened, by ticket. */
  #history: State[] = [[]];
  #count = 0;

  constructor(seed: number) {
    this.random = new SimulatedRandom(seed);
    this.time = new SimulatedTime();
    this.disk = new SimulatedDisk({ random: this.random, timers: this.time });
    this.disk.makeDirectory("/data");
    this.disk.syncDirectoryNow("/");
    this.#variety = {
      isSealed: this.random.isOne(3),
      syncIntervalMillis: this.random.isOne(4) ? 30 : 0,
    };
    this.stores = this.#open();
    this.journal = this.stores.openConsumer(location, "C");
    this.#history = [stateOf(this.journal)];
  }

  get isRelaxed(): boolean {
    return (this.#variety.syncIntervalMillis ?? 0) > 0;
  }

  append(): void {
    const text = this.#text("change");
    const before = this.#history.at(-1) ?? [];
    this.journal.append(encoder.encode(text));
    this.#note([...(before.length === 0 ? [""] : before), text]);
  }

  replace(): void {
    const text = this.#text("snapshot");
    this.journal.replace(encoder.encode(text));
    this.#note([text]);
  }

  async settle(): Promise<void> {
    const { journal } = this;
    journal.wantDurable();
    this.stores.commitTurn();
    while (journal.durable < journal.written) {
      await this.time.run(5);
      this.stores.commitTurn();
    }
  }

  /** Restarts after a power loss, or after a process kill if `isKillOnly` is set. */
  restart(isKillOnly: boolean): void {
    const { durable } = this.journal;
    const history = this.#history;
    this.time.forget();
    this.time = new SimulatedTime();
    this.disk = isKillOnly ? this.disk.killProcess(this.time) : this.disk.losePower(this.time);
    this.stores = this.#open();
    this.journal = this.stores.openConsumer(location, "C");
    const found = stateOf(this.journal);
    const min = this.isRelaxed ? 0 : durable;
    const isKnown = history.some((state, ticket) => ticket >= min && areSame(state, found));
    if (!isKnown) {
      const wanted = JSON.stringify(history.slice(min));
      throw new Error(`found ${JSON.stringify(found)}, wanted one of ${wanted}`);
    }
    this.#history = [found];
  }

  /** Syncs the recovered state, as startup does before using it. It is durable from then on. */
  async syncFound(): Promise<void> {
    let isDone = false;
    this.stores.syncFound(() => {
      isDone = true;
    });
    await this.time.until(() => isDone);
  }

  #note(state: State): void {
    expect(this.journal.written).toBe(this.#history.push(state) - 1);
  }

  #text(kind: string): string {
    this.#count++;
    const length = this.random.isOne(6) ? this.random.below(2000) : this.random.below(30);
    return `${kind} ${this.#count} ${"x".repeat(length)}`;
  }

  #open(): Stores {
    return openStores(this.disk, this.time, this.random, this.#variety);
  }
}

function areSame(one: State, other: State): boolean {
  return one.length === other.length && one.every((text, at) => text === other[at]);
}

async function live(stage: JournalStage): Promise<void> {
  const kind = stage.random.below(20);
  if (kind < 10) {
    stage.append();
  } else if (kind < 12) {
    stage.replace();
  } else if (kind < 15) {
    stage.journal.wantDurable();
  } else if (kind < 18) {
    stage.stores.commitTurn();
  } else if (kind < 19) {
    await stage.time.run(stage.random.below(30));
  } else {
    await stage.settle();
  }
}

test("a journal recovers to its last durable state or a later one", async () => {
  for (const seed of seeds(400)) {
    try {
      const stage = new JournalStage(seed);
      for (let life = 0; life < 5; life++) {
        for (let steps = stage.random.below(40); steps >= 0; steps--) {
          await live(stage);
        }
        stage.restart(stage.random.isOne(4));
      }
    } catch (failure) {
      throw new Error(`seed ${seed}`, { cause: failure });
    }
  }
}, 600_000);

test("a journal whose sync failed is written again at the next start", async () => {
  for (const seed of seeds(400)) {
    const stage = new JournalStage(seed);
    for (let steps = stage.random.below(40); steps >= 0; steps--) {
      await live(stage);
    }
    stage.disk.fault = (action) => (action === "sync" ? "EIO" : null);
    stage.append();
    stage.journal.wantDurable();
    stage.stores.commitTurn();
    await stage.time.run(100);
    stage.disk.fault = () => null;
    stage.restart(true);
    await stage.syncFound();
    try {
      stage.restart(false);
    } catch (failure) {
      throw new Error(`seed ${seed}`, { cause: failure });
    }
  }
}, 600_000);

const wanted: State = ["the snapshot", "first change", "second change", "", "the last one"];

async function journalFiles(): Promise<Map<string, Uint8Array>> {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  const stores = openStores(disk, time, random, {});
  const journal = stores.openConsumer(location, "C");
  const [snapshot = "", ...changes] = wanted;
  journal.replace(encoder.encode(snapshot));
  stores.commitTurn();
  for (const change of changes) {
    journal.append(encoder.encode(change));
    stores.commitTurn();
  }
  let isOver = false;
  void journal.close().then(() => {
    isOver = true;
  });
  await time.until(() => isOver);
  return disk.files();
}

function read(files: ReadonlyMap<string, Uint8Array>): { state: State; isDamaged: boolean } {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  const disk = SimulatedDisk.withFiles(files, { random, timers: time });
  const journal = openStores(disk, time, random, {}).openConsumer(location, "C");
  return { state: stateOf(journal), isDamaged: journal.isDamaged };
}

/** Whether the state equals the expected one, with at most `max` items missing. */
function isWithout(state: State, max: number): boolean {
  let at = 0;
  for (const text of wanted) {
    at += state[at] === text ? 1 : 0;
  }
  return at === state.length && state.length >= wanted.length - max;
}

describe("a journal's file", async () => {
  const files = await journalFiles();
  const [path = ""] = [...files.keys()].filter((name) =>
    name.startsWith(`${consumerDirectory}/state.`),
  );
  const bytes = files.get(path) ?? new Uint8Array(0);

  test("that is undamaged contains every change", () => {
    expect(read(files)).toEqual({ state: wanted, isDamaged: false });
  });

  test("with any one byte corrupted loses at most the affected change, and reports it", () => {
    for (let at = 0; at < bytes.length; at++) {
      for (const by of [0xff, 1 << (at % 8)]) {
        const changed = bytes.slice();
        changed[at] = (changed[at] ?? 0) ^ by;
        const { state, isDamaged } = read(new Map([...files, [path, changed]]));
        const isWhole = areSame(state, wanted);
        if (!(isWithout(state, 1) && (isWhole || isDamaged))) {
          throw new Error(`byte ${at} changed by ${by}: ${JSON.stringify({ state, isDamaged })}`);
        }
      }
    }
    expect(bytes.length).toBeGreaterThan(100);
  });

  test("that is truncated contains a prefix of its changes", () => {
    for (let length = 0; length < bytes.length; length++) {
      const { state } = read(new Map([...files, [path, bytes.slice(0, length)]]));
      expect(wanted.slice(0, state.length)).toEqual([...state]);
    }
  });
});
