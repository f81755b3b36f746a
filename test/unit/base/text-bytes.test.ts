import { expect, test } from "bun:test";
import { TextBytes } from "../../../src/base/text-bytes.ts";

const bytes = Uint8Array.of(120, 97, 46, 0xe9, 120);

test("a text keeps every byte, whether it is set, copied or pointed at", () => {
  for (const text of [
    new TextBytes().set("a.\udce9"),
    new TextBytes().copy(bytes, 1, 3),
    new TextBytes().point(bytes, 1, 3),
  ]) {
    const into = new Uint8Array(4);
    text.writeTo(into, 1);
    expect([text.text, [...into]]).toEqual(["a.\udce9", [0, 97, 46, 0xe9]]);
    const candidates = [
      text.equalsAt(bytes, 1, 3),
      text.equalsAt(bytes, 0, 3),
      text.equalsAt(bytes, 1, 2),
    ];
    expect(candidates).toEqual([true, false, false]);
  }
});

test("setting a text does not write to the buffer that it pointed at, and does not depend on it", () => {
  const buffer = bytes.slice();
  const text = new TextBytes().point(buffer, 1, 2);
  text.set(text.text);
  buffer.fill(0);
  expect(text.equalsAt(bytes, 1, 2)).toBe(true);
  text.set("long".repeat(100));
  expect([text.length, buffer.every((byte) => byte === 0)]).toEqual([400, true]);
});

test("the version stays only while the text is known to be the same", () => {
  const text = new TextBytes().set("a");
  const versions = [
    text.version,
    text.set("a").version,
    text.set("b").version,
    text.copy(bytes, 0, 1).version,
  ];
  expect(versions.map((version) => versions.indexOf(version))).toEqual([0, 0, 2, 3]);
});
