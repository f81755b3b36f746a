// Tests that the dashboard page matches the sources in frontend/, is small, and loads nothing from
// other hosts.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isPageCurrent } from "../../scripts/frontend-bundle.ts";
import { root } from "./source-files.ts";

const maxBytes = 280_000;
const page: string = readFileSync(join(root, "frontend-bundle", "dashboard.txt"), "utf8");

describe("the dashboard's page", () => {
  test("is built from the current contents of frontend/", async () => {
    expect(await isPageCurrent()).toBe(true);
  });

  test("is small even without compression", () => {
    expect(Buffer.byteLength(page)).toBeLessThan(maxBytes);
  });

  test("refers to no other host", () => {
    const hosts = [...page.matchAll(/\bhttps?:\/\/[^\s"'`)]+/g)].map(([address]) => address);
    // XML namespace names are never fetched.
    expect(hosts.filter((address) => !address.startsWith("http://www.w3.org/"))).toEqual([]);
  });
});
