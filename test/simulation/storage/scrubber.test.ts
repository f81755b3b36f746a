// Checks the scrubber on a single store: what it finds and repairs, how fast it reads, and that it
// resumes after a restart.

import { expect, spyOn, test } from "bun:test";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import type { DiskFile } from "../../../src/ports/disk.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores, type StoreVariety } from "./store-stage.ts";

const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;
const count = 40;
const segmentLimits = { minBytes: 1500, maxBytes: 1500, minMillis: 0 };

const messageOf = (sequence: number, bodyLength = 100): ReturnType<typeof newMessage> => {
  const bodyBytes = new Uint8Array(bodyLength).fill(sequence);
  return newMessage({ sequence, subject: `s.${sequence % 4}`, bodyBytes, bodyLength });
};

class Stage {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly disk: SimulatedDisk;
  readonly #variety: StoreVariety;
  readonly #isReplicated: boolean;
  stores: Stores;
  store: MessageStore;

  constructor(variety: StoreVariety = {}, isReplicated = false) {
    this.disk = new SimulatedDisk({ random: new SimulatedRandom(1), timers: this.time });
    this.#isReplicated = isReplicated;
    const wake = (): void => void this.time.after(0, () => this.stores.commitTurn());
    this.#variety = { segmentLimits, scrubRate: 8 << 20, wake, ...variety };
    [this.stores, this.store] = this.#open();
  }

  async fill(bodyLength = 100): Promise<void> {
    for (let sequence = 1; sequence <= count; sequence++) {
      this.store.append(runOfOne(messageOf(sequence, bodyLength)));
      await this.time.until(() => this.store.durable === this.store.written);
    }
  }

  async restart(meanwhile: () => void = (): void => undefined): Promise<void> {
    let isClosed = false;
    void this.store.close().then(async () => {
      await this.stores.close();
      isClosed = true;
    });
    await this.time.until(() => isClosed);
    meanwhile();
    [this.stores, this.store] = this.#open();
  }

  get segments(): readonly string[] {
    return [...this.disk.files().keys()].filter((path) => path.endsWith(".log")).sort();
  }

  flip(path: string, at: number): void {
    const byte = (this.disk.readBytes(path)[at] ?? 0) ^ 4;
    this.disk.openFile(path, "update").write(Uint8Array.of(byte), 0, 1, at);
  }

  damageMessage(sequence: number): void {
    for (const path of this.segments) {
      const at = Buffer.from(this.disk.readBytes(path)).indexOf(messageOf(sequence).bodyBytes);
      if (at >= 0) {
        this.flip(path, at + 1);
      }
    }
  }

  get readable(): number {
    const view = new MessageView();
    return Array.from({ length: count }, (_, at) => this.store.read(at + 1, view)).filter(Boolean)
      .length;
  }

