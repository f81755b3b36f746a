// Compares both builds of the masking module, and the function that uses them, with the twin.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { applyMask, WasmMask } from "../../../../src/host/network/websocket-mask.ts";
import { plainMask } from "../../../reference/plain-mask.ts";

const lengths = [0, 1, 2, 3, 15, 47, 48, 49, 63, 64, 65, 1023, 16_383, 16_384, 16_385, 70_001];
/** The first key is that of the examples in RFC 6455, section 5.7. */
const keys = ["37fa213d", "00000000", "ff0080ff"].map((text) => Uint8Array.fromHex(text));
const numberOf = (key: Uint8Array): number => new DataView(key.buffer).getInt32(0, true);
const bytesOf = (length: number): Uint8Array =>
  Uint8Array.from({ length }, (_, at) => at * 31 + (at >> 8));

test("the twin gives the masked example of RFC 6455", () => {
  expect(plainMask(Buffer.from("Hello"), Uint8Array.fromHex("37fa213d")).toHex()).toBe(
    "7f9f4d5158",
  );
});

test.each(["masking.wasm", "masking.scalar.wasm"])("%s agrees with the twin", (name) => {
  const path = join(import.meta.dir, "../../../../wasm", name);
  const mask = new WasmMask(new WebAssembly.Module(readFileSync(path)));
  for (const key of keys) {
    for (const length of lengths) {
      const masked = new Uint8Array(length);
      mask.apply(bytesOf(length), masked, 0, numberOf(key));
      expect(masked.toHex()).toBe(plainMask(bytesOf(length), key).toHex());
    }
  }
});

test.each([0, 1, 14])(
  "a payload in two parts moves by %d bytes, and nothing else changes",
  (by) => {
    const at = 15;
    for (const key of keys) {
      for (const length of lengths) {
        for (const first of [0, 1, 2, 51].filter((one) => one <= length)) {
          const bytes = bytesOf(at + length + 70);
          const expected = bytes.slice();
          expected.set(plainMask(bytes.subarray(at, at + length), key), at - by);
          const next = applyMask(bytes, at, first, at - by, numberOf(key));
          applyMask(bytes, at + first, length - first, at - by + first, next);
          expect(Buffer.compare(bytes, expected), `${length} bytes, split at ${first}`).toBe(0);
        }
      }
    }
  },
);
