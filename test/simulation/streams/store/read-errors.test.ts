// Whole servers run a workload while reads of their message files fail at random. An exception that
// escapes from a server fails the test.

import { expect, spyOn, test } from "bun:test";
import { unexpectedErrorText } from "../../../../src/base/input-guard.ts";
import { DiskError } from "../../../../src/base/server-error.ts";
import { defaultOptions } from "../../../../src/config/options/options.ts";
import type { Block } from "../../../../src/storage/block/block.ts";
import { SegmentList } from "../../../../src/storage/segment/segment-list.ts";
import { seeds } from "../../../support/seeds.ts";
import { get } from "../../host/simulated-http.ts";
import {
  localReplicas,
  type StoredMessage,
  untilReplicasAgree,
} from "../support/replica-comparison.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { createStream, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { idOf, ReadErrorWorkload, streams } from "./read-error-workload.ts";

const monitorPort = 8222;
const rounds = 24;

type Topology = "standalone" | "R1" | "R3";

const isMessageFile = (path: string): boolean => /\/messages\/.*\.log$/.test(path);

class ReadErrorRun {
  readonly cluster: StreamCluster;
  readonly #seed: number;
  readonly #topology: Topology;
  readonly #servers: readonly number[];
  readonly #workload: ReadErrorWorkload;
  readonly #complaints: (readonly string[])[] = [];
  /** The percentage of reads that fail. */
  #errorRate = 0;

  constructor(topology: Topology, seed: number) {
    this.cluster = new StreamCluster(seed, []);
    this.#seed = seed;
    this.#topology = topology;
    this.#servers = topology === "standalone" ? [0] : [0, 1, 2];
    this.#workload = new ReadErrorWorkload(this.cluster, topology === "R3" ? 3 : 1);
    // The workload uses only the first client.
    this.cluster.client(1).close();
    this.cluster.client(2).close();
  }

  async run(): Promise<void> {
    const { cluster } = this;
    const { random } = cluster.simulation;
    this.#startAll();
    await untilHealthy(cluster);
    await this.#workload.create();
    await this.#restart(this.#seed % 2 === 0);
    await untilHealthy(cluster);
    using _evictions = this.#evictBlocks();
    for (let round = 0; round < rounds; round++) {
      this.#errorRate = random.pick([3, 10, 30, 100]);
      await Promise.all([this.#workload.round(), this.#monitor(), this.#scale(round)]);
    }
    if (this.#seed % 4 === 3) {
      this.#errorRate = 10;
      await this.#restart(false);
      await cluster.pause(3000);
      await this.#workload.round();
      await this.#monitor();
    }
    this.#errorRate = 0;
    // An unreplicated stream that could not be opened stays offline until the next start.
    if (this.#complaints.flat().some((line) => line.includes("Error recreating stream"))) {
      await this.#restart(false);
    }
    await this.#verify();
  }

  #fails(): boolean {
    return this.#errorRate > 0 && this.cluster.simulation.random.below(100) < this.#errorRate;
  }

  /**
   * A server's cache would soon contain all of these small streams. This makes a lookup fail as if
   * its block had been evicted and could not be read again, unless the block is unwritten or is the
   * one that the stream used last.
   */
  #evictBlocks(): Disposable {
    const { blockOf } = SegmentList.prototype;
    const lastUsed = new WeakMap<SegmentList, Block | null>();
    const fails = (): boolean => this.#fails();
    return spyOn(SegmentList.prototype, "blockOf").mockImplementation(function (
      this: SegmentList,
      sequence,
    ) {
      const block = blockOf.call(this, sequence);
      if (block !== null && !block.isPinned && block !== lastUsed.get(this) && fails()) {
        throw new DiskError("EIO", "read: input/output error");
      }
      lastUsed.set(this, block);
      return block;
    });
  }

