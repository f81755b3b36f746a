// Tests all stream features while leaders step down, are killed, or lose power or their disk.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { fastBatches } from "./fast-batch-story.ts";
import { allStories, World } from "./feature-stories.ts";

const only = process.env["MIDGE_STORY"];
/** Half of the simulated clusters use encryption and a domain. */
const special = { key: "secret", domain: "hub" };
const rounds = 2;

async function play(cluster: StreamCluster, history: string[]): Promise<void> {
  const world = new World(cluster);
  const { random } = cluster.simulation;
  const stories = [...allStories(), fastBatches()].filter(
    ({ name }) => only === undefined || name === only,
  );
  for (const { name, config } of stories) {
    await world.api(`STREAM.CREATE.${name}`, { name, num_replicas: 3, storage: "file", ...config });
  }
  for (const story of stories) {
    await story.begin?.(world);
  }
  for (let round = 0; round < rounds; round++) {
    for (const story of stories) {
      history.push(`step ${story.name}`);
      await story.step(world);
    }
    const way = random.pick(["stepdown", "kill", "power", "wipe"] as const);
    const { name } = random.pick(stories);
    const info = await world.api<{ cluster: { leader: string } }>(`STREAM.INFO.${name}`);
    const leader = cluster.at(info.cluster.leader);
    history.push(`${way} ${leader}, who leads ${name}`);
    if (way === "stepdown") {
      for (const story of stories) {
        await cluster.client(leader).request(`$JS.API.STREAM.LEADER.STEPDOWN.${story.name}`);
      }
      continue;
    }
    if (way === "kill") {
      cluster.kill(leader);
    } else if (way === "wipe") {
      // Wait until the Raft logs are trimmed.
      await cluster.pause(12_000);
      cluster.wipe(leader);
    } else {
      cluster.losePower(leader);
    }
    for (const story of stories) {
      history.push(`step ${story.name}`);
      await story.step(world);
    }
    cluster.start(leader);
    // A server with a new disk must first receive snapshots of all streams.
    await cluster.pause(way === "wipe" ? 15_000 : 3000);
  }
  for (const story of stories) {
    history.push(`check ${story.name}`);
    await story.check(world);
  }
  expect(cluster.alive).toHaveLength(3);
}

test("stream features keep working across leader changes", async () => {
  for (const seed of seeds(1, 2)) {
    const isSpecial = seed % 2 === 0;
    const cluster = new StreamCluster(seed, undefined, isSpecial ? special : {});
    const history: string[] = [];
    try {
      await cluster.play(() => play(cluster, history));
    } catch (failure) {
      const told = `seed ${seed}: ${String(failure)}\n${history.join("\n")}`;
      throw new Error(told, { cause: failure });
    }
  }
}, 600_000);
