import { expect, test } from "bun:test";
import { freeChunk, minFreeableBytes } from "../../../../src/broker/connection/chunk-memory.ts";
import { maxChunkBytes } from "../../../../src/wasm/ingress.ts";

test("a chunk is freed only if the fabric can have copied all of it", () => {
  const chunks = [new Uint8Array(maxChunkBytes), new Uint8Array(maxChunkBytes + 1)];
  for (const chunk of chunks) {
    freeChunk(chunk, minFreeableBytes);
  }
  expect(chunks.map(({ length }) => length)).toEqual([0, maxChunkBytes + 1]);
});

test("the pieces of a chunk stay readable until all of them have been freed, in any order", () => {
  const chunk = new Uint8Array(100_000);
  const pieces = [
    chunk.subarray(99_000),
    chunk.subarray(0, 50_000),
    chunk.subarray(50_000, 99_000),
  ];
  const lengths = pieces.map((piece) => {
    freeChunk(piece);
    return chunk.length;
  });
  expect(lengths).toEqual([100_000, 100_000, 0]);
});

test("the chunk of one 1 KiB message does not become garbage", () => {
  const chunks = [new Uint8Array(100), new Uint8Array(1100)];
  for (const chunk of chunks) {
    freeChunk(chunk, minFreeableBytes);
  }
  expect(chunks.map(({ length }) => length)).toEqual([100, 0]);
});