  #startAll(): void {
    const { cluster } = this;
    const alone = this.#topology === "standalone" ? { cluster: defaultOptions.cluster } : {};
    for (const at of this.#servers) {
      cluster.machine(at).disk.fault = (action, path) =>
        action === "read" && isMessageFile(path) && this.#fails() ? "EIO" : null;
      cluster.start(at, { ...alone, http: { host: "0.0.0.0", port: monitorPort } });
      this.#complaints.push(cluster.complaintsOf(at));
    }
  }

  /** Damages only records that another replica has, or that the workload does not rely on. */
  async #restart(damages: boolean): Promise<void> {
    const { cluster } = this;
    const { random } = cluster.simulation;
    await Promise.all(this.#servers.map((at) => cluster.stop(at)));
    const damaged = this.#topology === "R3" ? ["LOG", "KV", "MIX", "WORK"] : ["MIX"];
    for (const stream of damages ? damaged : []) {
      const places: string[] = [];
      const { id } = random.pick(this.#workload.of(stream).slice(-20, -5));
      const isMeant = (path: string): boolean => path.includes(`/${stream}/messages/0`);
      for (const at of this.#topology === "R3" ? [random.below(3)] : this.#servers) {
        places.push(cluster.damage(at, isMeant, `${id} `));
      }
      expect(places.join()).toContain(stream);
    }
    for (const at of this.#servers) {
      cluster.kill(at);
    }
    this.#startAll();
  }

  async #monitor(): Promise<void> {
    const { simulation } = this.cluster;
    const { network } = simulation.machine("10.0.2.1").begin();
    const host = this.cluster.machine(simulation.random.pick(this.#servers)).address;
    const path = simulation.random.pick([
      "/jsz?accounts=1&streams=1&consumers=1&config=1",
      "/metrics",
      "/healthz?details=1",
    ]);
    const response = await get(network, { host, port: monitorPort }, path);
    expect(response?.body, path).toMatch(/./);
  }

  /** New replicas are filled from snapshots. */
  async #scale(round: number): Promise<void> {
    if (this.#topology !== "standalone" && round % 8 === 4) {
      const stream = this.cluster.simulation.random.pick(["LOG", "KV", "WORK"]);
      const replicas = this.cluster.simulation.random.pick([1, 2]);
      // A single remaining replica could be the one whose damage is not repaired yet.
      const isDamaged = this.#topology === "R3" && this.#seed % 2 === 0;
      await this.#workload.scale(stream, isDamaged ? 2 : replicas);
      await this.cluster.pause(500);
      await this.#workload.scale(stream, 3);
    }
  }

  async #verify(): Promise<void> {
    const { cluster } = this;
    const workload = this.#workload;
    // Ends the schedule, so that the replicas can be compared.
    await cluster.ask(0, "mix.schedule.one", "", ({ body }) => /"seq":[1-9]/.exec(body));
    await untilHealthy(cluster, this.#topology === "R3" ? cluster.alive : []);
    await this.#drain();
    // A replica that was filled from a snapshot does not know `last_ts` if the last message had
    // been removed.
    await cluster.ask(0, "work.a", "last", succeeded);
    await this.#drain();
    const stored = new Map<string, readonly StoredMessage[]>();
    const names = Object.keys(streams).filter((name) => name !== "MIX" || this.#mixMayAgree);
    await Promise.all(
      names.map(async (name) => stored.set(name, await untilReplicasAgree(cluster, name))),
    );
    const idsIn = (name: string): string[] => stored.get(name)?.map(({ body }) => idOf(body)) ?? [];
    const ids = (name: string): string[] => workload.of(name).map(({ id }) => id);
    const lastValues = new Map(workload.of("KV").map((value) => [value.subject, value]));
    expect(idsIn("LOG")).toEqual(expect.arrayContaining(ids("LOG")));
    expect(idsIn("MIRROR")).toEqual(idsIn("LOG"));
    expect(idsIn("SOURCE")).toEqual(idsIn("LOG"));
    for (const [key, { sequence, id }] of lastValues) {
      // A publish whose reply timed out may have replaced the last acknowledged value.
      const last = stored.get("KV")?.findLast(({ subject }) => subject === key);
      expect(last !== undefined && (last.sequence > sequence || idOf(last.body) === id), key).toBe(
        true,
      );
    }
    expect(idsIn("KV").length).toBeLessThanOrEqual(lastValues.size * 3);
    expect([...workload.finished, ...idsIn("DEAD")]).toEqual(expect.arrayContaining(ids("WORK")));
    const mixed = stored.get("MIX") ?? [];
    expect(mixed.filter(({ sequence }) => workload.deleted.includes(sequence))).toEqual([]);
    const log = this.#complaints.flat();
    expect(log.filter((line) => line.includes(unexpectedErrorText))).toEqual([]);
    expect(log.join("\n")).toContain("messages are temporarily unreadable");
  }

  async #drain(): Promise<void> {
    for (let pulls = 0; pulls < 30 && this.#unfinished().length > 0; pulls++) {
      await this.#workload.pullAll(1, 100);
      await this.cluster.pause(1000);
    }
    expect(this.#unfinished()).toEqual([]);
  }

  /** An unreplicated stream reports a damaged message as lost permanently. */
  get #mixMayAgree(): boolean {
    return this.#topology === "R3" || this.#seed % 2 === 1;
  }

  /** Describes the deliveries and removals that have not happened yet. */
  #unfinished(): readonly string[] {
    const workload = this.#workload;
    const undelivered = (stream: string, consumer: string, filter: RegExp): string[] =>
      workload
        .of(stream)
        .filter(({ subject }) => filter.test(subject))
        .filter(({ id }) => !workload.delivered.get(`${stream}.${consumer}`)?.has(id))
        .map(({ sequence }) => `${stream}.${consumer} has not delivered ${sequence}`);
    const counts = (name: string): number[] =>
      [...localReplicas(this.cluster, name).values()].map(({ store }) => store.state.messages);
    const [logged] = counts("LOG");
    const expected = { WORK: 0, INTEREST: 0, MIRROR: logged, SOURCE: logged };
    return [
      ...undelivered("LOG", "PULL", /\.[abc]$/),
      ...undelivered("LOG", "PUSH", /./),
      ...undelivered("INTEREST", "PULL", /\.[ab]$/),
      ...undelivered("INTEREST", "OTHER", /./),
      ...Object.entries(expected)
        .filter(([name, count]) => counts(name).some((messages) => messages !== count))
        .map(([name, count]) => `${name} has ${counts(name)} messages instead of ${count}`),
    ];
  }
}

