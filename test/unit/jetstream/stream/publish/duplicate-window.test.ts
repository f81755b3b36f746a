import { expect, test } from "bun:test";
import { DuplicateWindow } from "../../../../../src/jetstream/stream/publish/duplicate-window.ts";
import { IdHash } from "../../../../../src/jetstream/stream/publish/id-hash.ts";
import { IdList } from "../../../../../src/jetstream/stream/publish/id-list.ts";
import { bytesOf } from "../../../../support/byte-snapshots.ts";

function knownSince(window: DuplicateWindow, id: string, since: number): number {
  const found = window.find(id);
  return found > 0 && window.foundMicros >= since ? found : 0;
}

test("an id's sequence is returned only if it was added at or after the given time", () => {
  const window = new DuplicateWindow();
  window.add("a", 7, 1000);
  expect(knownSince(window, "a", 1000)).toBe(7);
  expect(knownSince(window, "a", 1001)).toBe(0);
  expect(knownSince(window, "b", 0)).toBe(0);
});

test("the latest of several entries for an id wins", () => {
  const window = new DuplicateWindow();
  window.add("a", 1, 10);
  window.add("a", 2, 20);
  expect(knownSince(window, "a", 0)).toBe(2);
});

test("memory is released once all ids have expired", () => {
  const window = new DuplicateWindow();
  for (let at = 0; at < 100; at++) {
    window.add(`id-${at}`, at + 1, at);
  }
  window.forgetBefore(60);
  expect([window.size, window.oldestMicros]).toEqual([40, 60]);
  expect([knownSince(window, "id-59", 0), knownSince(window, "id-60", 0)]).toEqual([0, 61]);
  window.forgetBefore(1000);
  expect([window.size, window.memoryBytes, window.oldestMicros]).toEqual([0, 0, 0]);
  window.add("again", 1, 2000);
  expect(knownSince(window, "again", 0)).toBe(1);
});

test("the window behaves like a plain map while entries are added and expire", () => {
  const window = new DuplicateWindow();
  const plain = new Map<string, { readonly sequence: number; readonly time: number }>();
  let seed = 12_345;
  const below = (bound: number): number => {
    seed = (Math.imul(seed, 1_103_515_245) + 12_345) & 0x7fffffff;
    return seed % bound;
  };
  for (let time = 1; time <= 20_000; time++) {
    const id = `m${below(3000)}`;
    const since = time - 1500;
    const known = plain.get(id);
    const expected = known !== undefined && known.time >= since ? known.sequence : 0;
    expect(knownSince(window, id, since)).toBe(expected);
    if (expected === 0) {
      window.add(id, time, time);
      plain.set(id, { sequence: time, time });
    }
    if (time % 700 === 0) {
      window.forgetBefore(since);
    }
  }
  expect(window.size).toBeLessThan(3001);
});

test("no id is forgotten early, however many there are", () => {
  const [window, hash] = [new DuplicateWindow(), new IdHash()];
  const count = 2 ** 23 + 10;
  for (let sequence = 1; sequence <= count; sequence++) {
    hash.set(sequence, 0, 0);
    window.addHashed(hash, sequence, sequence);
  }
  hash.set(1, 0, 0);
  expect([window.size, window.findHashed(hash)]).toEqual([count, 1]);
  expect(window.memoryBytes / count).toBeLessThan(64);
});

test("a snapshot has the ids of its moment, while the window slides over several pages", () => {
  const window = new DuplicateWindow();
  let last = 0;
  const slide = (count: number): void => {
    for (const end = last + count; last < end;) {
      window.add(`m${++last}`, last, last);
      window.forgetBefore(last - 9999);
    }
  };
  slide(25_000);
  const loaded = new DuplicateWindow();
  for (const ids = new IdList([bytesOf(window.snapshot(), () => slide(9000))]); !ids.isAtEnd;) {
    ids.moveTo(loaded);
  }
  const sequences = Array.from({ length: 10_000 }, (_, at) => 15_001 + at);
  expect(loaded.size).toBe(10_000);
  expect(sequences.map((sequence) => loaded.find(`m${sequence}`))).toEqual(sequences);
  expect([window.find(`m${last - 10_000}`), window.find(`m${last - 9999}`)]).toEqual([
    0,
    last - 9999,
  ]);
});

test("ids that a replica learns late or twice are found by their sequence, once each", () => {
  const window = new DuplicateWindow();
  const sequences = [5, 6, 2, 5, 1, 9, 3, 2];
  for (const sequence of sequences) {
    window.add(`m${sequence}`, sequence, 1000 + sequence);
  }
  expect(window.size).toBe(6);
  const entries = [1, 2, 3, 4, 5, 6, 9].map((sequence) => window.entryOf(sequence));
  expect(entries).toEqual([1, 2, 3, 0, 4, 5, 6]);
  expect(sequences.map((sequence) => window.find(`m${sequence}`))).toEqual(sequences);
});

test("memory is freed when a burst of ids expires, although the window never empties", () => {
  const window = new DuplicateWindow();
  for (let time = 1; time <= 100_000; time++) {
    window.add(`m${time}`, time, time);
  }
  window.forgetBefore(99_901);
  expect(window.memoryBytes).toBeLessThan(10_000);
  expect(["m99900", "m99901", "m100000"].map((id) => window.find(id))).toEqual([
    0, 99_901, 100_000,
  ]);
});