  #open(): [Stores, MessageStore] {
    const stores = openStores(this.disk, this.time, new SimulatedRandom(1), this.#variety);
    return [
      stores,
      stores.openMessages(location, { ...options, isReplayable: this.#isReplicated }),
    ];
  }
}

test.each([false, true])(
  "every damaged byte of a segment is found (encrypted: %p)",
  async (isSealed) => {
    for (let at = 0, size = 1; at < size; at += 61) {
      const stage = new Stage({ isSealed });
      await stage.fill();
      await stage.restart();
      const path = stage.segments[1] ?? "";
      size = stage.disk.size(path) - 61;
      await stage.time.run(5000);
      expect(stage.stores.status.scrub).toMatchObject({ passes: 1, damagedSegments: 0 });
      stage.flip(path, at);
      await stage.time.run(25_000);
      expect([at, stage.stores.status.scrub?.damagedSegments]).toEqual([at, 1]);
      const lost = stage.store.lost?.sequences.length ?? 0;
      expect([at, stage.readable + lost, lost <= 1]).toEqual([at, count, true]);
    }
  },
);

test("an unreplicated store repairs its files from the cache", async () => {
  const stage = new Stage();
  await stage.fill();
  stage.damageMessage(15);
  stage.disk.remove(stage.segments.at(-1) ?? "");
  await stage.time.run(15_000);
  await stage.restart(() => stage.disk.remove(`${messagesDirectory}/index`));
  await stage.time.run(15_000);
  expect([stage.readable, stage.store.lost]).toEqual([count, null]);
  expect(stage.stores.status.scrub?.damagedSegments).toBe(0);
});

test("a lost message stays listed after a restart, and is no longer counted", async () => {
  const stage = new Stage();
  await stage.fill();
  const { bytes } = stage.store.state;
  await stage.restart(() => stage.damageMessage(15));
  await stage.time.run(15_000);
  for (let restarts = 0; restarts < 2; restarts++) {
    expect(stage.store.lost?.sequences).toEqual([15]);
    expect(stage.store.subjectTotals("s.3")?.messages).toBe(count / 4 - 1);
    expect(stage.store.state.bytes).toBeLessThan(bytes);
    await stage.restart();
  }
});

test("a lost message outlasts the removal of its neighbours, and can be restored", async () => {
  const stage = new Stage({}, true);
  await stage.fill();
  await stage.restart(() => stage.damageMessage(2));
  await stage.time.run(5000);
  for (let sequence = 1; sequence <= 30; sequence += sequence === 1 ? 2 : 1) {
    stage.store.remove(sequence, false);
  }
  await stage.restart(() => stage.disk.remove(`${messagesDirectory}/index`));
  expect(stage.store.lost?.sequences).toEqual([2]);
  expect(stage.store.restore?.(messageOf(2))).toBeTrue();
  await stage.time.run(5000);
  for (const hasIndex of [true, false]) {
    await stage.restart(() => hasIndex || stage.disk.remove(`${messagesDirectory}/index`));
    expect([stage.readable, stage.store.state.firstSequence, stage.store.lost]).toEqual([
      11,
      2,
      null,
    ]);
  }
});

test("a pass keeps to its rate and resumes after a restart", async () => {
  const [rate, bodyLength] = [256 * 1024, 300_000];
  const stage = new Stage({ scrubRate: rate });
  await stage.fill(bodyLength);
  await stage.restart();
  await stage.time.run(33_000);
  const { checkedBytes = 0, passes } = stage.stores.status.scrub ?? {};
  expect(passes).toBe(0);
  expect(checkedBytes).toBeWithin(rate * 20, rate * 32);
  await stage.restart();
  await stage.time.until(() => stage.stores.status.scrub?.passes === 1);
  const total = checkedBytes + (stage.stores.status.scrub?.checkedBytes ?? 0);
  expect(total).toBeWithin(count * bodyLength, (count + 2) * bodyLength);
});

test("the pause after a pass grows with the number of files", async () => {
  const stage = new Stage();
  await stage.fill(2000);
  await stage.restart();
  const passes = (): number => stage.stores.status.scrub?.passes ?? 0;
  await stage.time.until(() => passes() === 1);
  const endedMillis = stage.time.monotonicMillis();
  await stage.time.until(() => passes() === 2);
  const files = stage.segments.length;
  expect(files).toBeGreaterThan(30);
  expect(stage.time.monotonicMillis() - endedMillis).toBeWithin(files * 1000, files * 1100);
});

test("the scrubber reads nothing until its prefetch has ended", async () => {
  const stage = new Stage();
  await stage.fill();
  const waiting: (() => void)[] = [];
  stage.disk.prefetch = (_path, _position, _length, onDone): void => void waiting.push(onDone);
  using opens = spyOn(stage.disk, "openFile");
  const checked = (): string[] =>
    opens.mock.calls.filter(([, access]) => access === "read").map(([path]) => path);
  await stage.time.run(20_000);
  expect([waiting.length, checked()]).toEqual([1, []]);
  waiting.pop()?.();
  await stage.time.run(20_000);
  expect([waiting.length, [...new Set(checked())]]).toEqual([1, stage.segments.slice(0, 1)]);
});

test("a batch that a replica has closed but not written during a pass is no damage", async () => {
  const oneSegment = { ...segmentLimits, minBytes: 1e6, maxBytes: 1e6 };
  const stage = new Stage({ segmentLimits: oneSegment, syncIntervalMillis: 1000 }, true);
  const { store } = stage;
  await stage.fill();
  const waiting: (() => void)[] = [];
  stage.disk.prefetch = (_path, _position, _length, onDone): void => void waiting.push(onDone);
  await stage.time.run(20_000);
  expect(waiting).toHaveLength(1);
  store.suspendWrites?.();
  store.append(runOfOne(messageOf(count + 1)));
  store.closeBatch?.();
  waiting.pop()?.();
  await stage.time.run(1000);
  expect(store.integrity?.counts.damagedSegments).toBe(0);
});

test.each([false, true])(
  "heads and footers that a power failure has torn are no damage (encrypted: %p)",
  async (isSealed) => {
    const sector = 512;
    const large = { minBytes: 400_000, maxBytes: 400_000, minMillis: 0 };
    const tears: readonly ((file: DiskFile, boundary: number) => void)[] = [
      (file, boundary) => file.truncate(boundary),
      (file, boundary) => file.write(new Uint8Array(sector), 0, sector, boundary - sector),
    ];
    for (const tear of tears) {
      for (const sectorsBack of [0, 1, 4]) {
        const stage = new Stage({ isSealed, segmentLimits: large });
        for (let sequence = 1; sequence <= 1500; sequence++) {
          stage.store.append(runOfOne(messageOf(sequence, 600)));
          await stage.time.until(() => stage.store.durable === stage.store.written);
        }
        await stage.restart(() => {
          const path = stage.segments[1] ?? "";
          using file = stage.disk.openFile(path, "update");
          tear(file, (Math.floor((file.size() - 1) / sector) - sectorsBack) * sector);
        });
        await stage.time.run(5000);
        expect(stage.stores.status.scrub).toMatchObject({ passes: 1, damagedSegments: 0 });
        const view = new MessageView();
        const sequences = Array.from({ length: 1500 }, (_, at) => at + 1);
        expect(sequences.filter((sequence) => !stage.store.read(sequence, view))).toEqual([]);
      }
    }
  },
);
