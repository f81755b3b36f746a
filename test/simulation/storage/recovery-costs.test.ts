// Counts what a store reads and writes for its checkpoints and its recovery, in total and in one
// step, with an index of several pages.

import { expect, spyOn, test } from "bun:test";
import { atOnce, type Gradual } from "../../../src/base/gradual.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { FileStore } from "../../../src/jetstream/store/file/file-store.ts";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import type { Log } from "../../../src/ports/log.ts";
import { CheckpointWriter } from "../../../src/storage/log/checkpoint-file.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores } from "./store-stage.ts";

const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;
const mebibyte = 1 << 20;
const batchSize = 250;

function subjectOf(sequence: number): string {
  return `orders.${Math.imul(sequence, 0x9e3779b1) >>> 0}.${"x".repeat(200)}`;
}

class Rig {
  readonly notices: string[] = [];
  readonly random: SimulatedRandom = new SimulatedRandom(1);
  time: SimulatedTime = new SimulatedTime();
  disk: SimulatedDisk = new SimulatedDisk({ random: this.random, timers: this.time });
  store: MessageStore;
  readonly #checkpointBytes: number;
  /** The bytes that were read from segments, and the most that one step read from all files. */
  logBytes = 0;
  maxStepBytes = 0;

  constructor(checkpointBytes = mebibyte) {
    this.#checkpointBytes = checkpointBytes;
    this.store = atOnce(this.#open());
  }

  /** Keeps at most `limit` messages. */
  async append(count: number, limit = Number.POSITIVE_INFINITY): Promise<void> {
    const { store } = this;
    for (let left = count; left > 0; left--) {
      const sequence = store.state.lastSequence + 1;
      store.append(runOfOne(newMessage({ sequence, subject: subjectOf(sequence) })));
      if (sequence > limit) {
        store.removeBelow(sequence - limit + 1);
      }
      if (left % batchSize === 1) {
        await this.time.until(() => store.durable === store.written);
      }
    }
  }

  /** Each step of the recovery takes `stepMillis`. */
  killAndRecover(stepMillis = 0, change: () => void = () => {}): void {
    this.time.forget();
    this.time = new SimulatedTime();
    this.disk = this.disk.killProcess(this.time);
    change();
    let stepBytes = 0;
    this.logBytes = 0;
    const openFile = this.disk.openFile.bind(this.disk);
    this.disk.openFile = (path, access) => {
      const file = openFile(path, access);
      const read = file.read.bind(file);
      file.read = (into, start, length, position) => {
        stepBytes += length;
        this.logBytes += path.endsWith(".log") ? length : 0;
        return read(into, start, length, position);
      };
      return file;
    };
    const opening = this.#open();
    for (let step = opening.next(); ; step = opening.next()) {
      this.maxStepBytes = Math.max(this.maxStepBytes, stepBytes);
      stepBytes = 0;
      if (step.done === true) {
        this.store = step.value;
        return;
      }
      this.time.advance(stepMillis);
    }
  }

  get segmentBytes(): number {
    const segments = [...this.disk.files()].filter(([path]) => path.endsWith(".log"));
    return segments.reduce((sum, [, bytes]) => sum + bytes.length, 0);
  }

  expectMessages(first: number, last: number): void {
    const { state, lost } = this.store;
    const count = last - first + 1;
    expect([state.firstSequence, state.messages, state.subjects, lost]).toEqual([
      first,
      count,
      count,
      null,
    ]);
    let wrong = 0;
    for (let sequence = first; sequence <= last; sequence++) {
      const totals = this.store.subjectTotals(subjectOf(sequence));
      wrong += totals?.messages === 1 && totals.first === sequence ? 0 : 1;
    }
    expect(wrong).toBe(0);
  }

  *#open(): Gradual<MessageStore> {
    const { time, disk, random } = this;
    const log: Log = new SilentLog();
    log.notice = (text: string): void => void this.notices.push(text);
    const stores: Stores = openStores(disk, time, random, {
      segmentLimits: { minBytes: mebibyte / 2, maxBytes: mebibyte / 2, minMillis: 0 },
      checkpointBytes: this.#checkpointBytes,
      wake: () => time.endOfTurn(() => stores.commitTurn()),
      log,
    });
    return yield* stores.openMessagesGradually?.(location, options) as Gradual<MessageStore>;
  }
}

