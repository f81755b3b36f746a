import { expect, test } from "bun:test";
import { byteTextAt } from "../../../src/base/byte-text.ts";

test("every byte becomes one character, in short texts and long ones", () => {
  const bytes = Uint8Array.from({ length: 300 }, (_, at) => at & 0xff);
  for (const start of [0, 1, 100, 130]) {
    for (const length of [0, 1, 27, 63, 64, 65, 128, 170]) {
      const expected = Array.from(bytes.slice(start, start + length), (byte) =>
        String.fromCharCode(byte),
      ).join("");
      expect(byteTextAt(bytes, start, length)).toBe(expected);
    }
  }
});

test("a string is unaffected by later conversions", () => {
  const bytes = Uint8Array.from([..."first", ..."other"], (letter) => letter.charCodeAt(0));
  const first = byteTextAt(bytes, 0, 5);
  expect([byteTextAt(bytes, 5, 5), first]).toEqual(["other", "first"]);
});
