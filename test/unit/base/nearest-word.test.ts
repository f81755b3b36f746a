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