test("a large index is saved while it changes, and a crash is recovered from it in short steps", async () => {
  const rig = new Rig();
  await rig.append(30_000);
  rig.killAndRecover();
  rig.expectMessages(1, 30_000);
  expect(rig.disk.size(`${messagesDirectory}/index`)).toBeGreaterThan(3 * mebibyte);
  const { logBytes } = rig;
  rig.killAndRecover(100, () => rig.disk.remove(`${messagesDirectory}/index`));
  rig.expectMessages(1, 30_000);
  expect(logBytes).toBeLessThan(rig.logBytes * 0.6);
  expect(rig.maxStepBytes).toBeLessThan(2.5 * mebibyte);
  expect(rig.notices).toContainEqual(
    expect.stringMatching(/^ {2}Restoring stream 'A > S': scanning its messages, \d+% done$/),
  );
});

test("a checkpoint is written in short steps, however many messages arrive between them", () => {
  using write = spyOn(CheckpointWriter.prototype, "write");
  const { store, time } = new Rig();
  const append = (count: number): void => {
    for (let left = count; left > 0; left--) {
      const sequence = store.state.lastSequence + 1;
      store.append(runOfOne(newMessage({ sequence, subject: subjectOf(sequence) })));
    }
  };
  append(10_000);
  time.endOfTurn(() => append(2000));
  time.advance(100);
  expect(Math.max(...write.mock.calls.map(([bytes]) => bytes))).toBe(2 * mebibyte);
});

test("a stream at its limit is recovered from its checkpoint, although it drops segments", async () => {
  const rig = new Rig();
  await rig.append(20_000);
  const fullBytes = rig.segmentBytes;
  for (let last = 23_000; last <= 32_000; last += 3000) {
    await rig.append(3000, 20_000);
    expect(rig.segmentBytes).toBeLessThan(fullBytes * 1.8);
    rig.killAndRecover(2000);
    rig.expectMessages(last - 19_999, last);
    // With steps this long, each scanned segment is logged.
    const scanned = rig.notices.splice(0).filter((text) => text.includes("scanning"));
    expect(scanned.length).toBeLessThan(fullBytes / (mebibyte / 2) - 2);
  }
});

test("a stream that falls idle after many messages writes its checkpoint early", async () => {
  const rig = new Rig(64 * mebibyte);
  const { store, time } = rig;
  for (let sequence = 1; sequence <= 40_000; sequence++) {
    store.append(runOfOne(newMessage({ sequence, subject: subjectOf(sequence % 2) })));
    if (sequence % 1000 === 0) {
      await time.until(() => store.durable === store.written);
    }
  }
  await time.until(() => rig.disk.exists(`${messagesDirectory}/index`));
  rig.killAndRecover();
  expect(rig.store.state.messages).toBe(40_000);
  expect(rig.logBytes).toBeLessThan(rig.segmentBytes / 4);
});

test("an erasure deletes the segments that were kept for the checkpoint", async () => {
  const rig = new Rig();
  await rig.append(20_000);
  const first = `${messagesDirectory}/0000000001.log`;
  rig.store.removeBelow(2500);
  await rig.time.run(100);
  expect(rig.disk.exists(first)).toBe(true);
  rig.store.remove(2500, true);
  await rig.time.run(100);
  expect(rig.disk.exists(first)).toBe(false);
});

test.each([0, 300, 2000, 20_000])(
  "a crash %d ms after segments became sparse is recovered from the checkpoint, and the space is freed",
  async (millis) => {
    const rig = new Rig();
    const remove = async (remainders: readonly number[], pauseMillis: number): Promise<void> => {
      for (let sequence = 2; sequence < 8000; sequence++) {
        if (remainders.includes(sequence % 8)) {
          rig.store.remove(sequence, false);
        }
      }
      await rig.time.until(() => rig.store.durable === rig.store.written);
      await rig.time.run(pauseMillis);
    };
    await rig.append(30_000);
    await rig.time.run(2000);
    const fullBytes = rig.segmentBytes;
    await remove([0, 1, 2, 3, 4], 0);
    (rig.store as FileStore).checkpoints.request();
    await rig.time.run(0);
    // The checkpoint counts these, and the compaction follows their removal.
    await remove([5], millis);
    const { messages, subjects, bytes } = rig.store.state;
    rig.killAndRecover(2000);
    expect(rig.store.state).toMatchObject({ messages, subjects, bytes });
    const takeScanSteps = (): number =>
      rig.notices.splice(0).filter((text) => text.includes("scanning")).length;
    const stepsWithCheckpoint = takeScanSteps();
    await rig.time.run(20_000);
    expect(rig.segmentBytes).toBeLessThan(fullBytes - mebibyte / 2);
    rig.killAndRecover(2000, () => rig.disk.remove(`${messagesDirectory}/index`));
    expect([rig.store.state, rig.store.lost]).toMatchObject([{ messages, subjects, bytes }, null]);
    expect(stepsWithCheckpoint).toBeLessThan(takeScanSteps() * 0.6);
  },
  60_000,
);
