// Tests the field of INFO in which a hub advertises its bucket aliases.

import { expect, test } from "bun:test";
import { allSubjects } from "../../../../src/config/options/user-options.ts";
import { decodeAliases, encodeAliases } from "../../../../src/links/leafnode/bucket-aliases.ts";

const aliasesOf = (patterns: readonly string[]) =>
  patterns.map((pattern) => ({ pattern, prefixTokens: 1 }));

test("a hub reveals only the parts to which the link's user may publish", () => {
  const aliases = aliasesOf(["cfg.*", "secret.*", "app.public.*", "app.private.*"]);
  const lists = { allow: ["cfg.own", "app.>"], deny: ["app.private.>"] };
  expect(encodeAliases(aliases, lists).json).toEqual({ "cfg.own": 1, "app.public.*": 1 });
  expect(encodeAliases(aliases, { allow: [], deny: [] }).json).toEqual({});
});

test("the field is truncated at its limit", () => {
  const aliases = aliasesOf(Array.from({ length: 8000 }, (_, at) => `device.${at}.*`));
  const { json, isComplete } = encodeAliases(aliases, allSubjects);
  expect([isComplete, Math.round(JSON.stringify(json).length / 1024)]).toEqual([false, 64]);
});

test("malformed aliases are skipped", () => {
  const json = { "a.*": 1, "a..b": 1, "b.*": 2, "c.*": "1", "d.*": 0.5, "e.*": -2, "f.*": null };
  expect(decodeAliases(json, allSubjects)).toEqual(aliasesOf(["a.*"]));
});
