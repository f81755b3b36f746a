// Compares both builds of the compression module with the plain twin.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import fc from "fast-check";
import { chunkKind } from "../../../src/formats/s2-stream.ts";
import { S2Chunks } from "../../../src/wasm/s2-chunks.ts";
import { plainDecode, plainEncode, plainSum } from "../../reference/plain-s2.ts";
import { debugModules } from "../../support/debug-modules.ts";

/** Builds the part of a chunk that follows its type and length. */
function bodyOf(sum: number, content: Uint8Array): Uint8Array {
  const body = new Uint8Array(4 + content.length);
  new DataView(body.buffer).setUint32(0, sum, true);
  body.set(content, 4);
  return body;
}

/** Generates repeated words between random bytes. */
const texts = fc
  .array(
    fc.oneof(
      fc.constantFrom("orders.eu.", "RMSG A ", "aaaaaaaaaaaaaaaa", " 12\r\n", "x"),
      fc.string({ maxLength: 12 }),
      fc.nat(900).map((count) => "ab".repeat(count)),
    ),
    { maxLength: 60 },
  )
  .map((parts) => new TextEncoder().encode(parts.join("")));

/** Generates valid and invalid block elements. */
const elements = fc
  .array(
    fc.oneof(fc.constantFrom(0x00, 0x04, 0x01, 0x05, 0x15, 0x19, 0x1d, 0x02, 0x03), fc.nat(255)),
    {
      maxLength: 40,
    },
  )
  .chain((bytes) => fc.nat(300).map((total) => Uint8Array.of(total & 127, ...bytes)));

for (const path of [
  join(import.meta.dir, "../../../wasm/compression.wasm"),
  join(import.meta.dir, "../../../wasm/compression.scalar.wasm"),
  join(debugModules, "compression.debug.wasm"),
]) {
  const chunks = new S2Chunks(new WebAssembly.Module(readFileSync(path)));

  describe(`chunks of S2 (${basename(path)})`, () => {
    test("have the published checksum for known bytes", () => {
      // CRC-32C of "123456789" is e3069283.
      const digits = new TextEncoder().encode("123456789");
      const masked = (((0xe3069283 >>> 15) | (0xe3069283 << 17)) + 0xa282ead8) >>> 0;
      expect(plainSum(digits)).toBe(masked);
      const made = chunks.make(digits, 0, digits.length, false).slice();
      expect(new DataView(made.buffer).getUint32(4, true)).toBe(masked);
    });

    test("match the twin's byte for byte, and round-trip", () => {
      fc.assert(
        fc.property(texts, fc.nat(5), (bytes, before) => {
          const whole = Uint8Array.of(...Array.from({ length: before }, () => 7), ...bytes, 7);
          const made = chunks.make(whole, before, bytes.length, true).slice();
          const twins = plainEncode(bytes);
          const content = twins ?? bytes;
          expect(made[0]).toBe(twins === null ? chunkKind.plain : chunkKind.compressed);
          expect([...made.subarray(4)]).toEqual([...bodyOf(plainSum(bytes), content)]);
          const kind = twins === null ? chunkKind.plain : chunkKind.compressed;
          expect(chunks.open(kind, made.subarray(4))).toEqual(bytes);
        }),
        { numRuns: 400 },
      );
    });

    test("are read as the twin reads them, whatever they contain", () => {
      fc.assert(
        fc.property(elements, (block) => {
          const twins = plainDecode(block);
          const body = bodyOf(plainSum(twins ?? new Uint8Array(0)), block);
          expect(chunks.open(chunkKind.compressed, body)).toEqual(twins);
        }),
        { numRuns: 3000 },
      );
    });

    test("with a corrupted byte are either reported as damaged or decoded unchanged", () => {
      const text = new TextEncoder().encode(
        "one two one two one two three three three three.".repeat(4),
      );
      const made = chunks.make(text, 0, text.length, true).slice(4);
      for (let bit = 0; bit < made.length * 8; bit++) {
        const wrong = made.slice();
        wrong[bit >> 3] = (wrong[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const read = chunks.open(chunkKind.compressed, wrong);
        expect(read === null || Buffer.compare(read, text) === 0).toBe(true);
      }
    });

    test("are of any length up to the longest block", () => {
      const longest = 4 * 1024 * 1024;
      const random = Uint8Array.from(
        { length: longest },
        (_, index) => Math.imul(index, index) >> 7,
      );
      for (const bytes of [random, new Uint8Array(longest), new Uint8Array(0)]) {
        const made = chunks.make(bytes, 0, bytes.length, true).slice();
        const kind = made[0] === chunkKind.plain ? chunkKind.plain : chunkKind.compressed;
        const read = chunks.open(kind, made.subarray(4));
        expect(read !== null && Buffer.compare(read, bytes) === 0).toBe(true);
      }
    });
  });
}
