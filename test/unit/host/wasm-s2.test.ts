// Compares both builds of the compression module with the plain twin.

import { describe, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import * as fc from "fast-check";
import { chunkKind } from "../../../src/formats/s2-stream.ts";
import { WasmS2 } from "../../../src/host/wasm-s2.ts";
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

const mebibyte = 1024 * 1024;

function noise(length: number): Buffer {
  return createHash("shake128", { outputLength: length }).digest();
}

/** Builds a block that begins with `first` as one literal, and continues with the elements. */
function longBlock(first: Uint8Array, rest: Uint8Array, restLength: number): Buffer {
  const total = first.length + restLength;
  const head = Buffer.from(
    [0, 7, 14, 21].map((shift) => ((total >> shift) & 127) | (shift < 21 ? 128 : 0)),
  );
  const tag = Buffer.from([63 << 2, 0, 0, 0, 0]);
  tag.writeUInt32LE(first.length - 1, 1);
  return Buffer.concat([head, tag, first, rest]);
}

for (const path of [
  join(import.meta.dir, "../../../wasm/compression.wasm"),
  join(import.meta.dir, "../../../wasm/compression.scalar.wasm"),
  join(debugModules, "compression.debug.wasm"),
]) {
  const s2 = new WasmS2(() => new WebAssembly.Module(readFileSync(path)));

  describe(`chunks of S2 (${basename(path)})`, () => {
    test("have the published checksum for known bytes", () => {
      // CRC-32C of "123456789" is e3069283.
      const digits = new TextEncoder().encode("123456789");
      const masked = (((0xe3069283 >>> 15) | (0xe3069283 << 17)) + 0xa282ead8) >>> 0;
      expect(plainSum(digits)).toBe(masked);
      const made = s2.encodeChunk(digits, 0, digits.length, false).slice();
      expect(new DataView(made.buffer).getUint32(4, true)).toBe(masked);
    });

    test("have the twin's checksum at the lengths where the method changes", () => {
      const bytes = noise(30_000);
      for (const length of [4095, 4096, 4103, 9856, 9864, 9872, 18_056, 29_997]) {
        const made = s2.encodeChunk(bytes, 3, length, false).slice();
        const sum = new DataView(made.buffer).getUint32(4, true);
        expect(sum).toBe(plainSum(bytes.subarray(3, 3 + length)));
      }
    });

    test("match the twin's beyond the reach of a copy", () => {
      const lines = Array.from({ length: 6000 }, (_, id) => `{"id":${id * 7919},"state":"open"}`);
      const bytes = Buffer.concat([noise(500), Buffer.from(lines.join()), noise(500)]);
      expect(plainEncode(bytes)).toEqual(s2.encodeBlock(bytes));
    });

    test("match the twin's byte for byte, and round-trip", async () => {
      await fc.assert(
        fc.property(texts, fc.nat(5), (bytes, before) => {
          const whole = Uint8Array.of(...Array.from({ length: before }, () => 7), ...bytes, 7);
          const made = s2.encodeChunk(whole, before, bytes.length, true).slice();
          const twins = plainEncode(bytes);
          const content = twins ?? bytes;
          expect(made[0]).toBe(twins === null ? chunkKind.plain : chunkKind.compressed);
          expect([...made.subarray(4)]).toEqual([...bodyOf(plainSum(bytes), content)]);
          const kind = twins === null ? chunkKind.plain : chunkKind.compressed;
          expect(s2.decodeChunk(kind, made.subarray(4))).toEqual(bytes);
        }),
        { numRuns: 400 },
      );
    });

    test("are read as the twin reads them, whatever they contain", async () => {
      await fc.assert(
        fc.property(elements, (block) => {
          const twins = plainDecode(block);
          const body = bodyOf(plainSum(twins ?? new Uint8Array(0)), block);
          expect(s2.decodeChunk(chunkKind.compressed, body)).toEqual(twins);
        }),
        { numRuns: 3000 },
      );
    });

    test("with a corrupted byte are either reported as damaged or decoded unchanged", () => {
      const text = new TextEncoder().encode(
        "one two one two one two three three three three.".repeat(4),
      );
      const made = s2.encodeChunk(text, 0, text.length, true).slice(4);
      for (let bit = 0; bit < made.length * 8; bit++) {
        const wrong = made.slice();
        wrong[bit >> 3] = (wrong[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const read = s2.decodeChunk(chunkKind.compressed, wrong);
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
        const made = s2.encodeChunk(bytes, 0, bytes.length, true).slice();
        const kind = made[0] === chunkKind.plain ? chunkKind.plain : chunkKind.compressed;
        const read = s2.decodeChunk(kind, made.subarray(4));
        expect(read !== null && Buffer.compare(read, bytes) === 0).toBe(true);
      }
    });
  });

  describe(`blocks of S2 that exceed the module's buffers (${basename(path)})`, () => {
    test("round-trip, with parts that shrink and parts that do not", () => {
      const lines = Array.from({ length: 50_000 }, (_, id) => `{"id":${id * 7919},"state":"open"}`);
      const json = Buffer.alloc(4 * mebibyte, lines.join());
      for (const parts of [
        [json, noise(1)],
        [noise(4 * mebibyte), json, noise(300)],
      ]) {
        const bytes = Buffer.concat(parts);
        const block = s2.encodeBlock(bytes) ?? bytes;
        expect(block.length).toBeLessThan(bytes.length - mebibyte);
        expect(bytes.equals(s2.decodeBlock(block, bytes.length) ?? block)).toBe(true);
        expect(s2.decodeBlock(block.subarray(0, -1), bytes.length)).toBeNull();
      }
      expect(s2.encodeBlock(noise(4 * mebibyte + 1))).toBeNull();
    });

    test("may copy from any earlier byte, as those of nats-server do", () => {
      const first = noise(5 * mebibyte);
      const copy = (offset: number): Buffer => {
        const element = Buffer.from([(63 << 2) | 3, 0, 0, 0, 0]);
        element.writeUInt32LE(offset, 1);
        return element;
      };
      const read = s2.decodeBlock(longBlock(first, copy(first.length), 64), 6 * mebibyte);
      expect(read?.subarray(first.length)).toEqual(new Uint8Array(first.subarray(0, 64)));
      for (const offset of [0, first.length + 1]) {
        expect(s2.decodeBlock(longBlock(first, copy(offset), 64), 6 * mebibyte)).toBeNull();
      }
    });

    test("end as the twin reads the same elements", async () => {
      const first = new Uint8Array(4 * mebibyte);
      await fc.assert(
        fc.property(texts, (bytes) => {
          const twins = plainEncode(bytes);
          fc.pre(twins !== null);
          const rest = twins.subarray(twins.findIndex((byte) => byte < 128) + 1);
          const read = s2.decodeBlock(longBlock(first, rest, bytes.length), 5 * mebibyte);
          expect(read?.slice(first.length)).toEqual(bytes);
        }),
        { numRuns: 20 },
      );
    });
  });
}
