import { expect, test } from "bun:test";
import { freeChunk } from "../../../../src/broker/connection/chunk-memory.ts";
import { maxChunkBytes } from "../../../../src/wasm/ingress.ts";

test("a chunk is freed only if the fabric can have copied all of it", () => {
  const chunks = [new Uint8Array(maxChunkBytes), new Uint8Array(maxChunkBytes + 1)];
  chunks.forEach(freeChunk);
  expect(chunks.map(({ length }) => length)).toEqual([0, maxChunkBytes + 1]);
});
