import { describe, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { crc32c } from "../../../src/formats/crc32c.ts";
import { S2Error, S2StreamReader, S2StreamWriter } from "../../../src/formats/s2-stream.ts";
import { s2 } from "../../support/compression.ts";

const hex = (digits: string): Uint8Array => new Uint8Array(Buffer.from(digits, "hex"));
const text = (words: string): Uint8Array => new TextEncoder().encode(words);
const word = "abcdefgh";
const repeated = `${word.repeat(20)}X${word.repeat(60)}YZ${word.repeat(9000)}`;
/**
 * Created with the library that nats-server uses. The first has repeats of all lengths, and the
 * last one uncompressed chunk.
 */
const madeElsewhere = {
  block: "c3b7041c6162636465666768110815008800589e290011081900ac0004595a9e2a0011081d000c1900",
  stream:
    "ff06000053327354774f003200000984c6d4c3b7041c61626364656667681108150088005811a115009011a01900340004595a31421900340031401d00f41700",
  short: "ff06000053327354774f010900005eac794f73686f7274",
};

/** Generates data with near and distant repeats, mixed with incompressible bytes. */
const compressible = fc
  .array(
    fc.oneof(
      fc.uint8Array({ maxLength: 40 }),
      fc.constantFrom(text("hello world "), text("aaaaaaaaaaaaaaaaaaaaaaaaaa"), text("abc")),
      fc.integer({ min: 0, max: 3000 }).map((length) => new Uint8Array(length).fill(length & 255)),
    ),
    { maxLength: 60 },
  )
  .map((parts) => new Uint8Array(Buffer.concat(parts)));

function readAll(bytes: Uint8Array, step: number): Uint8Array {
  const parts: Uint8Array[] = [];
  const reader = new S2StreamReader((part) => parts.push(part.slice()), s2);
  for (let at = 0; at < bytes.length; at += step) {
    reader.write(bytes.subarray(at, at + step));
  }
  reader.end();
  return new Uint8Array(Buffer.concat(parts));
}

function written(bytes: Uint8Array, step: number): Uint8Array {
  const parts: Uint8Array[] = [];
  const writer = new S2StreamWriter((part) => parts.push(part.slice()), s2);
  for (let at = 0; at < bytes.length; at += step) {
    writer.write(bytes.subarray(at, at + step));
  }
  writer.flush();
  return new Uint8Array(Buffer.concat(parts));
}

/** Returns the bytes themselves if they are not worth compressing. */
function roundTrip(bytes: Uint8Array): Uint8Array | null {
  const block = s2.encodeBlock(bytes)?.slice();
  return block === undefined ? bytes : s2.decodeBlock(block, bytes.length);
}

describe("a block of S2", () => {
  test("from another encoder is decoded", () => {
    expect(s2.decodeBlock(hex(madeElsewhere.block), 100_000)).toEqual(text(repeated));
  });

  test("of any bytes round-trips", async () => {
    await fc.assert(
      fc.property(compressible, (bytes) => {
        expect(roundTrip(bytes)).toEqual(bytes);
      }),
      { numRuns: 200 },
    );
    const far = new Uint8Array(200_000);
    far.set(text("the same words, far apart"), 0);
    far.set(text("the same words, far apart"), 199_900);
    expect(roundTrip(far)).toEqual(far);
  });

  test("is much smaller when bytes repeat, and is not made when they do not", () => {
    expect(s2.encodeBlock(text(repeated))?.length).toBeLessThan(repeated.length / 15);
    expect(
      s2.encodeBlock(new Uint8Array(createHash("shake128", { outputLength: 50_000 }).digest())),
    ).toBeNull();
  });

  test("that is truncated or corrupted is rejected or decoded, and has no other effect", () => {
    const good = hex(madeElsewhere.block);
    for (let length = 0; length < good.length; length++) {
      expect(s2.decodeBlock(good.subarray(0, length), 100_000)).toBeNull();
    }
    for (let bit = 0; bit < good.length * 8; bit++) {
      const changed = good.slice();
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(s2.decodeBlock(changed, 1_000_000)?.length ?? 0).toBeLessThanOrEqual(1_000_000);
    }
    expect(s2.decodeBlock(hex("ffffffffff7f"), 100)).toBeNull();
    expect(s2.decodeBlock(good, repeated.length - 1)).toBeNull();
  });
});

describe("a stream of S2", () => {
  test("from another encoder is read, however it is split", () => {
    for (const step of [1, 7, 1000]) {
      expect(readAll(hex(madeElsewhere.stream), step)).toEqual(text(repeated));
      expect(readAll(hex(madeElsewhere.short), step)).toEqual(text("short"));
    }
  });

  test("round-trips", () => {
    const long = text(repeated.repeat(3));
    for (const step of [333, 65_536, 1_000_000]) {
      expect(readAll(written(long, step), 4096)).toEqual(long);
    }
    expect(readAll(written(new Uint8Array(0), 1), 1)).toEqual(new Uint8Array(0));
  });

  test("that was changed is refused", () => {
    const good = written(text("some words, some words, some words"), 100);
    let refusals = 0;
    for (let bit = 0; bit < good.length * 8; bit++) {
      const changed = good.slice();
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      try {
        // Turning a chunk into a skippable one is the only change that no checksum detects.
        expect(readAll(changed, 1000)).toEqual(new Uint8Array(0));
      } catch (failure) {
        expect(failure).toBeInstanceOf(S2Error);
        refusals++;
      }
    }
    expect(refusals).toBeGreaterThan(good.length * 8 - 4);
    expect(() => readAll(good.subarray(0, good.length - 1), 100)).toThrow("ends within a chunk");
    expect(() => readAll(good.subarray(10), 100)).toThrow("does not begin with its identifier");
  });
});

test("the Castagnoli checksum matches the published value", () => {
  expect(crc32c(text("123456789"))).toBe(0xe3069283);
  expect(crc32c(new Uint8Array(32))).toBe(0x8a9136aa);
  expect(crc32c(new Uint8Array(0))).toBe(0);
});
