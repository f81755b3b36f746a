// Tests the compact storage of a rollback's keys.

import { expect, test } from "bun:test";
import { KeyQueue, KeyTable } from "../../../src/backup/key-table.ts";

test("a key keeps its row while the table grows, also if its slot is taken", () => {
  const table = new KeyTable();
  // Eight keys share the low half of each hash.
  const hashes = Array.from(
    { length: 40_000 },
    (_, at) => (BigInt(at % 8) << 61n) | BigInt.asUintN(32, Bun.hash.xxHash64(`${at >> 3}`)),
  );
  for (const [at, hash] of hashes.entries()) {
    const row = table.rowOf(hash);
    table.set(row, "current", 2 ** 52 + at);
    table.setEarlierHash(row, hash);
  }
  const rows = hashes.map((hash) => table.rowOf(hash));
  expect(rows).toEqual([...hashes.keys()]);
  expect(rows.map((row) => table.get(row, "current") - 2 ** 52)).toEqual(rows);
  expect(rows.map((row) => table.earlierHash(row))).toEqual(hashes);
});

test("a queue returns its keys in order, also those that are added later", () => {
  const queue = new KeyQueue();
  const keys = ["a", "名前"].map((subject, at) => ({ subject, number: 2 ** 52 + at }));
  for (const key of keys) {
    queue.add(key);
    expect([queue.take(), queue.take()]).toEqual([key, null]);
  }
});
