// Tests streams against failures known from other systems. Each file in scenarios/ is one case with
// its expected transcript. Cases that only need a Raft group are in test/simulation/raft/scenarios.
// MIDGE_TRANSCRIPTS=write regenerates the transcripts.

import { expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fixedSeed } from "../../support/seed-settings.ts";
import { ScenarioPlayer } from "./scenario-player.ts";
import { StreamCluster } from "./support/stream-cluster.ts";

const directory: string = join(import.meta.dir, "scenarios");
const isWriting: boolean = process.env["MIDGE_TRANSCRIPTS"] === "write";
/**
 * All scenarios share one cluster, because starting the servers takes longer than running a
 * scenario. The transcripts record the timing of one seed, such as the order of redeliveries.
 */
const cluster: StreamCluster = new StreamCluster(fixedSeed(1));

for (const [at, file] of readdirSync(directory).sort().entries()) {
  const path = join(directory, file);
  const text = readFileSync(path, "utf8");
  const [title = ""] = text.split("\n");
  test(title.replace(/^# /, ""), async () => {
    const stream = `S${at}`;
    await cluster.play(async () => {
      const told = await new ScenarioPlayer(cluster, stream).play(text);
      // The stream is deleted first, so that a wrong transcript does not fail later scenarios too.
      await cluster.ask(cluster.alive[0] ?? 0, `$JS.API.STREAM.DELETE.${stream}`, "", () => true);
      if (isWriting) {
        writeFileSync(path, told);
      }
      expect(told).toBe(isWriting ? told : text);
    });
  }, 60_000);
}