function chosenRuns(): readonly (readonly [Topology, number])[] {
  const topologies = ["standalone", "R1", "R3"] as const;
  const firstSeeds = { standalone: 3, R1: 4, R3: 2 };
  return topologies.flatMap((topology) =>
    seeds(1, firstSeeds[topology]).map((seed) => [topology, seed] as const),
  );
}

test.each(chosenRuns())(
  "read errors cause no crash, wrong reply or lost message (%s, seed %d)",
  async (topology, seed) => {
    const run = new ReadErrorRun(topology, seed);
    await run.cluster.play(() => run.run());
  },
  120_000,
);

test("a stream keeps its messages if it cannot be opened again while it is scaled up", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { num_replicas: 1 });
    await publish(cluster, 0, "S", ["one", "two"]);
    const [owner = 0] = localReplicas(cluster, "S").keys();
    const { disk } = cluster.machine(owner);
    disk.fault = (action, path) => (action === "read" && isMessageFile(path) ? "EIO" : null);
    const scaled = { name: "S", subjects: ["s"], num_replicas: 3 };
    await cluster.client(0).request("$JS.API.STREAM.UPDATE.S", JSON.stringify(scaled));
    await cluster.pause(10_000);
    expect(await healthOf(cluster, owner)).not.toBe("ok");
    const errors = cluster.complaintsOf(owner).filter((line) => line.includes("cannot be opened"));
    expect(errors[0]).toContain("input/output error");
    expect(errors.length).toBeLessThan(20);
    disk.fault = () => null;
    await untilHealthy(cluster);
    const messages = await untilReplicasAgree(cluster, "S");
    expect(messages.map(({ body }) => body)).toEqual(["one", "two"]);
  });
});

test.each([
  ["before", false],
  ["after", true],
])(
  "an acknowledged message that recovery could not read is removed if the disk recovers %s the stream starts",
  async (_, outlastsStart) => {
    const cluster = new StreamCluster(2);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 1, retention: "interest" });
      const [owner = 0] = localReplicas(cluster, "S").keys();
      const client = cluster.client(owner);
      const count = (): number | undefined =>
        localReplicas(cluster, "S").get(owner)?.store.state.messages;
      for (const name of ["a", "b"]) {
        const config = { durable_name: name, ack_policy: "explicit", filter_subject: "s" };
        const request = { stream_name: "S", config };
        await cluster.ask(client, `$JS.API.CONSUMER.CREATE.S.${name}`, request, succeeded);
      }
      await publish(cluster, owner, "S", ["acknowledged", "pending"]);
      const acks: string[] = [];
      client.subscribe("jobs", ({ reply }) => acks.push(reply));
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.a", "1", "jobs");
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.b", "1", "jobs");
      await cluster.pause(100);
      using unreadable = spyOn(SegmentList.prototype, "blockOf").mockImplementation(() => {
        throw new DiskError("EIO", "read: input/output error");
      });
      const confirmations = await Promise.all(acks.map((ack) => client.request(ack, "+ACK")));
      expect(confirmations.map((reply) => reply?.headers)).toEqual(["", ""]);
      for (const at of [0, 1, 2]) {
        await cluster.stop(at);
        cluster.kill(at);
      }
      // Without a meta leader, the server starts the recovered stream only after five seconds.
      cluster.start(owner);
      await cluster.pause(1000);
      expect(count()).toBe(2);
      if (!outlastsStart) {
        unreadable.mockRestore();
        await cluster.pause(11_000);
      }
      for (const at of [0, 1, 2].filter((other) => other !== owner)) {
        cluster.start(at);
      }
      await untilHealthy(cluster);
      unreadable.mockRestore();
      await cluster.pause(11_000);
      const messages = await untilReplicasAgree(cluster, "S");
      expect(messages.map(({ body }) => body)).toEqual(["pending"]);
    });
  },
);
