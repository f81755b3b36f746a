// The page that the server gives browsers is what browser/ gives, small, and asks nobody else for anything.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isPageCurrent } from "../../.ci/browser-page.ts";
import { root } from "./source-files.ts";

const maxBytes = 150_000;
const page: string = readFileSync(join(root, "web", "dashboard.txt"), "utf8");

describe("the dashboard's page", () => {
  test("is built from browser/ as it stands", async () => {
    expect(await isPageCurrent()).toBe(true);
  });

  test("is small, without being compressed", () => {
    expect(Buffer.byteLength(page)).toBeLessThan(maxBytes);
  });

  test("names no other host", () => {
    const hosts = [...page.matchAll(/\bhttps?:\/\/[^\s"'`)]+/g)].map(([address]) => address);
    // Names of XML's languages, which nobody asks for.
    expect(hosts.filter((address) => !address.startsWith("http://www.w3.org/"))).toEqual([]);
  });
});
