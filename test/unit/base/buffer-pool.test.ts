import { expect, test } from "bun:test";
import { BufferPool } from "../../../src/base/buffer-pool.ts";

const source: Uint8Array = Uint8Array.from({ length: 60_000 }, (_, at) => at % 251);

test("a returned copy becomes empty, and its memory contains the next one of a similar length", () => {
  const pool = new BufferPool();
  const first = pool.copy(source, 0, 50_000);
  expect(first).toEqual(source.subarray(0, 50_000));
  pool.give(first);
  pool.give(first);
  expect([first.length, pool.keptBytes]).toEqual([0, 56 * 1024]);
  expect(pool.copy(source, 7, 52_000)).toEqual(source.subarray(7, 52_000));
  expect(pool.keptBytes).toBe(0);
});

test("tiny copies and arrays from elsewhere are left alone", () => {
  const pool = new BufferPool();
  const arrays = [pool.copy(source, 0, 100), source.slice(), source.subarray(0, 1024)];
  for (const bytes of arrays) {
    pool.give(bytes);
  }
  expect([...arrays.map((bytes) => bytes[7]), pool.keptBytes]).toEqual([7, 7, 7, 0]);
});

test("a returned small copy is zeroed, and its memory contains one later copy of a similar length", () => {
  const pool = new BufferPool();
  const first = pool.copy(source, 0, 1100);
  pool.give(first);
  expect(first).toEqual(new Uint8Array(1100));
  const second = pool.copy(source, 5, 1205);
  expect(second.buffer).toBe(first.buffer);
  expect(pool.copy(source, 9, 1209).buffer).not.toBe(first.buffer);
  expect([second, pool.keptBytes]).toEqual([source.subarray(5, 1205), 0]);
});

test("the pool stays within its limit, and is emptied after an interval without use", () => {
  const pool = new BufferPool();
  for (const copy of Array.from({ length: 500 }, () => pool.copy(source, 0, 60_000))) {
    pool.give(copy);
  }
  pool.releaseIdle();
  expect(pool.keptBytes).toBe(12 * 1024 * 1024);
  pool.releaseIdle();
  expect(pool.keptBytes).toBe(0);
});

test("a prefix is joined only to the beginning of a pooled array, which does not change", () => {
  const pool = new BufferPool();
  const copy = pool.copy(source, 0, 50_000);
  const prefix = Uint8Array.of(9, 8, 7);
  expect(pool.withPrefix(prefix, copy)).toEqual(
    Uint8Array.from([...prefix, ...source.subarray(0, 50_000)]),
  );
  expect(pool.withPrefix(prefix, copy.subarray(10))).toBeNull();
  expect(pool.withPrefix(prefix, source.subarray(copy.byteOffset))).toBeNull();
  expect(pool.withPrefix(new Uint8Array(1000), copy)).toBeNull();
  expect(copy).toEqual(source.subarray(0, 50_000));
});

test("a small copy that will not be given back takes no buffer of the pool", () => {
  const pool = new BufferPool();
  pool.isGivenBack = (bytes, start) => bytes[start] === 0;
  pool.give(pool.copy(source, 0, 300));
  expect(pool.copy(source, 1, 301)).toEqual(source.slice(1, 301));
  expect(pool.keptBytes).toBe(320);
});

test("the memory of an entry with a payload of 8 MiB is reused", () => {
  const pool = new BufferPool();
  const length = 8 * 1024 * 1024 + 1000;
  pool.give(pool.take(length).fill(7, 0, 1));
  expect(pool.take(length)[0]).toBe(7);
});
