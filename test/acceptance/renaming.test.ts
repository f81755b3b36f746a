// Tests that every feature that takes a name gives the same results in every script.

import { beforeAll, expect, test } from "bun:test";
import { runScenario } from "../support/renaming/scenario.ts";
import { asciiWords, drawWords } from "../support/renaming/words.ts";
import { seedOr } from "../support/seeds.ts";
import { serverCommand } from "../support/server-process.ts";

let expected: Record<string, unknown>;

beforeAll(async () => {
  expected = await runScenario(asciiWords, serverCommand(), true);
}, 180_000);

test("partition() hashes the UTF-8 bytes of its key, as nats-server does", () => {
  expect(expected["mappings"]).toContain("to.923");
});

test.each(["latin", "cyrillic", "chinese", "emoji"] as const)(
  "a deployment with %s names behaves like one with ASCII names",
  async (script) => {
    expect(await runScenario(drawWords(script, seedOr(1)), serverCommand(), true)).toEqual(
      expected,
    );
  },
);
