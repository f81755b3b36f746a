// Checks both builds of the cipher module against published vectors. The AEAD vectors of RFC 8439
// all have associated data, which the module does not take, so its two parts are checked
// separately.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { type CipherExports, WasmChaCha } from "../../../../src/host/crypto/wasm-chacha.ts";

const counting = (first: number): Uint8Array =>
  Uint8Array.from({ length: 32 }, (_, at) => first + at);
/** Pads hexadecimal digits to a block of 16 bytes. */
const block = (start: string, fill = "0"): string => start.padEnd(32, fill);
const ones = block("", "f");
const zeros = block("");
const wideKey = block("010000000000000004") + zeros;
const wideData = block("e33594d7505e43b9") + block("3394d7505e4379cd01") + zeros;

/** The vectors that provoke carries and incomplete reductions. */
const tags: [vector: number, key: string, data: string, tag: string][] = [
  [5, block("02") + zeros, ones, block("03")],
  [6, block("02") + ones, block("02"), block("03")],
  [7, block("01") + zeros, ones + block("f0", "f") + block("11"), block("05")],
  [8, block("01") + zeros, ones + block("fb", "fe") + block("", "01"), zeros],
  [9, block("02") + zeros, block("fd", "f"), block("fa", "f")],
  [10, wideKey, wideData + block("01"), block("140000000000000055")],
  [11, wideKey, wideData, block("13")],
];

describe.each(["cipher.wasm", "cipher.scalar.wasm"])("%s", (name) => {
  const module = new WebAssembly.Module(
    readFileSync(join(import.meta.dir, "../../../../wasm", name)),
  );

  test("ChaCha20 gives the block of RFC 8439, section 2.3.2", () => {
    const bytes = new Uint8Array(128);
    new WasmChaCha(module).applyKeyStream(
      counting(0),
      Uint8Array.fromHex("000000090000004a00000000"),
      bytes,
    );
    expect(bytes.subarray(64).toHex()).toBe(
      "10f1e7e4d13b5915500fdd1fa32071c4c7d1f4c733c068030422aa9ac3d46c4e" +
        "d2826446079faa0914c2d705d98b02a2b5129cd1de164eb9cbd083e8a2503c4e",
    );
  });

  test("XChaCha20 gives the start of the example in draft-irtf-cfrg-xchacha", () => {
    const bytes = utf8Bytes('The dhole (pronounced "dole") is');
    new WasmChaCha(module).applyKeyStream(
      counting(0x80),
      utf8Bytes("@ABCDEFGHIJKLMNOPQRSTUVX"),
      bytes,
    );
    expect(bytes.toHex()).toBe("4559abba4e48c16102e8bb2c05e6947f50a786de162f9b0b7e592a9b53d0d4e9");
  });

  test.each(tags)("Poly1305 gives tag %d of RFC 8439, appendix A.3", (_, key, data, tag) => {
    const memory = new WebAssembly.Memory({ initial: 1, maximum: 1 });
    const { exports } = new WebAssembly.Instance(module, { env: { memory } });
    const cipher = exports as unknown as CipherExports;
    const window = new Uint8Array(memory.buffer, cipher.windowStart());
    window.setFromHex(key);
    cipher.beginTag();
    cipher.addToTag(window.setFromHex(data).written);
    cipher.finishTag();
    expect(window.subarray(0, 16).toHex()).toBe(tag);
  });
});
