import { expect, test } from "bun:test";
import { decodeText } from "../../../src/formats/decode-text.ts";

const text = 'name: "Gr\u00fc\u00dfe \u{1f600}"\n';

function utf16(source: string, isBigEndian: boolean): Uint8Array {
  const bytes = new Uint8Array(source.length * 2);
  const view = new DataView(bytes.buffer);
  for (let index = 0; index < source.length; index++) {
    view.setUint16(index * 2, source.charCodeAt(index), !isBigEndian);
  }
  return bytes;
}

test("a text is the same in UTF-8 and UTF-16, with a byte-order mark or without", () => {
  for (const source of [text, `\ufeff${text}`]) {
    expect(decodeText(new TextEncoder().encode(source))).toBe(text);
    expect(decodeText(utf16(source, false))).toBe(text);
    expect(decodeText(utf16(source, true))).toBe(text);
  }
});

test("a text of one byte or none is read too", () => {
  expect(decodeText(new Uint8Array())).toBe("");
  expect(decodeText(Uint8Array.of(0x61))).toBe("a");
});
