// Tests small stores with each single byte changed, and truncated at each length. There must be no
// crash, no wrong payload, no unreported loss, and no loss beyond the damaged record.

import { describe, expect, test } from "bun:test";
import {
  type LostMessages,
  type MessageStore,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores, type StoreVariety } from "./store-stage.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();
const logPath: string = `${messagesDirectory}/0000000001.log`;
const indexPath: string = `${messagesDirectory}/index`;

/** The final contents of the store, by sequence. */
const stored: ReadonlyMap<number, string> = new Map([
  [1, "first"],
  [2, "second, somewhat longer than the first"],
  [4, ""],
  [6, "sixth ".repeat(30)],
  [9, "ninth, behind numbers that were left out"],
  [10, "tenth"],
  [11, "the last one"],
]);
const removed: readonly number[] = [3, 5];

interface Found {
  readonly messages: ReadonlyMap<number, string>;
  readonly lost: LostMessages | null;
  readonly hasSeenDamage: boolean;
  readonly lastSequence: number;
}

function open(disk: SimulatedDisk, time: SimulatedTime, variety: StoreVariety): MessageStore {
  const stores = openStores(disk, time, new SimulatedRandom(1), variety);
  return stores.openMessages(location, {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  });
}

function append(store: MessageStore, sequence: number, text: string): void {
  const bodyBytes = encoder.encode(text);
  store.append(
    runOfOne({
      sequence,
      timeMicros: 1_700_000_000_000_000 + sequence,
      restNanos: sequence,
      subject: `subject.${sequence % 3}`,
      headerBytes: bodyBytes,
      headerStart: 0,
      headerLength: 0,
      bodyBytes,
      bodyStart: 0,
      bodyLength: bodyBytes.length,
      expiresMicros: 0,
      tags: 0,
    }),
  );
}

/** Returns the store's files after a clean shutdown or after a process kill. */
async function filesOf(
  isClosed: boolean,
  variety: StoreVariety = {},
): Promise<Map<string, Uint8Array>> {
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random: new SimulatedRandom(1), timers: time });
  const stores = openStores(disk, time, new SimulatedRandom(1), variety);
  const store = stores.openMessages(location, {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  });
  const commit = async (): Promise<void> => {
    stores.commitTurn();
    await time.until(() => store.durable === store.written);
  };
  for (const sequence of [1, 2, 3, 4, 5, 6]) {
    append(store, sequence, stored.get(sequence) ?? `removed ${sequence}`);
    if (sequence % 2 === 0) {
      await commit();
    }
  }
  store.remove(3, false);
  await commit();
  store.remove(5, true);
  await commit();
  append(store, 9, stored.get(9) ?? "");
  append(store, 10, stored.get(10) ?? "");
  await commit();
  append(store, 11, stored.get(11) ?? "");
  await commit();
  if (isClosed) {
    let isOver = false;
    void store.close().then(() => {
      isOver = true;
    });
    await time.until(() => isOver);
  }
  return disk.files();
}

function read(files: ReadonlyMap<string, Uint8Array>, variety: StoreVariety = {}): Found {
  const time = new SimulatedTime();
  const disk = SimulatedDisk.withFiles(files, { random: new SimulatedRandom(1), timers: time });
  const store = open(disk, time, variety);
  if (store.failure !== null) {
    throw new Error(store.failure);
  }
  const view = new MessageView();
  const messages = new Map<number, string>();
  for (let at = 0; store.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
    messages.set(view.sequence, decoder.decode(view.body));
    if (view.subject !== `subject.${view.sequence % 3}` || view.restNanos !== view.sequence) {
      throw new Error(`message ${view.sequence} is not as it was stored`);
    }
  }
  for (const sequence of stored.keys()) {
    if (store.read(sequence, view) !== messages.has(sequence)) {
      throw new Error(`message ${sequence} is read and not found, or found and not read`);
    }
  }
  if (store.state.messages !== messages.size) {
    throw new Error(`${messages.size} messages are there, not ${store.state.messages}`);
  }
  const hasSeenDamage = store.integrity?.hasSeenDamage === true;
  return { messages, lost: store.lost, hasSeenDamage, lastSequence: store.state.lastSequence };
}

function missingIn(found: Found): readonly number[] {
  return [...stored.keys()].filter((sequence) => !found.messages.has(sequence));
}

/**
 * Checks that the store contains only messages that were stored. A removed one may reappear only if
 * the store has noticed damage.
 */
function checkContents(found: Found): void {
  for (const [sequence, text] of found.messages) {
    const isRisen = removed.includes(sequence) && found.hasSeenDamage;
    if (text !== stored.get(sequence) && !(isRisen && text === `removed ${sequence}`)) {
      throw new Error(`message ${sequence} came back as ${text}`);
    }
  }
}

