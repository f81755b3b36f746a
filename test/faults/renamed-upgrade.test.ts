// Tests a rolling upgrade from the last release that kept subjects as one character per byte. The
// stores are encrypted and tiered, and have every kind of non-ASCII name that worked in it.

import { expect, test } from "bun:test";
import { openPreviousRelease, previousReleaseProblem } from "../support/previous-release.ts";
import { Deployment, hubs } from "../support/renaming/deployment.ts";
import { eventually, field } from "../support/renaming/probe.ts";
import { advanceState, createState } from "../support/renaming/stored-state.ts";
import { mixedWord } from "../support/renaming/words.ts";
import { runProgram, serverCommand } from "../support/server-process.ts";

const release = "22491272";
const problem: string | null = previousReleaseProblem(release);

async function lead(deployment: Deployment, at: number): Promise<void> {
  const { name, word } = deployment.words;
  const client = await deployment.client(at);
  const preferred = `${name}${at}`;
  for (const stream of [word, `mirror${word}`, `source${word}`, `drain${word}`]) {
    await eventually(`${preferred} leading ${stream}`, async () => {
      const leads =
        field(await client.api(`STREAM.INFO.${stream}`), "cluster.leader") === preferred;
      if (!leads) {
        await client.connection.request(
          `$JS.API.STREAM.LEADER.STEPDOWN.${stream}`,
          JSON.stringify({ placement: { preferred } }),
        );
      }
      return leads;
    });
  }
}

test.skipIf(problem !== null)(
  `non-ASCII names survive a rolling upgrade from ${release}${problem === null ? "" : ` (skipped: ${problem})`}`,
  async () => {
    using previous = await openPreviousRelease(release);
    const words = { name: "zürich", domain: "hub", word: mixedWord };
    await using deployment = new Deployment(words, previous.command, true);
    await Promise.all(hubs.map((at) => deployment.start(at)));
    await createState(deployment);
    let round = 1;
    await advanceState(deployment, 0, round++);
    const tier = (...flags: string[]): ReturnType<typeof runProgram> =>
      runProgram(["tier", ...flags, "-s", deployment.url(0)], deployment.directory, 60_000);
    expect(await tier("upload", mixedWord)).toMatchObject({ code: 0 });
    for (const at of hubs) {
      await deployment.start(at, serverCommand());
      // Each release serves the clients of the other.
      for (const [leader, entry] of [
        [at, 2],
        [2, at],
      ] as const) {
        await lead(deployment, leader);
        await advanceState(deployment, entry, round++);
      }
      expect(deployment.servers.map((one) => one.log()).join()).not.toMatch(/diverged|set aside/);
    }
    expect((await tier("list")).stdout).toContain(mixedWord);
  },
);
