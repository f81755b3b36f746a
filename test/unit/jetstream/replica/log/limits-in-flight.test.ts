// Limits give the same result whether entries are applied at once or committed later, in any
// grouping.

import { expect, test } from "bun:test";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import type { StreamConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { seeds } from "../../../../support/seeds.ts";
import { type Headers, StreamRig, type TogetherPublished } from "../../stream/stream-rig.ts";
import { ManualCommitRig, separateEntries } from "../manual-commit-rig.ts";

/** The low five bits of the seed select the limits, so every combination is drawn. */
function limitsOf(seed: number, random: SimulatedRandom): Partial<StreamConfig> {
  const has = (bit: number): boolean => (seed & (1 << bit)) !== 0;
  return {
    allowRollup: true,
    maxMessages: has(0) ? 1 + random.below(30) : -1,
    maxBytes: has(1) ? 200 + random.below(2000) : -1,
    maxMessagesPerSubject: has(2) ? random.pick([1, 1, 2, 3, 4]) : -1,
    discard: has(3) ? "new" : "old",
    discardNewPerSubject: has(2) && has(3) && has(4),
  };
}

function publishesOf(random: SimulatedRandom, keys: number): TogetherPublished[] {
  const headers = random.pick<Headers>([
    {},
    {},
    {},
    { "Nats-Msg-Id": `${random.below(50)}` },
    { "Nats-Rollup": random.below(6) === 0 ? "all" : "sub" },
    { "Nats-Expected-Last-Subject-Sequence": "0" },
  ]);
  return Array.from({ length: 1 + random.below(random.pick([1, 3, 25])) }, () => ({
    subject: `s.${random.below(keys)}`,
    body: "x".repeat(random.below(60)),
    headers,
    reply: "acks",
  }));
}

test.each(seeds(64, 0))(
  "a replicated stream acknowledges and keeps what an unreplicated one does: seed %i",
  (seed) => {
    const random = new SimulatedRandom(seed + 1);
    const limits = limitsOf(seed, random);
    const [local, replicated] = [
      new StreamRig(limits),
      new ManualCommitRig(seed % 5 > 0 ? limits : { ...limits, ...separateEntries }),
    ];
    const [localAcks, replicatedAcks] = [local.listen("acks"), replicated.listen("acks")];
    const keys = 1 + random.below(12);
    /** The log position after each operation, and what the unreplicated stream contained then. */
    const states: [index: number, sequences: readonly number[]][] = [];
    for (let step = 0; step < 80; step++) {
      const choice = random.below(12);
      const publishes = publishesOf(random, keys);
      const sequence = 1 + random.below(local.store.state.lastSequence + 1);
      const filter = random.pick(["", "s.*", `s.${random.below(keys)}`]);
      const below = Math.min(sequence, local.store.state.lastSequence + 1);
      const isPresent = local.store.isPresent(sequence);
      for (const rig of [local, replicated]) {
        if (choice === 0) {
          rig.stream.propose({ kind: "purge", filter, below, isFew: false });
        } else if (choice === 1 && isPresent) {
          rig.stream.propose({ kind: "remove", sequence, erases: false, isAcknowledged: true });
        } else {
          rig.askTogether(publishes);
        }
        rig.time.turn();
      }
      replicated.committer.appendChanges();
      states.push([replicated.entries.length, local.sequences]);
      if (random.below(3) === 0) {
        const [index, sequences] = states.splice(0, 1 + random.below(states.length)).at(-1) ?? [];
        replicated.committer.committed(index ?? 0);
        expect({ limits, kept: replicated.sequences }).toEqual({ limits, kept: sequences ?? [] });
      }
    }
    replicated.commit();
    expect(replicated.stored()).toEqual(local.stored());
    const texts = (acks: typeof localAcks): string[] =>
      acks.map(({ body }) => new TextDecoder().decode(body));
    expect(texts(replicatedAcks)).toEqual(texts(localAcks));
  },
);

function filled(count: number): ManualCommitRig {
  const rig = new ManualCommitRig();
  for (let sent = 0; sent < count; sent += 100) {
    rig.askTogether(
      Array.from({ length: 100 }, (_, at) => ({ subject: `s.${at % 7}`, body: "", reply: "" })),
    );
  }
  rig.commit();
  return rig;
}

test("a purge that is under way proposes nothing after the leadership has ended", () => {
  const rig = filled(10_000);
  const errors: unknown[] = [];
  rig.stream.purge({ filter: "s.*", sequence: 0, keep: 0 }, (error) => errors.push(error));
  rig.time.turn();
  rig.committer.committed(rig.entries.length);
  rig.committer.abandon();
  const proposed = rig.entries.length;
  for (let turn = 0; turn < 100; turn++) {
    rig.time.turn();
  }
  expect(rig.entries.length).toBe(proposed);
  expect(errors).toEqual([expect.objectContaining({ code: 500 })]);
});

test("a committed removal that the disk cannot read is applied again later, without a new entry", () => {
  const rig = new ManualCommitRig({ maxMessages: 1 });
  rig.send("s.a");
  rig.send("s.b");
  const proposed = rig.entries.length;
  rig.store.isUnreadable = true;
  rig.commit();
  rig.store.isUnreadable = false;
  expect(rig.sequences).toEqual([1, 2]);
  rig.time.advance(1000);
  expect(rig.sequences).toEqual([2]);
  expect(rig.entries.length).toBe(proposed);
});

test("a per-subject limit evicts a stored message without decoding its subject", () => {
  const rig = new ManualCommitRig({ maxMessagesPerSubject: 1, ...separateEntries });
  rig.send("s.a");
  rig.commit();
  const read = rig.store.read.bind(rig.store);
  const views = new Set<MessageView>();
  let decoded = 0;
  rig.store.read = (sequence, into): boolean => {
    views.add(into);
    const get = (): string => {
      decoded++;
      return Reflect.get(MessageView.prototype, "subject", into);
    };
    Object.defineProperty(into, "subject", { get, configurable: true });
    return read(sequence, into);
  };
  rig.send("s.a");
  expect([views.size, decoded]).toEqual([1, 0]);
  rig.commit();
  expect(rig.sequences).toEqual([2]);
});