function changed(
  files: ReadonlyMap<string, Uint8Array>,
  path: string,
  at: number,
  by: number,
): Map<string, Uint8Array> {
  const bytes = (files.get(path) ?? new Uint8Array(0)).slice();
  bytes[at] = (bytes[at] ?? 0) ^ by;
  return new Map([...files, [path, bytes]]);
}

function without(
  files: ReadonlyMap<string, Uint8Array>,
  path: string,
): ReadonlyMap<string, Uint8Array> {
  return new Map([...files].filter(([name]) => name !== path));
}

/** Corrupts each byte in turn, by flipping either all of its bits or a single one. */
function eachByte(
  path: string,
  files: ReadonlyMap<string, Uint8Array>,
  max: number,
  variety: StoreVariety = {},
): void {
  const { length } = files.get(path) ?? new Uint8Array(0);
  for (let at = 0; at < length; at++) {
    const by = at % 3 === 0 ? 0xff : 1 << (at % 8);
    try {
      const found = read(changed(files, path, at, by), variety);
      checkContents(found);
      checkLosses(found, max);
    } catch (failure) {
      throw new Error(`byte ${at} of ${path} changed by ${by}`, { cause: failure });
    }
  }
  expect(length).toBeGreaterThan(100);
}

/**
 * Checks that exactly the missing messages are reported as lost, and that no sequence is reused.
 */
function checkLosses(found: Found, max: number): void {
  const missing = missingIn(found);
  const told = [...(found.lost?.sequences ?? [])].sort((one, other) => one - other);
  if (missing.length > max || told.join() !== missing.join() || found.lastSequence !== 11) {
    throw new Error(`missing ${missing.join()}, told ${told.join()}, last ${found.lastSequence}`);
  }
  if (missing.length === 0 && found.lost !== null) {
    throw new Error(`no message is missing, but ${found.lost.bytes} bytes are reported as lost`);
  }
}

const closed = await filesOf(true);
const killed = await filesOf(false);

describe("a corrupted byte", () => {
  test("in the log of a store that was closed", () => {
    eachByte(logPath, closed, 1);
  });

  test("in the checkpoint of a store that was closed", () => {
    eachByte(indexPath, closed, 0);
  });

  test("in the log of a store without a checkpoint", () => {
    eachByte(logPath, without(closed, indexPath), 1);
  });

  test("in the log of a store whose process was killed", () => {
    eachByte(logPath, killed, 1);
  });
});

describe("a corrupted byte in encrypted frames", async () => {
  const variety = { isSealed: true };
  const files = await filesOf(true, variety);

  // The largest frame contains two messages.
  test("of a store that was closed", () => {
    eachByte(logPath, files, 2, variety);
  });

  test("of a store without a checkpoint", () => {
    eachByte(logPath, without(files, indexPath), 2, variety);
  });

  test("of the store's checkpoint", () => {
    eachByte(indexPath, files, 0, variety);
  });

  test("control: an undamaged encrypted store loses no message", () => {
    expect(read(files, variety).messages).toEqual(new Map(stored));
  });
});

describe("a truncated file", () => {
  test("log of a cleanly closed store: every lost message is reported", () => {
    const whole = closed.get(logPath) ?? new Uint8Array(0);
    for (let length = 0; length < whole.length; length++) {
      try {
        const found = read(new Map([...closed, [logPath, whole.slice(0, length)]]));
        checkContents(found);
        checkLosses(found, stored.size);
      } catch (failure) {
        throw new Error(`${logPath} cut at ${length}`, { cause: failure });
      }
    }
  });

  test("checkpoint: no message is lost", () => {
    const whole = closed.get(indexPath) ?? new Uint8Array(0);
    for (let length = 0; length < whole.length; length++) {
      const found = read(new Map([...closed, [indexPath, whole.slice(0, length)]]));
      expect(missingIn(found)).toEqual([]);
      expect(found.lost).toBeNull();
      checkContents(found);
    }
  });

  test("log of a store whose process was killed: the remaining messages are correct", () => {
    const whole = killed.get(logPath) ?? new Uint8Array(0);
    for (let length = 0; length < whole.length; length++) {
      const found = read(new Map([...killed, [logPath, whole.slice(0, length)]]));
      for (const [sequence, text] of found.messages) {
        expect(text).toBe(stored.get(sequence) ?? `removed ${sequence}`);
      }
    }
  });
});

test("an undamaged store has all its messages and reports no loss", () => {
  for (const files of [closed, killed, without(closed, indexPath)]) {
    const found = read(files);
    expect(found.messages).toEqual(new Map(stored));
    expect(found.lost).toBeNull();
  }
});
