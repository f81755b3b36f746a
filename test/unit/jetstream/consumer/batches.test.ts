// Runs random scenarios on two consumers, one of which handles every message and acknowledgement
// alone, and requires that their clients receive the same messages and that they persist the same
// state.

import { expect, test } from "bun:test";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { Dice } from "../../../fuzz/delivery-dice.ts";
import { ConsumerRig, type Inbox, type Received, seconds } from "./consumer-rig.ts";

type Setup = readonly [name: string, Partial<ConsumerConfig>, Partial<StreamConfig>];

const pushed = { deliverSubject: "in.0" };
const controlled = { ...pushed, flowControl: true, idleHeartbeatNanos: seconds(1) };
const setups: readonly Setup[] = [
  ["pull", { ackWaitNanos: seconds(2), maxDeliver: 3 }, {}],
  ["pull with few acknowledgements pending", { maxAckPending: 17 }, {}],
  ["pull with a filter", { filterSubjects: ["s.1", "s.2"] }, {}],
  ["pull without acknowledgements", { ackPolicy: "none" }, {}],
  ["pull that acknowledges all", { ackPolicy: "all" }, {}],
  ["pull from a work queue", {}, { retention: "workqueue" }],
  ["pull from a stream that drops old messages", {}, { maxMessages: 60 }],
  ["push", { ...pushed, maxAckPending: 50, filterSubject: "s.*" }, {}],
  ["push from an interest stream", { ...pushed, ackPolicy: "none" }, { retention: "interest" }],
  ["push with flow control", { ...controlled, ackPolicy: "none" }, {}],
];

class Scenario {
  readonly record: unknown[] = [];
  batched = 0;
  readonly #rig: ConsumerRig;
  readonly #dice: Dice;
  readonly #inboxes: [Inbox, ...Inbox[]];
  readonly #usesBatches: boolean;
  readonly #unanswered: Received[] = [];

  constructor([, config, stream]: Setup, seed: number, usesBatches: boolean) {
    const rig = new ConsumerRig(config, stream);
    this.#rig = rig;
    this.#dice = new Dice(seed);
    this.#usesBatches = usesBatches;
    this.#inboxes = [rig.inbox("in.0"), rig.inbox("in.1"), rig.inbox("in.2")];
    const { accountClient } = rig.rig;
    const deliverBatch = accountClient.deliverBatch.bind(accountClient);
    accountClient.deliverBatch = (batch): number => {
      const count = usesBatches ? deliverBatch(batch) : 0;
      this.batched += count;
      return count;
    };
    rig.start();
  }

  run(steps: number): this {
    const rig = this.#rig;
    const dice = this.#dice;
    for (let step = 0; step < steps; step++) {
      dice.pick([
        (): void => this.#publish(),
        (): void => this.#pull(),
        (): void => this.#answer(),
        (): void => this.#disturb(),
      ])();
      rig.time.turn();
      const received = this.#inboxes.map((inbox) => inbox.take());
      this.#unanswered.push(...received.flat().filter(({ reply }) => reply !== ""));
      const brief = received.map((all) => all.map((one) => ({ ...one, body: one.body.length })));
      this.record.push([step, brief, rig.consumer.status(), rig.rig.store.state.messages]);
    }
    this.record.push(rig.journal.contents);
    return this;
  }

  #publish(): void {
    const dice = this.#dice;
    const padding = this.#rig.consumer.config.flowControl ? 7000 : 30;
    const publishes = dice.many(1, 60, () => ({
      subject: `s.${dice.below(4)}`,
      body: "x".repeat(padding + dice.below(30)),
      headers: dice.onceIn(5) ? { A: "b" } : {},
      reply: "",
    }));
    this.#rig.rig.askTogether(publishes);
  }

  #pull(): void {
    const dice = this.#dice;
    for (let left = dice.pick([1, 1, 2, 3, 20]); left > 0; left--) {
      this.#rig.ask(dice.pick(this.#inboxes), {
        batch: dice.pick([0, 1, 2, 7, 30]),
        max_bytes: dice.onceIn(3) ? dice.below(1200) : 0,
        no_wait: dice.onceIn(6),
        expires: 2e9,
        idle_heartbeat: dice.pick([0, 5e8]),
      });
    }
  }

  /** Acknowledges messages mostly in order, and responds to flow control requests. */
  #answer(): void {
    const dice = this.#dice;
    const from = dice.onceIn(4) ? dice.below(this.#unanswered.length + 1) : 0;
    const count = this.#rig.consumer.config.flowControl ? 1000 : dice.below(80);
    // "+OK" has the effect of "+ACK", but is never part of a range.
    const ack = this.#usesBatches ? "+ACK" : "+OK";
    const answers = this.#unanswered.splice(from, count).map(({ reply }) => ({
      subject: reply,
      body: dice.onceIn(40) ? dice.pick(["-NAK", "+WPI", "+TERM"]) : ack,
      reply: "",
    }));
    this.#rig.rig.askTogether([...answers, ...answers.slice(0, dice.below(2))]);
  }

  #disturb(): void {
    const dice = this.#dice;
    const { stream, store } = this.#rig.rig;
    const inbox = dice.pick(this.#inboxes);
    stream.removeMessage(store.state.lastSequence - dice.below(20), false, () => undefined);
    if (dice.onceIn(4)) {
      inbox.close();
    } else {
      inbox.open();
    }
    this.#rig.time.advance(dice.pick([1, 300, 1100]));
  }
}

test.each([...setups])(
  "batches change nothing that can be observed: %s",
  (name, config, stream) => {
    const setup: Setup = [name, config, stream];
    let batched = 0;
    for (let seed = 1; seed <= 2; seed++) {
      const together = new Scenario(setup, seed, true).run(50);
      const alone = new Scenario(setup, seed, false).run(50);
      for (const [step, expected] of alone.record.entries()) {
        expect(together.record[step]).toEqual(expected);
      }
      batched += together.batched;
    }
    expect(batched).toBeGreaterThan(100);
  },
);
