// Starts real servers on the stores of clusters of earlier releases. The stores are encrypted and
// tiered, and have every kind of non-ASCII name that worked in their release.
// test/support/write-release-deployment.ts generated them.

import { expect, test } from "bun:test";
import { join } from "node:path";
import { deployment as unicode } from "../support/release-stores/0d51ce99-deployment.ts";
import { deployment as latin1 } from "../support/release-stores/22491272-deployment.ts";
import { deployment as complete } from "../support/release-stores/a1602891-deployment.ts";
import { Deployment, hubs } from "../support/renaming/deployment.ts";
import { eventually, field } from "../support/renaming/probe.ts";
import { advanceState } from "../support/renaming/stored-state.ts";
import { mixedWord } from "../support/renaming/words.ts";
import { runProgram, serverCommand } from "../support/server-process.ts";
import { expectFormats } from "../support/stored-formats.ts";

/** The rounds of `advanceState` that the earlier release has played. */
const storedRounds = 2;

async function unpack(deployment: Deployment, archive: string): Promise<void> {
  for (const [path, file] of await new Bun.Archive(Buffer.from(archive, "base64")).files()) {
    const [kind, ...parts] = path.split("/");
    if (kind === "bucket") {
      deployment.bucket.objects.set(parts.join("/"), await file.bytes());
    } else {
      await Bun.write(join(deployment.directory, ...parts), await file.bytes());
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
  ["22491272", latin1],
  ["0d51ce99", unicode],
  ["a1602891", complete],
])(
  "a cluster of commit %s continues with all its state, whichever server leads",
  async (_, stored) => {
    const words = { name: stored.name, domain: "hub", word: mixedWord };
    await using deployment = new Deployment(words, serverCommand(), true);
    await unpack(deployment, stored.archive);
    await Promise.all(hubs.map((at) => deployment.start(at)));
    for (const at of hubs) {
      await lead(deployment, at);
      await advanceState(deployment, 2, storedRounds + 1 + at);
    }
    if (stored === complete) {
      await expectFormats(deployment);
    }
    const log = deployment.servers.map((one) => one.log()).join();
    expect(log).not.toMatch(/diverged|set aside|cannot be read|is damaged/);
    const command = ["tier", "list", "-s", deployment.url(0)];
    expect((await runProgram(command, deployment.directory, 60_000)).stdout).toContain(mixedWord);
  },
  300_000,
);
