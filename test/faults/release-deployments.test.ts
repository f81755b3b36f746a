// Starts real servers on the stores of clusters of earlier releases. The stores are encrypted and
// tiered, and have every kind of non-ASCII name that worked in their release.
// test/support/write-release-deployment.ts generated them.

import { expect, test } from "bun:test";
import { join } from "node:path";
import { readFixture } from "../support/release-fixtures.ts";
import { Deployment, hubs } from "../support/renaming/deployment.ts";
import { eventually, field } from "../support/renaming/probe.ts";
import { advanceState } from "../support/renaming/stored-state.ts";
import { mixedWord } from "../support/renaming/words.ts";
import { runProgram, serverCommand } from "../support/server-process.ts";
import { expectFormats } from "../support/stored-formats.ts";

/** The rounds of `advanceState` that the earlier release has played. */
const storedRounds = 2;

async function unpack(deployment: Deployment, fixture: string): Promise<void> {
  for (const [path, bytes] of await readFixture(fixture)) {
    const [kind, ...parts] = path.split("/");
    if (kind === "bucket") {
      deployment.bucket.objects.set(parts.join("/"), bytes);
    } else {
      await Bun.write(join(deployment.directory, ...parts), bytes);
    }
  }
}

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

test.each([
  ["22491272", "zürich"],
  ["0d51ce99", "zürich東京"],
  ["a1602891", "zürich東京"],
])(
  "a cluster of commit %s continues with all its state, whichever server leads",
  async (commit, name) => {
    const words = { name, domain: "hub", word: mixedWord };
    await using deployment = new Deployment(words, serverCommand(), true);
    await unpack(deployment, `${commit}-deployment`);
    await Promise.all(hubs.map((at) => deployment.start(at)));
    for (const at of hubs) {
      await lead(deployment, at);
      await advanceState(deployment, 2, storedRounds + 1 + at);
    }
    if (commit === "a1602891") {
      await expectFormats(deployment);
    }
    const log = deployment.servers.map((one) => one.log()).join();
    expect(log).not.toMatch(/diverged|set aside|cannot be read|is damaged/);
    const command = ["tier", "list", "-s", deployment.url(0)];
    expect((await runProgram(command, deployment.directory, 60_000)).stdout).toContain(mixedWord);
  },
  300_000,
);
