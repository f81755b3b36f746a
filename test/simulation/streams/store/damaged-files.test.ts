// Damages each kind of file that a clustered server writes, in each way, and checks that the server
// recovers without an operator. The table in docs/internals/storage.md describes the same kinds.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  expectMessages,
  filesOf,
  lead,
  overwrite,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

/** The server whose files are damaged. It has a replica of R3 and the only replica of R1. */
const victim = 1;

interface FileKind {
  readonly pattern: RegExp;
  /** The file exists only after a crash. */
  readonly needsCrash?: boolean;
}

const healed: Record<string, FileKind> = {
  "small-file journal": { pattern: /jetstream\/\.files\.\d$/, needsCrash: true },
  "lock and clean-shutdown marker": { pattern: /jetstream\/\.(?:lock|clean)$/ },
  "stored stream configuration": { pattern: /streams\/\w+\/meta$/ },
  "replica marker": { pattern: /streams\/\w+\/replica$/ },
  key: { pattern: /\/key$/ },
  "copy of a key": { pattern: /\/key\.copy$/ },
  "message index": { pattern: /messages\/index$/ },
  "journal segment": { pattern: /\.raft$/ },
  "journal watermark": { pattern: /journal\.watermark$/ },
  "founding record": { pattern: /meta\/founding$/ },
  "meta snapshot": { pattern: /meta\/M-\w+\/meta$/ },
  "replica progress and consumers": { pattern: /jetstream-cluster\/replicas\// },
};

/**
 * No peer has a copy of these. The stream of each keeps its messages, and its consumer delivers
 * them again rather than skip them.
 */
const unreplicated: Record<string, FileKind> = {
  "consumer state": { pattern: /R1\/consumers\/C\/state\.\d$/ },
  "initial consumer state": { pattern: /R1\/consumers\/C\/first$/ },
  "source positions": { pattern: /\/origins\.\d$/ },
  "ids of removed messages": { pattern: /\/ids\.\d$/ },
  "scrubber position": { pattern: /\/\.scrub$/ },
};

const consumerConfiguration = /R1\/consumers\/C\/meta$/;

/** Message segments and redo files have tests of their own. */
const knownFiles = [
  ...Object.values({ ...healed, ...unreplicated }).map(({ pattern }) => pattern),
  consumerConfiguration,
  /jetstream\/\.redo\.\d$/,
  /messages\/(?:\d+\.log|lost)$/,
];

const harms: Record<string, (bytes: Uint8Array) => Uint8Array | null> = {
  flipped: (bytes) => {
    const at = bytes.findLastIndex((byte) => byte !== 0) >> 1;
    return bytes.length === 0 ? Uint8Array.of(1) : bytes.with(at, (bytes[at] ?? 0) ^ 16);
  },
  truncated: (bytes) => bytes.subarray(0, bytes.length >> 1),
  emptied: () => new Uint8Array(0),
  missing: () => null,
};

function damage(
  cluster: StreamCluster,
  at: number,
  pattern: RegExp,
  harm: (bytes: Uint8Array) => Uint8Array | null,
): void {
  const paths = [...filesOf(cluster, at, /^\/data\//).keys()];
  expect(paths.filter((path) => !knownFiles.some((known) => known.test(path)))).toEqual([]);
  const files = filesOf(cluster, at, pattern);
  expect(files.size).toBeGreaterThan(0);
  for (const [path, bytes] of files) {
    overwrite(cluster, at, path, harm(bytes));
  }
}

/** Only the victim has the tag that R1 asks for. */
function start(cluster: StreamCluster): void {
  cluster.start(victim, { serverTags: ["victim"] });
}

async function newCluster(
  seed: number,
  story: (cluster: StreamCluster) => Promise<void>,
): Promise<void> {
  const cluster = new StreamCluster(seed, [0, 2], { key: "a key", cipher: "aes" });
  await cluster.play(async () => {
    start(cluster);
    await untilHealthy(cluster);
    await createStream(cluster, "R3", { num_replicas: 3 });
    await createStream(cluster, "R1", { placement: { tags: ["victim"] } });
    await story(cluster);
  });
}

/** Leaves a meta snapshot and a progress file, which the compacted logs can no longer replace. */
async function fill(cluster: StreamCluster, bodies: readonly string[]): Promise<void> {
  for (const stream of ["R1", "R3"]) {
    const consumer = { stream_name: stream, config: { durable_name: "C" } };
    await cluster.ask(0, `$JS.API.CONSUMER.CREATE.${stream}.C`, consumer, succeeded);
    await publish(cluster, 0, stream, bodies);
    await cluster.client(0).request(`$JS.API.CONSUMER.MSG.NEXT.${stream}.C`, "1");
  }
  await createStream(cluster, "GONE", { num_replicas: 3 });
  await cluster.ask(0, "$JS.API.STREAM.DELETE.GONE", "", succeeded);
  await cluster.pause(13_000);
}

test.each(Object.entries(harms))(
  "a server heals itself when any kind of file is %s",
  async (_, harm) => {
    await newCluster(101, async (cluster) => {
      const bodies = ["x".repeat(20_000)];
      await fill(cluster, bodies);
      for (const [kind, { pattern, needsCrash }] of Object.entries(healed)) {
        if (needsCrash) {
          cluster.kill(victim);
        } else {
          await cluster.stop(victim);
          cluster.kill(victim);
        }
        damage(cluster, victim, pattern, harm);
        start(cluster);
        await untilHealthy(cluster, [victim]).catch((failure: unknown) => {
          throw new Error(`${kind}: ${String(failure)}`);
        });
        bodies.push(kind);
        for (const stream of ["R1", "R3"]) {
          await publish(cluster, 0, stream, [kind]);
          await lead(cluster, victim, stream);
          const info = await cluster.ask(0, `$JS.API.CONSUMER.INFO.${stream}.C`, "", succeeded);
          expect({ kind, ...JSON.parse(info) }).toMatchObject({
            kind,
            delivered: { stream_seq: 1 },
            num_pending: bodies.length - 1,
          });
        }
      }
      for (const stream of ["R1", "R3"]) {
        await expectMessages(cluster, victim, stream, bodies);
      }
      expect([...filesOf(cluster, victim, /aside/).keys()]).toEqual([]);
    });
  },
  120_000,
);

test.each(Object.entries(harms))(
  "no message is lost or skipped when a file that no peer has is %s",
  async (_, harm) => {
    await newCluster(105, async (cluster) => {
      const placement = { tags: ["victim"] };
      await createStream(cluster, "COPY", { placement, sources: [{ name: "R1" }] });
      await createStream(cluster, "LAST", { placement, max_msgs: 1 });
      for (const id of ["1", "2"]) {
        await cluster.client(0).request("last", id, `Nats-Msg-Id: ${id}\r\n`);
      }
      const bodies = ["a", "b"];
      await fill(cluster, bodies);
      const restartWith = async (pattern: RegExp): Promise<void> => {
        await cluster.stop(victim);
        cluster.kill(victim);
        // The scrubber leaves its position only if it is interrupted.
        overwrite(
          cluster,
          victim,
          "/data/jetstream/.scrub",
          new TextEncoder().encode("1 /data/jetstream"),
        );
        damage(cluster, victim, pattern, harm);
        start(cluster);
        await untilHealthy(cluster, [victim]);
      };
      for (const [kind, { pattern }] of Object.entries(unreplicated)) {
        await restartWith(pattern);
        bodies.push(kind);
        await publish(cluster, 0, "R1", [kind]);
        const info = JSON.parse(await cluster.ask(0, "$JS.API.CONSUMER.INFO.R1.C", "", succeeded));
        expect(info.num_pending).toBeGreaterThanOrEqual(bodies.length - 1);
      }
      await restartWith(consumerConfiguration);
      expect(cluster.complaintsOf(victim).join()).toContain(
        "consumers/C/meta is missing or damaged",
      );
      const health = await cluster
        .administrator(victim)
        .request("$SYS.REQ.SERVER.PING.HEALTHZ", JSON.stringify({ tags: ["victim"] }));
      expect(JSON.parse(health?.body ?? "").data.warnings).toMatchObject([
        { type: "CONSUMER", stream: "R1", consumer: "C" },
      ]);
      await cluster.pause(3000);
      for (const stream of ["R1", "COPY"]) {
        await expectMessages(cluster, victim, stream, bodies);
      }
    });
  },
  120_000,
);

test.each([
  ["new", ["c", "d"]],
  ["last", ["b", "c", "d"]],
  ["last_per_subject", ["c", "d"]],
] as const)(
  "a consumer with deliver policy %s skips no later message after losing its state",
  async (policy, expected) => {
    await newCluster(107, async (cluster) => {
      await publish(cluster, 0, "R1", ["a", "b"]);
      await cluster.pause(10);
      const config = { durable_name: "C", deliver_policy: policy, filter_subject: "r1" };
      await cluster.ask(
        0,
        "$JS.API.CONSUMER.CREATE.R1.C",
        { stream_name: "R1", config },
        succeeded,
      );
      await publish(cluster, 0, "R1", ["c", "d"]);
      await cluster.stop(victim);
      cluster.kill(victim);
      damage(cluster, victim, /R1\/consumers\/C\/(first|state\.\d)$/, () => null);
      start(cluster);
      await untilHealthy(cluster, [victim]);
      const info = JSON.parse(await cluster.ask(0, "$JS.API.CONSUMER.INFO.R1.C", "", succeeded));
      expect(info.num_pending).toBe(expected.length);
      const bodies: string[] = [];
      await cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.R1.C", "5", ({ body }) => {
        bodies.push(body);
        return body === "d";
      });
      expect(bodies).toEqual([...expected]);
      expect(cluster.complaintsOf(victim).join()).toContain("has lost its state");
    });
  },
  120_000,
);

test.each(Object.entries(harms))(
  "a replica still detects duplicates after its ids file is %s",
  async (_, harm) => {
    await newCluster(106, async (cluster) => {
      await createStream(cluster, "LAST", { num_replicas: 3, max_msgs: 1 });
      const send = async (id: number): Promise<string | undefined> =>
        (await cluster.client(0).request("last", "x".repeat(2000), `Nats-Msg-Id: ${id}\r\n`))?.body;
      // Each pause ends with a checkpoint of the ids and an empty log. The first checkpoint is in
      // the middle of the file.
      for (const ids of [
        Array.from({ length: 30 }, (_item, id) => id),
        Array.from({ length: 9 }, (_item, id) => 30 + id),
      ]) {
        for (const id of ids) {
          await send(id);
        }
        await cluster.pause(13_000);
      }
      await cluster.stop(victim);
      damage(cluster, victim, /\/ids\.\d$/, harm);
      start(cluster);
      await untilHealthy(cluster);
      await lead(cluster, victim, "LAST");
      for (let id = 0; id < 39; id++) {
        expect(await send(id)).toContain('"duplicate"');
      }
    });
  },
);

test.each(Object.entries(harms))(
  "a stream that was deleted while its replica marker was %s leaves no files",
  async (_, harm) => {
    await newCluster(102, async (cluster) => {
      await publish(cluster, 0, "R3", ["a"]);
      await cluster.stop(victim);
      damage(cluster, victim, /R3\/replica$/, harm);
      await cluster.ask(0, "$JS.API.STREAM.DELETE.R3", "", succeeded);
      start(cluster);
      await untilHealthy(cluster);
      await cluster.pause(3000);
      expect([...filesOf(cluster, victim, /R3/).keys()]).toEqual([]);
      expect(
        JSON.parse(await cluster.ask(0, "$JS.API.STREAM.NAMES", "", succeeded)).streams,
      ).toEqual(["R1"]);
    });
  },
);

test.each([
  "jetstream-cluster",
  "jetstream-cluster/meta",
  "jetstream-cluster/replicas",
  "jetstream/$G/streams/R3",
])(
  "a server heals itself when the directory %s is missing, and keeps one copy of each stream",
  async (directory) => {
    await newCluster(103, async (cluster) => {
      const bodies = ["x".repeat(20_000)];
      await fill(cluster, bodies);
      await cluster.stop(victim);
      cluster.kill(victim);
      cluster.machine(victim).disk.removeDirectory(`/data/${directory}`);
      start(cluster);
      await untilHealthy(cluster, [victim]);
      await cluster.pause(4000);
      for (const stream of ["R1", "R3"]) {
        await expectMessages(cluster, victim, stream, bodies);
      }
      expect(filesOf(cluster, victim, /messages\/\d+\.log$/).size).toBe(2);
    });
  },
);

test.each([/meta\/M-\w+\/meta$/, /meta\/founding$/])(
  "a cluster of one server keeps its streams when %p is damaged",
  async (pattern) => {
    const cluster = new StreamCluster(104, []);
    await cluster.play(async () => {
      cluster.start(0, noRoutes);
      await createStream(cluster, "S", {});
      await publish(cluster, 0, "S", ["a"]);
      await createStream(cluster, "GONE", {});
      await cluster.ask(0, "$JS.API.STREAM.DELETE.GONE", "", succeeded);
      await cluster.pause(13_000);
      cluster.kill(0);
      damage(cluster, 0, pattern, (bytes) => bytes.subarray(1));
      cluster.start(0, noRoutes);
      await untilHealthy(cluster);
      await createStream(cluster, "T", {});
      await expectMessages(cluster, 0, "S", ["a"]);
    });
  },
);
