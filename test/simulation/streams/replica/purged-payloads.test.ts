// Within 30 seconds of a stream's deletion or complete purge, its payloads are in no file of any
// server, and the other streams keep their messages.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  expectMessages,
  filesOf,
  filesWith,
  lead,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const secret = "CARD-4111-1111";
const servers = [0, 1, 2];

const readable = (cluster: StreamCluster): readonly string[] =>
  servers.flatMap((at) => filesWith(cluster, at, secret).map((path) => `${at}: ${path}`));

const request = (cluster: StreamCluster, verb: string, body: object | "" = ""): Promise<string> =>
  cluster.ask(0, `$JS.API.STREAM.${verb}.S`, body, succeeded);

async function storeSecret(cluster: StreamCluster, config: object): Promise<void> {
  await createStream(cluster, "S", config);
  await createStream(cluster, "IDLE", { num_replicas: 3 });
  await publish(cluster, 0, "IDLE", ["kept"]);
  await publish(cluster, 0, "S", ["before", secret, "after"]);
  await cluster.pause(1500);
  expect(readable(cluster)).not.toEqual([]);
}

function losePower(cluster: StreamCluster): void {
  for (const at of servers) {
    cluster.losePower(at);
  }
  for (const at of servers) {
    cluster.start(at);
  }
}

const cases = ["PURGE", "DELETE"].flatMap((verb) => [
  [verb, 1, "file"] as const,
  [verb, 3, "file"] as const,
  [verb, 3, "memory"] as const,
]);

test.each(cases)("%s leaves no payload of an R%d %s stream", async (verb, replicas, storage) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await storeSecret(cluster, { num_replicas: replicas, storage });
    // The request just misses a rewrite of the journal.
    await cluster.pause(4000);
    await request(cluster, verb);
    await cluster.pause(29_000);
    expect(readable(cluster)).toEqual([]);
    await expectMessages(cluster, 1, "IDLE", ["kept"]);
  });
});

test.each(cases)(
  "%s of an R%d %s stream is completed after all servers lose power",
  async (verb, replicas, storage) => {
    for (const seed of seeds(4)) {
      const cluster = new StreamCluster(seed);
      const isKept = verb === "PURGE" && storage === "file";
      await cluster.play(async () => {
        await storeSecret(cluster, { num_replicas: replicas, storage });
        await request(cluster, verb);
        await publish(cluster, 0, "S", isKept ? ["later"] : []);
        await cluster.pause((seed * 5300) % 23_000);
        losePower(cluster);
        await cluster.pause(29_000);
        expect(readable(cluster), `seed ${seed}`).toEqual([]);
        await expectMessages(cluster, 1, "IDLE", ["kept"]);
        if (isKept) {
          const { state } = JSON.parse(await request(cluster, "INFO"));
          expect(state).toMatchObject({ messages: 1, first_seq: 4 });
        }
      });
    }
  },
  600_000,
);

test.each(["PURGE", "DELETE"])("a server that has missed a %s erases its copy", async (verb) => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    await storeSecret(cluster, { num_replicas: 3 });
    await lead(cluster, 0, "S");
    await cluster.stop(2);
    await request(cluster, verb);
    await cluster.pause(29_000);
    expect(readable(cluster).filter((path) => !path.startsWith("2:"))).toEqual([]);
    cluster.start(2);
    await untilHealthy(cluster);
    await cluster.pause(29_000);
    expect(readable(cluster)).toEqual([]);
  });
});

test("frequent purges share the rewrites of the journal, and do not postpone them", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    await storeSecret(cluster, { num_replicas: 3 });
    for (let round = 0; round < 100; round++) {
      await request(cluster, "PURGE");
      await publish(cluster, 0, "S", ["later"]);
      await cluster.pause(250);
    }
    expect(readable(cluster)).toEqual([]);
    const numbers = [...filesOf(cluster, 0, /\.raft$/).keys()].map((path) => path.slice(-15, -5));
    expect(Math.max(...numbers.map(Number))).toBeLessThanOrEqual(4);
  });
});

test("a partial purge rewrites no file", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await storeSecret(cluster, { num_replicas: 3 });
    const before = readable(cluster);
    await request(cluster, "PURGE", { keep: 1 });
    await cluster.pause(29_000);
    expect(readable(cluster)).toEqual(before);
  });
});
