// Tests that storing consecutive publishes as a batch is not observable. Under any limits and settings, a stream that receives
// them together must match one that receives them singly, through the admission rules.

import { describe, expect, spyOn, test } from "bun:test";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import type { KeptMessage } from "../../../../../src/broker/message.ts";
import { apiErrors } from "../../../../../src/jetstream/api-error.ts";
import type { StreamConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { PublishRuns } from "../../../../../src/jetstream/stream/publish/publish-runs.ts";
import type { StreamSettings } from "../../../../../src/jetstream/stream/stream-deps.ts";
import { seeds } from "../../../../support/seeds.ts";
import { StreamRig, TestListener, type TogetherPublished } from "../stream-rig.ts";

interface Case {
  readonly config?: Partial<StreamConfig>;
  readonly settings?: Partial<StreamSettings>;
  readonly maxBytes?: number;
}

const cases: Readonly<Record<string, Case>> = {
  "without limits": {},
  "in memory": { config: { storage: "memory" } },
  "that keeps a few messages": { config: { maxMessages: 7 } },
  "that keeps few bytes": { config: { maxBytes: 600 } },
  "that keeps the last of each subject": { config: { maxMessagesPerSubject: 1 } },
  "that keeps three of each subject": { config: { maxMessagesPerSubject: 3 } },
  "that keeps few of each subject and few in all": {
    config: { maxMessagesPerSubject: 3, maxMessages: 5 },
  },
  "that takes no more when it is full": { config: { discard: "new", maxMessages: 20 } },
  "that takes no more bytes": { config: { discard: "new", maxBytes: 1500 } },
  "that takes no more of a subject": {
    config: { discard: "new", maxMessagesPerSubject: 4, discardNewPerSubject: true },
  },
  "as key-value buckets are": { config: { discard: "new", maxMessagesPerSubject: 2 } },
  "as key-value buckets with a size limit are": {
    config: { discard: "new", maxMessagesPerSubject: 2, maxBytes: 450 },
  },
  "of counters": { config: { allowCounter: true } },
  "of small messages": { config: { maxMessageSize: 20 } },
  "that answers nobody": { config: { noAck: true } },
  "that is sealed": { config: { sealed: true } },
  "of what is wanted": { config: { retention: "interest" } },
  "that stores under another subject": {
    config: { subjectTransform: { src: "s.*", dest: "t.{{wildcard(1)}}" } },
  },
  "that publishes again": {
    config: { republish: { src: ">", dest: "again.>", headersOnly: false } },
  },
  "where few may wait": { settings: { maxBufferedMessages: 9 } },
  "where few bytes may wait": { settings: { maxBufferedBytes: 400 } },
  "of an account that has little room": { maxBytes: 1100 },
  "that takes batches": { config: { allowBatched: true } },
};

/** A small portable random generator, so that a seed always gives the same run. */
function diceOf(seed: number): (below: number) => number {
  let state = (seed * 2_654_435_761 + 1) >>> 0;
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

function pick<Item>(below: (max: number) => number, from: readonly Item[]): Item {
  return from[below(from.length)] as Item;
}

/** Generates runs of messages on one subject, interspersed with other messages. */
function messagesOf(seed: number): readonly TogetherPublished[] {
  const below = diceOf(seed);
  let subject = "s.a";
  let hasIds = false;
  return Array.from({ length: 24 }, (_, at) => {
    subject = below(6) === 0 ? pick(below, ["s.a", "s.b", "s.c"]) : subject;
    hasIds = below(6) === 0 ? !hasIds : hasIds;
    const id = { "Nats-Msg-Id": `${below(2) === 0 ? below(30) : 100 + 50 * seed + at}` };
    const rare = pick(below, [{ ...id, Other: "x" }, { "Nats-Expected-Last-Msg-Id": "none" }]);
    const headers = below(8) === 0 ? rare : hasIds ? id : {};
    const inbox = `inbox.${at}`;
    const reply = pick(below, ["", inbox, inbox, inbox, inbox, inbox, `${inbox}.$FI`]);
    return { subject, body: "body ".repeat(below(9)), reply, headers };
  });
}

class World {
  readonly rig: StreamRig;
  readonly #listener: TestListener = new TestListener("s.a", "t.a");
  readonly #heard: readonly KeptMessage[];
  readonly #again: readonly KeptMessage[];

  constructor({ config = {}, settings = {}, maxBytes }: Case) {
    this.rig = new StreamRig(config, settings);
    this.rig.maxBytes = maxBytes ?? Number.POSITIVE_INFINITY;
    this.rig.stream.listen(this.#listener);
    this.#heard = this.rig.listen("inbox.>");
    this.#again = this.rig.listen("again.>");
  }

  /** All of its observable state. */
  get told(): unknown {
    const { rig } = this;
    const { stream, usage } = rig;
    const { messages, bytes, firstSequence, lastSequence, subjects, deleted } = rig.store.state;
    return {
      stored: rig.stored(),
      answers: this.#heard.map(({ subject, body }) => [subject, utf8Text(body)]),
      publishedAgain: this.#again.map(({ subject, body }) => [subject, utf8Text(body)]),
      state: { messages, bytes, firstSequence, lastSequence, subjects, deleted },
      usage,
      heard: this.#listener.heard,
      wanted: stream.storedFor(this.#listener),
      earliest: [1, 5, 20, 60].map((from) => stream.earliestFor(this.#listener, from)),
      waiting: stream.waitingMessages,
      visible: stream.visibleSequence,
    };
  }

  endTurn(): void {
    this.rig.time.turn();
    this.rig.release();
  }
}

function compare(described: Case, seed: number): void {
  const together = new World(described);
  const alone = new World(described);
  for (let turn = seed; turn < seed + 3; turn++) {
    for (const { rig } of [together, alone]) {
      rig.isHolding = turn % 3 === 0;
      rig.overBudget = turn % 7 === 0 ? apiErrors.accountResourcesExceeded : null;
    }
    const messages = messagesOf(turn);
    together.rig.askTogether(messages);
    {
      using _ = spyOn(PublishRuns.prototype, "take").mockReturnValue(false);
      for (const message of messages) {
        alone.rig.askTogether([message]);
      }
    }
    expect(together.told).toEqual(alone.told);
    together.endTurn();
    alone.endTurn();
    expect(together.told).toEqual(alone.told);
  }
}

describe("publishes that arrive together are stored as if each arrived alone", () => {
  for (const [name, described] of Object.entries(cases)) {
    test(`in a stream ${name}`, () => {
      for (const seed of seeds(40)) {
        compare(described, seed);
      }
    });
  }
});

test("consecutive publishes on one subject share a ticket", () => {
  const { rig } = new World({});
  const message = { subject: "s.a", body: "x", reply: "inbox.1" };
  rig.askTogether(Array.from({ length: 20 }, () => message));
  expect(rig.store.written).toBe(1);
  expect(rig.store.state.messages).toBe(20);
});
