// Tests restoring damaged messages from another copy. They must be readable immediately and after
// the next restart.

import { expect, test } from "bun:test";
import {
  type MessageStore,
  type NewMessage,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores, type StoreVariety } from "./store-stage.ts";

const count = 60;
const damages = 60;
const segmentLimits = { minBytes: 1500, maxBytes: 1500, minMillis: 0 };
const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;
const decoder = new TextDecoder();

function messageOf(sequence: number): NewMessage {
  const bodyBytes = new TextEncoder().encode(`${sequence} `.repeat(sequence % 9));
  return {
    sequence,
    timeMicros: 1_700_000_000_000_000 + sequence,
    restNanos: 0,
    subject: `subject.${sequence % 3}`,
    headerBytes: bodyBytes,
    headerStart: 0,
    headerLength: 0,
    bodyBytes,
    bodyStart: 0,
    bodyLength: bodyBytes.length,
    expiresMicros: 0,
    tags: 0,
  };
}

/** Returns everything that a reader can observe. */
function seen(store: MessageStore): unknown {
  const view = new MessageView();
  const messages: string[] = [];
  for (let at = 0; store.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
    messages.push(`${view.sequence} ${view.subject} ${decoder.decode(view.body)}`);
  }
  const totals = [0, 1, 2].map((at) => store.subjectTotals(`subject.${at}`));
  return { messages, totals, state: { ...store.state }, lost: store.lost?.sequences ?? [] };
}

async function storedFiles(variety: StoreVariety): Promise<ReadonlyMap<string, Uint8Array>> {
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random: new SimulatedRandom(1), timers: time });
  const stores = openStores(disk, time, new SimulatedRandom(1), variety);
  const store = stores.openMessages(location, options);
  for (let sequence = 1; sequence <= count; sequence++) {
    store.append(runOfOne(messageOf(sequence)));
    stores.commitTurn();
    await time.until(() => store.durable === store.written);
  }
  return disk.files();
}

test.each([false, true])("lost messages can be restored (encrypted: %p)", async (isSealed) => {
  const variety = { segmentLimits, isSealed, blockCacheBytes: 1000 };
  const files = await storedFiles(variety);
  const logs = [...files.keys()]
    .filter((path) => path.startsWith(`${messagesDirectory}/00`))
    .sort();
  expect(logs.length).toBeGreaterThan(3);
  const random = new SimulatedRandom(7);
  let restored = 0;
  let expected: unknown = null;
  for (let left = damages; left >= 0; left--) {
    const path = random.pick(logs.slice(0, -1));
    const bytes = (files.get(path) ?? new Uint8Array(0)).slice();
    const at = random.below(bytes.length);
    // The first time nothing is damaged.
    bytes[at] = (bytes[at] ?? 0) ^ (left === damages ? 0 : 1 << random.below(8));
    const time = new SimulatedTime();
    let disk = SimulatedDisk.withFiles(new Map([...files, [path, bytes]]), {
      random,
      timers: time,
    });
    const stores = openStores(disk, time, random, variety);
    const store = stores.openMessages(location, options);
    for (const sequence of [...(store.lost?.sequences ?? [])]) {
      expect(store.restore?.(messageOf(sequence))).toBeTrue();
      restored++;
    }
    expected ??= seen(store);
    expect([path, at, seen(store)]).toEqual([path, at, expected]);
    // The damaged data is then rewritten.
    await time.run(200);
    stores.commitTurn();
    await time.run(3000);
    disk = disk.killProcess(time);
    const again = openStores(disk, time, random, variety).openMessages(location, options);
    expect([path, at, seen(again)]).toEqual([path, at, expected]);
  }
  expect(restored).toBeGreaterThan(damages / 4);
});

test("a message that was removed in the meantime is not restored", async () => {
  const files = await storedFiles({});
  const path = `${messagesDirectory}/0000000001.log`;
  const bytes = (files.get(path) ?? new Uint8Array(0)).slice();
  bytes.fill(0xff, 1000, 1010);
  const time = new SimulatedTime();
  const random = new SimulatedRandom(1);
  const disk = SimulatedDisk.withFiles(new Map([...files, [path, bytes]]), {
    random,
    timers: time,
  });
  const store = openStores(disk, time, random, {}).openMessages(location, options);
  const [lost = 0] = store.lost?.sequences ?? [];
  expect(lost).toBeGreaterThan(1);
  expect(store.remove(lost, false)).toBeFalse();
  expect(store.restore?.(messageOf(lost))).toBeFalse();
  expect(store.lost).toBeNull();
});
