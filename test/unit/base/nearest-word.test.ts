import { expect, test } from "bun:test";
import { nearestWord } from "../../../src/base/nearest-word.ts";

const known = ["p", "port", "D", "debug", "store_dir", "reload", "reopen"];

test("a misspelled word is matched to the intended one", () => {
  const slips = { prot: "port", Ports: "port", d: "D", "store-dir": "store_dir", relaod: "reload" };
  for (const [slip, meant] of Object.entries(slips)) {
    expect(nearestWord(slip, known), slip).toBe(meant);
  }
});

test("an unrelated word has no match", () => {
  for (const word of ["x", "tls", "nonsense", ""]) {
    expect(nearestWord(word, known), word).toBeNull();
  }
});

// A table of distances for these would take gigabytes.
test("a word of megabytes has no match", () => {
  expect(nearestWord("k".repeat(3_000_000), ["k".repeat(1000), ...known])).toBeNull();
});

test("a word that is longer or shorter by the largest allowed distance still matches", () => {
  expect(nearestWord("store_dir1234", known)).toBe("store_dir");
  expect(nearestWord("store_d", known)).toBe("store_dir");
});
