import { expect, test } from "bun:test";
import { isUtf8 } from "node:buffer";
import * as fc from "fast-check";
import { concatBytes } from "../../../src/base/bytes.ts";
import {
  bytesAsLatin1,
  nameOfStored,
  storedName,
  textOfLatin1,
} from "../../../src/base/latin1-text.ts";
import {
  compareText,
  isTextAt,
  textAt,
  textOfBytes,
  utf8Bytes,
  utf8Length,
  writeText,
} from "../../../src/base/text.ts";
import { goJson } from "../../../src/formats/go-json.ts";
import { parseJson } from "../../../src/formats/json-fields.ts";

const runs = { seed: 7, numRuns: 1000 };
/** Overlong forms, an encoded surrogate, a code point out of range, U+FFFD, U+FEFF and U+10080. */
const edges = [
  "c08a",
  "e0808a",
  "edb280",
  "f4908080",
  "efbfbd",
  "efbbbf",
  "f0908280",
  "ff",
  "e4b8",
];
const anyBytes: fc.Arbitrary<Uint8Array> = fc
  .array(
    fc.oneof(
      fc.uint8Array({ maxLength: 3 }),
      fc.string({ unit: "binary", maxLength: 6 }).map((text) => new TextEncoder().encode(text)),
      fc.constantFrom(...edges).map((hex) => Uint8Array.fromHex(hex)),
    ),
  )
  .map(concatBytes);

test("any bytes survive as text, and valid UTF-8 becomes the ordinary string", async () => {
  const property = fc.property(anyBytes, (bytes) => {
    const padded = concatBytes([Uint8Array.of(0xc3), bytes, Uint8Array.of(0x80)]);
    const text = textAt(padded, 1, bytes.length);
    const written = new Uint8Array(utf8Length(text));
    expect(writeText(text, written, 0)).toBe(bytes.length);
    expect([utf8Bytes(text), written]).toEqual([bytes, bytes]);
    expect(text === Buffer.from(bytes).toString()).toBe(isUtf8(bytes));
    expect(bytesAsLatin1(text)).toBe(Buffer.from(bytes).toString("latin1"));
    expect(textOfLatin1(bytesAsLatin1(text))).toBe(text);
  });
  await fc.assert(property, runs);
});

test("texts compare as their bytes do", async () => {
  const property = fc.property(anyBytes, anyBytes, anyBytes, (shared, ...ends) => {
    const [one, other] = [concatBytes([shared, ends[0]]), concatBytes([shared, ends[1]])];
    const order = Buffer.compare(one, other);
    expect(Math.sign(compareText(textOfBytes(one), textOfBytes(other)))).toBe(order);
    expect(isTextAt(textOfBytes(one), other, 0, other.length)).toBe(order === 0);
  });
  await fc.assert(property, runs);
});

test("no character beyond ASCII is encoded with an ASCII byte", () => {
  const units = Array.from({ length: 0xff80 }, (_, at) => String.fromCharCode(0x80 + at));
  expect(units.filter((unit) => utf8Bytes(unit).some((byte) => byte < 0x80))).toEqual([]);
});

test("a string is unaffected by later conversions", () => {
  const bytes = utf8Bytes("firstother");
  const first = textAt(bytes, 0, 5);
  expect([textAt(bytes, 5, 5), first]).toEqual(["other", "first"]);
});

test("a configured name is stored in Latin-1 where possible, and always reads back", () => {
  expect(utf8Bytes(storedName("zü")).toHex()).toBe("7afc");
  for (const name of ["", "a", "zürich", "Ã¼", "上海", "ü😀", "\0a"]) {
    expect(nameOfStored(textOfBytes(utf8Bytes(storedName(name))))).toBe(name);
  }
});

test("JSON neither yields nor contains the escape of an invalid byte", () => {
  const parsed = parseJson('["\\udcc3\\uDCBC", "\\ud83d\\udc80", "\\\\udc80"]');
  expect(parsed.ok && parsed.value).toEqual(["\ufffd\ufffd", "💀", "\\udc80"]);
  expect(goJson(textOfBytes(Uint8Array.of(0x61, 0xff)))).toBe('"a\\ufffd"');
});
