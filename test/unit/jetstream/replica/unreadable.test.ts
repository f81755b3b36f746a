// Read errors at random moments: none escapes as an exception, and the stream keeps its limits once
// the disk has recovered.

import { expect, test } from "bun:test";
import { TextBytes } from "../../../../src/base/text-bytes.ts";
import type { ApiError } from "../../../../src/jetstream/api-error.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import { endFollowing } from "../../../support/jetstream/replica-gate.ts";
import { seeds } from "../../../support/seeds.ts";
import { type Headers, StreamRig } from "../stream/stream-rig.ts";
import { ManualCommitRig } from "./manual-commit-rig.ts";

const second = 1_000_000_000n;
const retryMillis = 15_000;

function configOf(random: SimulatedRandom): Partial<StreamConfig> {
  return {
    allowRollup: true,
    allowDirect: true,
    allowMessageTtl: random.below(2) === 0,
    maxMessages: 5 + random.below(30),
    maxMessagesPerSubject: 1 + random.below(4),
    maxAgeNanos: random.pick([0n, 5n * second]),
    discard: random.pick(["old", "old", "new"]),
    republish: random.pick([null, { src: "s.>", dest: "copy.>", headersOnly: false }]),
  };
}

function act(rig: StreamRig, random: SimulatedRandom): void {
  const subject = `s.${random.below(8)}`;
  const sequence = 1 + random.below(rig.store.state.lastSequence + 1);
  const headers = random.pick<Headers>([
    {},
    {},
    { "Nats-TTL": "1s" },
    { "Nats-Rollup": random.pick(["all", "sub", "sub", "sub"]) },
    { "Nats-Expected-Last-Subject-Sequence": `${sequence}` },
  ]);
  const filter = random.pick(["", "s.*", subject]);
  const publish = (): void =>
    rig.askTogether(
      Array.from({ length: 1 + random.below(6) }, () => ({
        subject: random.pick([subject, subject, "s.0"]),
        body: "x",
        headers,
        reply: "acks",
      })),
    );
  random.pick([
    publish,
    publish,
    publish,
    publish,
    (): unknown => rig.stream.purge({ filter, sequence: 0, keep: random.below(4) }, () => {}),
    (): unknown => rig.stream.removeMessage(sequence, false, () => {}),
    (): unknown => rig.ask("$JS.API.DIRECT.GET.S", JSON.stringify({ seq: sequence, batch: 3 })),
    (): unknown => rig.stream.update({ ...rig.stream.config, maxMessagesPerSubject: 1 }),
    (): unknown => rig.time.advance(random.below(1500)),
  ])();
  rig.time.turn();
}

for (const kind of ["an unreplicated", "a replicated"]) {
  test(`${kind} stream survives read errors and is within its limits afterwards`, () => {
    for (const seed of seeds(12)) {
      const random = new SimulatedRandom(seed);
      const config = configOf(random);
      const replicated = kind === "a replicated" ? new ManualCommitRig(config) : null;
      const rig = replicated ?? new StreamRig(config);
      const { store } = rig;
      // A replica whose disk works applies the same removals earlier, and sees them proposed more
      // than once.
      endFollowing(rig.stream);
      for (let step = 0; step < 150; step++) {
        store.isUnreadable = random.below(3) === 0;
        store.failsQueries = random.below(2) === 0;
        act(rig, random);
        if (random.below(4) === 0) {
          replicated?.commit();
        }
      }
      store.isUnreadable = false;
      for (let round = 0; round < 3; round++) {
        replicated?.commit();
        rig.time.advance(retryMillis);
      }
      const { maxMessages, maxMessagesPerSubject, maxAgeNanos } = rig.stream.config;
      const counts = rig
        .stored()
        .map(({ subject }) => store.index.messagesOf(new TextBytes().set(subject)));
      expect(store.readErrors).toBeGreaterThan(0);
      expect(counts.length).toBeLessThanOrEqual(maxAgeNanos > 0n ? 0 : maxMessages);
      expect(Math.max(0, ...counts)).toBeLessThanOrEqual(maxMessagesPerSubject);
    }
  });
}

test("a purge whose entry is applied while the disk fails reports an error and is finished later", () => {
  const rig = new ManualCommitRig();
  rig.send("s.a");
  rig.send("s.b");
  rig.commit();
  const errors: (ApiError | null)[] = [];
  rig.stream.purge({ filter: "s.a", sequence: 0, keep: 0 }, (error) => errors.push(error));
  rig.store.isUnreadable = true;
  rig.commit();
  expect(errors).toMatchObject([{ errCode: 10110 }]);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(rig.sequences).toEqual([2]);
});

test("a replicated stream backs off when it cannot remove an expired message", () => {
  const rig = new ManualCommitRig({ allowMessageTtl: true });
  rig.send("s.a", "", { "Nats-TTL": "1s" });
  rig.commit();
  rig.store.isUnreadable = true;
  for (let round = 0; round < 200; round++) {
    rig.time.advance(50);
    rig.committer.committed(rig.entries.length);
  }
  expect(rig.entries.length).toBeLessThan(15);
  rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  rig.commit();
  expect(rig.sequences).toEqual([]);
});
