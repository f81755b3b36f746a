// Compares wildcard purges with a plain list of subjects on every replica, and bounds the records
// that they search.

import { describe, expect, test } from "bun:test";
import type { MessageStore } from "../../../../src/jetstream/store/message-store.ts";
import { SimulatedRandom } from "../../host/simulated-random.ts";
import { LargeStream } from "../support/large-stream.ts";
import { localReplicas } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const size = 40_000;
const batchSize = 2000;
/** The bytes of "é", because the simulated client sends one byte for each character. */
const e = "\xc3\xa9";

interface Purge {
  readonly filter: string;
  readonly keep?: number;
  readonly seq?: number;
}

class ModelledStream {
  readonly stream: LargeStream;
  /** The subjects of the remaining messages, by sequence. */
  readonly #subjects: Map<number, string> = new Map();
  readonly #replicas: number;
  #last = 0;

  constructor(seed: number, storage: string, replicas: number) {
    this.#replicas = replicas;
    this.stream = new LargeStream(new StreamCluster(seed), 0, { storage, num_replicas: replicas });
  }

  get stores(): MessageStore[] {
    return [...localReplicas(this.stream.cluster, "S").values()].map(({ store }) => store);
  }

  async publish(count: number, subjectOf: (sequence: number) => string): Promise<void> {
    const { cluster } = this.stream;
    for (let left = count; left > 0; left -= batchSize) {
      const subjects = Array.from({ length: batchSize }, (_, at) => subjectOf(this.#last + 1 + at));
      for (const subject of subjects) {
        this.#subjects.set(++this.#last, subject);
      }
      cluster.client(0).publishAll(subjects, "x");
      await cluster.pause(100);
    }
    await cluster.pause(1000);
  }

  matches(filter: string): number[] {
    const source = filter.replaceAll(".", "\\.").replaceAll("*", "[^.]+").replace(">", ".+");
    const pattern = new RegExp(`^${source}$`);
    return [...this.#subjects].filter(([, subject]) => pattern.test(subject)).map(([at]) => at);
  }

  async remove(seq: number): Promise<void> {
    if (this.#subjects.delete(seq)) {
      await this.stream.api("STREAM.MSG.DELETE.S", { seq, no_erase: true });
    }
  }

  async purge(request: Purge): Promise<void> {
    const { filter, keep = 0, seq = Infinity } = request;
    const matches = this.matches(filter).filter((sequence) => sequence < seq);
    const purged = Math.max(0, matches.length - keep);
    for (const sequence of matches.slice(0, purged)) {
      this.#subjects.delete(sequence);
    }
    expect(await this.stream.api("STREAM.PURGE.S", request)).toMatchObject({ purged });
    await this.stream.cluster.pause(1000);
    const all = Array.from({ length: this.#last }, (_, at) => at + 1);
    expect(this.stores).toHaveLength(this.#replicas);
    for (const store of this.stores) {
      expect(all.filter((at) => store.isPresent(at) !== this.#subjects.has(at))).toEqual([]);
      expect(store.state.subjects).toBe(new Set(this.#subjects.values()).size);
    }
  }
}

describe.each([
  ["file", 1, 1],
  ["file", 3, 2],
  ["memory", 1, 3],
  ["memory", 3, 4],
])("a %s stream with %d replicas (seed %d)", (storage, replicas, seed) => {
  test("keeps the same messages as the model after random purges", async () => {
    const model = new ModelledStream(seed, storage, replicas);
    const { stream } = model;
    const random = new SimulatedRandom(seed);
    const subjectOf = (sequence: number): string =>
      `s.${random.below(70)}.${random.below(12)}.${random.isOne(3) ? sequence : "shared"}`;
    await stream.cluster.play(async () => {
      await stream.fill();
      await model.publish(size, subjectOf);
      await stream.consumer("C", { filter_subject: "s.*.*.shared" });
      for (let round = 0; round < 15; round++) {
        const [rare, common] = [random.below(70), random.below(12)];
        const filters = [
          `s.${rare}.>`,
          `*.${rare}.*.shared`,
          `s.${rare}.${common}.*`,
          `s.*.${common}.>`,
        ];
        const filter = filters[round % filters.length] ?? "";
        const matches = model.matches(filter);
        for (let left = random.below(6); left > 0; left--) {
          await model.remove(matches[random.below(matches.length + 1)] ?? 0);
        }
        const limits = [
          {},
          { keep: 1 + random.below(matches.length + 9) },
          { seq: size - random.below(size / 2) },
        ];
        await model.purge({ filter, ...limits[round % limits.length] });
        expect(await stream.api("CONSUMER.INFO.S.C")).toMatchObject({
          num_pending: model.matches("s.*.*.shared").length,
        });
        await model.publish(random.isOne(3) ? batchSize : 0, subjectOf);
      }
    });
  }, 120_000);

  test("removes dense matches without searching for each, and recovers the same state", async () => {
    const model = new ModelledStream(seed, storage, replicas);
    const { stream } = model;
    const { cluster } = stream;
    const random = new SimulatedRandom(seed);
    const states = (): unknown[] => model.stores.map(({ state }) => ({ ...state }));
    await cluster.play(async () => {
      await stream.fill();
      await model.publish(size, () => `s.${e}${random.below(5)}.${e}${random.below(3)}`);
      await stream.consumer("C", { filter_subject: `s.*.${e}1` });
      const before = model.stores.map(({ search }) => ({ search, cost: search.cost }));
      for (const request of [
        { filter: `s.${e}0.*`, seq: size / 2 },
        { filter: ">", seq: 9000 },
        { filter: `s.${e}1.*` },
      ]) {
        await model.purge(request);
      }
      for (const { search, cost } of storage === "file" ? before : []) {
        expect(search.cost - cost).toBeLessThan(size / 10);
      }
      await model.purge({ filter: `s.${e}2.${e}1`, keep: 5 });
      await model.purge({ filter: ">", keep: 9000 });
      expect(await stream.api("CONSUMER.INFO.S.C")).toMatchObject({
        num_pending: model.matches(`s.*.${e}1`).length,
      });
      const expected = states();
      for (const server of storage === "file" ? [0, 1, 2] : []) {
        cluster.kill(server);
        cluster.start(server);
        await untilHealthy(cluster);
      }
      expect(states()).toEqual(expected.map(() => expected[0]));
    });
  }, 120_000);

  test("reaches lowered limits in one pass, while messages arrive", async () => {
    const model = new ModelledStream(seed, storage, replicas);
    const { stream } = model;
    const subjectOf = (sequence: number): string => `s.${e}${sequence % 25}`;
    await stream.cluster.play(async () => {
      await stream.fill();
      await model.publish(size / 2, subjectOf);
      for (const [limits, messages] of [
        [{ max_msgs: 8000 }, 8000],
        [{ max_msgs_per_subject: 20 }, 500],
      ] as const) {
        const { config } = await stream.api("STREAM.INFO.S");
        const before = model.stores.map(({ search }) => ({ search, cost: search.cost }));
        const updated = stream.api("STREAM.UPDATE.S", Object.assign({}, config, limits));
        await stream.cluster.pause(1);
        await model.publish(batchSize, subjectOf);
        await updated;
        await stream.cluster.pause(1000);
        for (const { state } of model.stores) {
          const firstSequence = state.lastSequence - messages + 1;
          expect(state).toMatchObject({ messages, firstSequence, deleted: 0, subjects: 25 });
        }
        for (const { search, cost } of replicas === 1 ? before : []) {
          expect(search.cost - cost).toBeLessThan(10 * 8000);
        }
      }
    });
  }, 120_000);

  test("searches a few records for each scattered match, on every replica", async () => {
    const model = new ModelledStream(seed, storage, replicas);
    const gap = 125;
    await model.stream.cluster.play(async () => {
      await model.stream.fill();
      await model.publish(size, (sequence) => `s.${sequence % gap}.${sequence % 7}`);
      for (const request of [
        { filter: "s.1.*" },
        { filter: "s.2.*", keep: 200 },
        { filter: "s.3.*", seq: size - 5000 },
      ]) {
        const before = model.stores.map(({ search }) => ({ search, cost: search.cost }));
        await model.purge(request);
        for (const { search, cost } of before) {
          expect(search.cost - cost).toBeLessThan((8 * size) / gap);
        }
      }
    });
  }, 120_000);
});
