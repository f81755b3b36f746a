// Tests that a sequence of publishes gives the same replies and the same stream however it is cut
// into chunks, and however many entries are in flight. The reference is an unreplicated stream that
// receives one publish at a time.

import { expect, spyOn, test } from "bun:test";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import type { KeptMessage } from "../../../../../src/broker/message.ts";
import { noAccountLimits } from "../../../../../src/jetstream/resources.ts";
import { MessageDraft } from "../../../../../src/jetstream/stream/publish/message-draft.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import {
  randomChunks,
  randomConfig,
  randomPublishes,
} from "../../../../support/jetstream/random-publishes.ts";
import { seeds } from "../../../../support/seeds.ts";
import { ManualCommitRig } from "../../replica/manual-commit-rig.ts";
import { StreamRig, TestListener } from "../stream-rig.ts";

/**
 * Starts to watch a stream. The returned function describes all that clients and consumers can
 * observe.
 */
function watch(rig: StreamRig): () => unknown {
  const listener = new TestListener("s.a", "s.b", "t.a");
  rig.stream.listen(listener);
  const [replies, republished] = [rig.listen("inbox.>"), rig.listen("again.>")];
  const texts = (messages: readonly KeptMessage[]): string[] =>
    messages.map(({ subject, body }) => `${subject} ${utf8Text(body)}`);
  return () => {
    const { stream, usage, store } = rig;
    const { messages, bytes, firstSequence, lastSequence, subjects, deleted } = store.state;
    return {
      replies: texts(replies).sort(),
      republished: texts(republished),
      stored: rig.stored(),
      state: { messages, bytes, firstSequence, lastSequence, subjects, deleted },
      usage: { ...usage },
      lastId: stream.view.lastMessageId,
      wanted: stream.storedFor(listener),
      removed: listener.heard.filter((heard) => !heard.startsWith("stored")).sort(),
      waiting: stream.waitingMessages,
      visible: stream.visibleSequence,
    };
  };
}

/** Gives the rigs the same storage limits: of the account, of its tier, of the server, or none. */
function limitStorage(rigs: readonly StreamRig[], random: SimulatedRandom): void {
  const replicas = random.pick([1, 3]);
  const kind = random.pick(["account", "tier", "server", "none", "none"]);
  const max = 300 + random.below(random.pick([500, 4000]));
  const limits = (bytes: number) => ({ ...noAccountLimits, maxMemory: bytes, maxStorage: bytes });
  for (const { account, budget, stream } of rigs) {
    budget.setReplicas(replicas);
    budget.reserve(stream.config.maxBytes);
    if (kind === "account") {
      account.granted = limits(max * replicas);
    } else if (kind === "tier") {
      account.granted = { ...limits(0), tiers: { [`R${replicas}`]: limits(max) } };
    } else if (kind === "server") {
      Object.assign(account.server.max, { memory: max, file: max });
    }
  }
}

test.each(seeds(150))("chunks and entries in flight are not observable: seed %i", (seed) => {
  const random = new SimulatedRandom(seed);
  const config = {
    ...randomConfig(random),
    sealed: random.isOne(30),
    allowCounter: random.isOne(30),
    allowSchedules: random.isOne(15),
  };
  const single = new StreamRig(config);
  const chunked = new StreamRig(config);
  const replicated = new ManualCommitRig(config);
  limitStorage([single, chunked, replicated], random);
  const [ofSingle, ofChunked, ofReplicated] = [watch(single), watch(chunked), watch(replicated)];
  const publishes = randomPublishes(random, random.pick([60, 60, 300]));
  for (const chunk of randomChunks(random, publishes)) {
    for (const publish of chunk) {
      single.askTogether([publish]);
      single.time.turn();
    }
    for (const rig of [chunked, replicated]) {
      rig.askTogether(chunk);
      if (!random.isOne(3)) {
        rig.time.turn();
      }
    }
    expect(chunked.sequences).toEqual(single.sequences);
    if (random.isOne(3)) {
      replicated.committer.committed(random.below(replicated.entries.length + 1));
    }
  }
  chunked.time.turn();
  replicated.commit();
  expect(ofChunked()).toEqual(ofSingle());
  expect(ofReplicated()).toEqual(ofSingle());
});

test.each(seeds(40))("the limits on buffered publishes count every message: seed %i", (seed) => {
  const random = new SimulatedRandom(seed);
  const config = randomConfig(random);
  const settings = random.pick([
    { maxBufferedMessages: 1 + random.below(30) },
    { maxBufferedBytes: 1 + random.below(2000) },
  ]);
  const isReplicated = random.isOne(2);
  const open = (): StreamRig => {
    const rig = isReplicated ? new ManualCommitRig(config) : new StreamRig(config);
    rig.stream.reconfigure({ ...rig.settings, ...settings });
    return rig;
  };
  const [single, chunked] = [open(), open()];
  const [ofSingle, ofChunked] = [watch(single), watch(chunked)];
  const chunks = randomChunks(random, randomPublishes(random, 100));
  for (const chunk of chunks) {
    const delaysWrites = chunk !== chunks.at(-1) && random.isOne(2);
    chunked.askTogether(chunk);
    for (const publish of chunk) {
      single.askTogether([publish]);
    }
    for (const rig of [single, chunked]) {
      rig.delaysWrites = delaysWrites;
      rig.time.turn();
      if (!delaysWrites) {
        if (rig instanceof ManualCommitRig) {
          rig.commit();
        } else {
          rig.release();
        }
      }
    }
    expect(ofChunked()).toEqual(ofSingle());
  }
});

test("consecutive publishes on one subject share a ticket", () => {
  const rig = new StreamRig();
  const message = { subject: "s.a", body: "x", reply: "inbox.1" };
  rig.askTogether(Array.from({ length: 20 }, () => message));
  expect(rig.store.written).toBe(1);
  expect(rig.store.state.messages).toBe(20);
});

test("a stream that admits one message at a time does not collect a long run for each", () => {
  const rig = new StreamRig({ subjectTransform: { src: "s.*", dest: "t.{{wildcard(1)}}" } });
  using add = spyOn(MessageDraft.prototype, "add");
  rig.askTogether(Array.from({ length: 500 }, () => ({ subject: "s.a", body: "x", reply: "" })));
  expect(rig.store.state.messages).toBe(500);
  expect(add.mock.calls.length).toBeLessThan(2 * 500);
});

test.each([
  ["an unreplicated", StreamRig],
  ["a replicated", ManualCommitRig],
])("on %s stream, a rollup that no consumer wants still removes messages", (_, Rig) => {
  const rig = new Rig({ retention: "interest", allowRollup: true });
  rig.stream.listen(new TestListener("s.a"));
  rig.send("s.a");
  rig.send("s.b", "", { "Nats-Rollup": "all" });
  rig.send("s.a");
  if (rig instanceof ManualCommitRig) {
    rig.commit();
  }
  expect(rig.sequences).toEqual([3]);
});

test("a large message pushes others out even if the next one in its chunk replaces it", () => {
  const rig = new StreamRig({ maxBytes: 200, maxMessagesPerSubject: 1 });
  rig.send("s.a");
  rig.askTogether(["x".repeat(160), ""].map((body) => ({ subject: "s.b", body, reply: "" })));
  expect(rig.sequences).toEqual([3]);
});
