import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { BunHost } from "../../../src/host/bun-host.ts";
import { natsHashes } from "../../../src/server/jetstream-stores.ts";
import { PlainHighwayHash } from "../../reference/plain-highway-hash.ts";
import { natsHashOf } from "../../support/nats-hash.ts";

/**
 * Hashes of the first `length` bytes of 3, 10, 17..., keyed with the digest of "S-1". They come
 * from another implementation.
 */
const known: readonly (readonly [length: number, hash: string])[] = [
  [0, "c52c83b3b367ea67"],
  [1, "473d32c1efb2c76f"],
  [2, "6a81460076388c5c"],
  [3, "54948e11d1db28b7"],
  [4, "0ec93c406ad465d2"],
  [5, "58995cb7723616b7"],
  [15, "eea6795ed5d1d0d4"],
  [16, "391930bbc122adda"],
  [17, "f782f8c08f16cac9"],
  [19, "6db72b5518bd14e6"],
  [31, "e92ada251e076eda"],
  [32, "0859fd39b7bd85ec"],
  [33, "6873dc95aa648b1d"],
  [63, "6358d4d69cce3138"],
  [64, "205b75ec90450c84"],
  [1000, "8aa74a36d9ef38f8"],
];

const plain = new PlainHighwayHash(new Bun.CryptoHasher("sha256").update("S-1").digest());

function sample(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, index) => (index * 7 + 3) & 255);
}

test.each(known)("the hash of %d bytes is the published one", (length, hash) => {
  expect(natsHashOf("S-1").of(sample(length))).toBe(BigInt(`0x${hash}`));
});

class ScalarHost extends BunHost {
  override get checksumModule(): WebAssembly.Module {
    return new WebAssembly.Module(
      readFileSync(join(import.meta.dir, "../../../wasm/checksum.scalar.wasm")),
    );
  }
}

test.each([
  ["SIMD", natsHashOf],
  ["scalar", natsHashes(new ScalarHost())],
])("the %s module agrees with its twin, however the input is split", (_, hashOf) => {
  const hash = hashOf("S-1");
  for (const length of [...Array(100).keys(), 2 ** 20 + 37]) {
    const bytes = sample(length);
    const expected = Buffer.from(plain.of(bytes)).readBigUInt64LE();
    for (let cut = 0; cut <= Math.min(length, 70); cut += 3) {
      const parts = [bytes.subarray(0, cut), bytes.subarray(cut, cut + 5), bytes.subarray(cut + 5)];
      expect(hash.of(...parts)).toBe(expected);
    }
  }
});
