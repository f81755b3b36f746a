// Compares the results of the renaming scenario with those of nats-server.

import { describe, expect, test } from "bun:test";
import { runScenario } from "../support/renaming/scenario.ts";
import { drawWords } from "../support/renaming/words.ts";
import { seedOr } from "../support/seeds.ts";
import { serverCommand } from "../support/server-process.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

describe.skipIf(!hasReference)(`names in other scripts${skipNote}`, () => {
  test.each(["latin1", "cyrillic", "chinese", "emoji"] as const)("%s", async (script) => {
    const words = drawWords(script, seedOr(1));
    const expected = await runScenario(words, referenceCommand, false);
    expect(await runScenario(words, serverCommand(), false)).toEqual(expected);
  });
});
