import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { S2ChunkReader } from "../../../src/formats/s2-stream.ts";
import { s2 } from "../../support/compression.ts";
import { goStreams } from "../links/compression/go-streams.ts";

const identifier = Buffer.from("\xff\x06\0\0S2sTwO", "latin1");

/** Feeds the pieces to the reader and returns all of its output. */
function read(pieces: readonly Uint8Array[], reader = new S2ChunkReader(s2)): string {
  const parts: Uint8Array[] = [];
  for (const piece of pieces) {
    reader.push(piece);
    for (let plain = reader.next(); plain !== null; plain = reader.next()) {
      parts.push(plain);
    }
  }
  return Buffer.concat(parts).toString("latin1");
}

function cut(bytes: Uint8Array, places: readonly number[]): readonly Uint8Array[] {
  const ends = [...places.map((place) => place % (bytes.length + 1)), bytes.length].sort(
    (a, b) => a - b,
  );
  return ends.map((end, index) => bytes.subarray(ends[index - 1] ?? 0, end));
}

describe("a reader of S2 streams", () => {
  for (const { name, text, stream } of goStreams) {
    const bytes = Buffer.from(stream, "base64");

    test(`reads what Go wrote: ${name}`, () => {
      expect(read([bytes]) === text).toBe(true);
    });

    test(`reads input split at any point: ${name}`, async () => {
      await fc.assert(
        fc.property(fc.array(fc.nat(), { maxLength: 8 }), (places) => {
          expect(read(cut(bytes, places)) === text).toBe(true);
        }),
        { numRuns: 30 },
      );
    });
  }

  test("reads byte by byte, with identifiers and skippable chunks anywhere", () => {
    const made = s2.encodeChunk(Buffer.from("hello"), 0, 5, false).slice();
    const padding = Buffer.from("\xfe\x03\0\0abc\x80\0\0\0", "latin1");
    const whole = Buffer.concat([identifier, padding, identifier, made, padding, identifier, made]);
    expect(read([...whole].map((byte) => Uint8Array.of(byte)))).toBe("hellohello");
  });

  for (const [what, bytes] of [
    ["a stream without an identifier", s2.encodeChunk(Buffer.from("hello"), 0, 5, false).slice()],
    ["a wrong identifier", Buffer.from("\xff\x06\0\0S3sTwO", "latin1")],
    ["an identifier of another length", Buffer.from("\xff\x07\0\0S2sTwOo", "latin1")],
    ["a kind that may not be skipped", Buffer.concat([identifier, Buffer.from("\x02\0\0\0")])],
    [
      "a chunk without room for its sum",
      Buffer.concat([identifier, Buffer.from("\x01\x03\0\0abc")]),
    ],
    ["a chunk that is too long", Buffer.concat([identifier, Buffer.from([1, 255, 255, 255])])],
    ["plain text", Buffer.from("PING\r\n")],
  ] as const) {
    test(`finds damage: ${what}`, () => {
      const reader = new S2ChunkReader(s2);
      expect(read([bytes], reader)).toBe("");
      expect(reader.isDamaged).toBe(true);
      expect(read([identifier, s2.encodeChunk(Buffer.from("x"), 0, 1, false)], reader)).toBe("");
    });
  }

  test("never throws on arbitrary bytes", async () => {
    const bytes = fc.uint8Array({ maxLength: 200 });
    const starts = fc.constantFrom(identifier, Buffer.alloc(0));
    await fc.assert(
      fc.property(starts, fc.array(bytes, { maxLength: 5 }), (start, pieces) => {
        read([start, ...pieces]);
      }),
      { numRuns: 2000 },
    );
  });
});
