import { expect, test } from "bun:test";
import {
  maxPassingBytes,
  passingBytes,
  passingBytesOfPieces,
} from "../../../src/base/passing-bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";

test("pieces are encoded as one text", () => {
  const pieces = ["", "a", "µs", "", "😀", "z"];
  expect(passingBytesOfPieces(pieces)).toEqual(new TextEncoder().encode(pieces.join("")));
  expect(passingBytesOfPieces([])).toHaveLength(0);
});

test("a text around the size of the shared buffer is complete", () => {
  for (const spare of [0, 1, 2, 3, 4]) {
    const pieces = ["a".repeat(maxPassingBytes - spare), "µ", "b"];
    expect(new TextDecoder().decode(passingBytesOfPieces(pieces))).toBe(pieces.join(""));
  }
});

test("an invalid byte in a text is encoded as that byte", () => {
  expect(passingBytes("a\udc80é")).toEqual(utf8Bytes("a\udc80é"));
});
