// Tests the table of `midge.*` settings, and that the manual describes each of them.

import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import {
  allSettings,
  invalidValueReason,
  keptKeys,
} from "../../../src/formats/metadata-settings.ts";
import { streamGuarantees } from "../../../src/formats/stream-guarantee.ts";
import { root } from "../../architecture/source-files.ts";

const page = (name: string): string => readFileSync(join(root, "docs", name), "utf8");

test("each key has one row, and a row refers only to keys and values that exist", () => {
  const keys = allSettings.map(({ key }) => key);
  expect([...new Set(keys)]).toEqual(keys);
  for (const { values, kept, keptWith } of allSettings) {
    expect([null, ...keys]).toContain(keptWith);
    if (values !== null && kept !== "any") {
      expect(values).toEqual(expect.arrayContaining([...kept]));
    }
  }
});

test.each([
  ["stream", "midge.reads", "true", '"linearizable" or empty'],
  ["stream", "midge.write_caching", "True", '"true" or "false"'],
  ["consumer", "midge.order.on_failure", "stop", '"continue" or "block"'],
] as const)("on a %s, %s=%s is rejected", (asset, key, value, choices) => {
  expect(invalidValueReason(asset, { [key]: value })).toBe(`metadata ${key} must be ${choices}`);
  expect(
    invalidValueReason(asset === "stream" ? "consumer" : "stream", { [key]: value }),
  ).toBeNull();
});

test("the listed values and the empty value of every setting are accepted", () => {
  for (const { key, asset, values } of allSettings) {
    for (const value of ["", ...(values ?? ["anything"])]) {
      expect(invalidValueReason(asset, { [key]: value })).toBeNull();
    }
  }
});

test("the manual names every setting", () => {
  const pages = readdirSync(join(root, "docs")).filter((name) => name.endsWith(".md"));
  const manual = pages.map(page).join("\n");
  expect(allSettings.map(({ key }) => key).filter((key) => !manual.includes(key))).toEqual([]);
});

test("the manual lists the keys that an update keeps, and the guarantees that a rule can demand", () => {
  const text = page("compatibility.md");
  const names = [...keptKeys, ...streamGuarantees];
  expect(names.filter((name) => !text.includes(`\`${name}`))).toEqual([]);
});
