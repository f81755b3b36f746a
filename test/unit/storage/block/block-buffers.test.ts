import { expect, test } from "bun:test";
import { BlockBuffers } from "../../../../src/storage/block/block-buffers.ts";
import { BlockMemory } from "../../../../src/storage/block/block-memory.ts";

test("a returned buffer is reused, but not before the turn ends", () => {
  const buffers = new BlockBuffers();
  const first = buffers.take(20_000);
  expect(first.length).toBe(24_576);
  buffers.give(first);
  expect(buffers.take(20_000)).not.toBe(first);
  buffers.settle();
  expect(buffers.take(22_000)).toBe(first);
  expect(buffers.take(22_000)).not.toBe(first);
});

test("buffers of different lengths are pooled separately", () => {
  const buffers = new BlockBuffers();
  const large = buffers.take(100_000);
  expect(large.length).toBe(114_688);
  buffers.give(large);
  buffers.settle();
  expect(buffers.take(1).length).toBe(8192);
  expect(buffers.take(114_688)).toBe(large);
});

test("the pool is limited, and foreign buffers are not kept", () => {
  const buffers = new BlockBuffers();
  for (let count = 0; count < 1000; count++) {
    buffers.give(new Uint8Array(1 << 20));
  }
  expect(buffers.keptBytes).toBe(16 << 20);
  const others = new BlockBuffers();
  others.give(new Uint8Array(1024));
  others.give(new Uint8Array(new ArrayBuffer(1 << 20), 0, 8192));
  others.give(new Uint8Array(0));
  expect(others.keptBytes).toBe(0);
});

test("buffers come from the shared memory until it is used up, and returned ones go to any pool", () => {
  const room = new BlockMemory(new Uint8Array(40_960));
  const [buffers, others] = [new BlockBuffers(room), new BlockBuffers(room)];
  const first = buffers.take(20_000);
  const second = buffers.take(10_000);
  expect([room.has(first), room.has(second)]).toEqual([true, true]);
  expect(second.byteOffset).toBe(first.byteOffset + first.length);
  const outside = buffers.take(8192);
  expect(room.has(outside)).toBe(false);
  for (const buffer of [first, outside]) {
    buffers.give(buffer);
  }
  expect(room.has(others.take(24_576))).toBe(false);
  buffers.settle();
  expect(others.take(24_576)).toBe(first);
  expect(buffers.take(8192)).toBe(outside);
});

test("long buffers are at most a quarter longer than they must be", () => {
  const buffers = new BlockBuffers();
  for (const length of [65_537, 100_000, 131_072, 131_160, 1 << 20, (1 << 20) + 1, 8_400_000]) {
    const got = buffers.take(length).length;
    expect(got).toBeGreaterThanOrEqual(length);
    expect(got).toBeLessThanOrEqual(length * 1.25);
  }
});

test("pages are released once, after their buffers have been free for a whole interval", () => {
  const room = new BlockMemory(new Uint8Array(new ArrayBuffer(100_000), 64));
  const buffers = new BlockBuffers(room);
  const ranges: number[][] = [];
  const memory = {
    release: (_: Uint8Array, at: number, length: number) => ranges.push([at, length]),
  };
  const taken = [0, 1, 2, 3, 4].map(() => buffers.take(8192));
  for (const at of [3, 0, 1, 4]) {
    buffers.give(taken[at] ?? new Uint8Array(0));
  }
  buffers.releaseIdle(memory);
  expect(ranges).toEqual([]);
  buffers.give(buffers.take(8192));
  buffers.releaseIdle(memory);
  expect(ranges.splice(0)).toEqual([
    [0, 16_384],
    [24_576, 8192],
  ]);
  buffers.releaseIdle(memory);
  expect(ranges).toEqual([[32_768, 8192]]);
});
