import { expect, test } from "bun:test";
import {
  BlockSlabs,
  fullBlockBytes,
  isOfSlab,
} from "../../../../../src/jetstream/store/memory/block-slabs.ts";

class NotedPages {
  readonly preferred: number[] = [];
  readonly released: (readonly [number, number])[] = [];

  preferLargePages(bytes: Uint8Array): void {
    this.preferred.push(bytes.length);
  }

  release(_bytes: Uint8Array, offset: number, length: number): void {
    this.released.push([offset, length]);
  }
}

test("a small store allocates blocks individually, and a large one from slabs", () => {
  const pages = new NotedPages();
  const slabs = new BlockSlabs(pages);
  const given = Array.from({ length: 80 }, () => slabs.take());
  expect(given.every(({ byteLength }) => byteLength === fullBlockBytes)).toBe(true);
  expect(given.filter(isOfSlab).length).toBe(72);
  expect(pages.preferred).toEqual([16 * 1024 * 1024]);
  const places = new Set(given.map(({ buffer, byteOffset }) => [buffer, byteOffset]));
  expect(places.size).toBe(80);
  for (const [at, words] of given.entries()) {
    words.fill(at);
  }
  expect(given.every((words, at) => words[0] === at && words.at(-1) === at)).toBe(true);
});

test("a slab block's memory is released after the turn in which the block was freed", () => {
  const pages = new NotedPages();
  const slabs = new BlockSlabs(pages);
  const given = Array.from({ length: 12 }, () => slabs.take());
  for (const words of given.slice(0, 10)) {
    slabs.leave(words);
  }
  expect(pages.released).toEqual([]);
  slabs.settle();
  slabs.settle();
  expect(pages.released).toEqual([
    [0, fullBlockBytes],
    [fullBlockBytes, fullBlockBytes],
  ]);
});

test("without control over memory pages, every block is allocated individually", () => {
  const slabs = new BlockSlabs(null);
  expect(Array.from({ length: 20 }, () => slabs.take()).some(isOfSlab)).toBe(false);
});
