import { expect, test } from "bun:test";
import { concatBytes } from "../../../../src/base/bytes.ts";
import {
  findExtent,
  stamp,
  stampedLength,
  unstamp,
} from "../../../../src/storage/wal/wal-format.ts";

function contentOf(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => at % 251);
}

function batchOf(length: number, generation: number, durableEnd = 0): Uint8Array {
  const bytes = new Uint8Array(stampedLength(length)).fill(0xff);
  bytes.set(contentOf(length));
  stamp(bytes, new DataView(bytes.buffer), length, { generation, durableEnd }, true);
  return bytes;
}

test.each([0, 1, 503, 504, 505, 4031, 4032, 4033, 8064, 300_000])(
  "a batch of %d bytes is read back",
  (length) => {
    const bytes = batchOf(length, 7);
    expect(findExtent(bytes, 0, 7)).toMatchObject({ end: bytes.length, isTorn: false });
    expect(unstamp(bytes, 0, 7)).toEqual(contentOf(length));
  },
);

test("the padding contains nothing of the buffer's previous contents", () => {
  expect(batchOf(600, 7).some((byte, at) => at % 512 < 504 && byte === 0xff)).toBe(false);
});

test.each([
  ["zeros", new Uint8Array(512)],
  ["an earlier generation", batchOf(100, 6).subarray(0, 512)],
])("a sector with %s ends the log, unless a later batch knew it to be durable", (_, old) => {
  for (let at = 4096; at < 3 * 4096; at += 512) {
    const ends = [4096, 3 * 4096].map((durableEnd) => {
      const bytes = concatBytes([batchOf(10, 7), batchOf(5000, 7), batchOf(10, 7, durableEnd)]);
      bytes.set(old, at);
      return findExtent(bytes, 0, 7).end;
    });
    expect(ends).toEqual([4096, 4 * 4096]);
  }
});

test.each([2, 1000, 1_000_000])(
  "no flipped bit in a stamp of generation %d moves the end",
  (generation) => {
    for (const stampAt of [504, 8184, 8192 + 504]) {
      for (let bit = 0; bit < 64; bit++) {
        const bytes = concatBytes([batchOf(5000, generation), batchOf(10, generation - 1)]);
        const at = stampAt + (bit >> 3);
        bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit % 8));
        expect(findExtent(bytes, 0, generation).end).toBe(8192);
      }
    }
  },
);

test("a last batch that is overwritten with garbage is damaged and not torn", () => {
  expect(findExtent(concatBytes([batchOf(10, 7), contentOf(4096)]), 0, 7).end).toBe(8192);
});
