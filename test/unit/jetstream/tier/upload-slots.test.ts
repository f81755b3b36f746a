import { expect, test } from "bun:test";
import { UploadSlots } from "../../../../src/jetstream/tier/upload-slots.ts";

const mebibyte = 1024 * 1024;

function request(sizes: readonly number[]): { granted: number[]; release(at: number): void } {
  const slots = new UploadSlots();
  const granted: number[] = [];
  const taken = sizes.map((bytes, at) => slots.take(bytes, () => granted.push(at)));
  return { granted, release: (at) => taken[at]?.[Symbol.dispose]() };
}

test("only 16 of many small uploads run at once", () => {
  const { granted, release } = request(Array.from({ length: 1000 }, () => 100));
  expect(granted).toHaveLength(16);
  release(3);
  release(3);
  expect(granted.slice(16)).toEqual([16]);
});

test("large uploads share 128 MiB, and a small one does not overtake them", () => {
  const { granted, release } = request([60, 60, 32, 1].map((size) => size * mebibyte));
  expect(granted).toEqual([0, 1]);
  release(0);
  expect(granted).toEqual([0, 1, 2, 3]);
});

test("a withdrawn request is never granted, and an oversized one runs alone", () => {
  const { granted, release } = request([200 * mebibyte, 1, 1]);
  release(1);
  expect(granted).toEqual([0]);
  release(0);
  expect(granted).toEqual([0, 2]);
});
