// Tests that a consumer's number of pending messages stays exact through every kind of removal,
// without being counted again.

import { expect, spyOn, test } from "bun:test";
import { Cursor } from "../../../../src/jetstream/consumer/cursor.ts";
import { SubjectFilter } from "../../../../src/jetstream/store/subject-filter.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import { StreamRig } from "../stream/stream-rig.ts";
import { ConsumerRig } from "./consumer-rig.ts";

const cases = (["all", "last_per_subject"] as const).flatMap((policy) =>
  ["s.>", "s.*.1", "s.3.1"].map((pattern) => [policy, pattern] as const),
);

test.each(cases)("with the deliver policy %s and the filter %s", (deliverPolicy, pattern) => {
  const random = new SimulatedRandom(pattern.length + deliverPolicy.length);
  const rig = new StreamRig({ allowRollup: true, maxMessagesPerSubject: 40 });
  const { stream, store, time } = rig;
  const subject = (): string => `s.${random.below(30)}.${random.below(3)}`;
  const publish = (count: number): void =>
    rig.askTogether(
      Array.from({ length: count }, () => ({ subject: subject(), body: "", reply: "" })),
    );
  const purge = (filter: string, sequence: number, keep: number): void =>
    stream.purge({ filter, sequence, keep }, () => undefined);
  publish(3000);
  time.turn();
  const lasts = new Set(new Map(rig.stored().map((one) => [one.subject, one.sequence])).values());
  const resume = deliverPolicy === "all" ? 0 : store.state.lastSequence;
  const consuming = new ConsumerRig(
    { deliverPolicy, filterSubject: pattern, ackPolicy: "none" },
    {},
    rig,
  ).start();
  const inbox = consuming.inbox("inbox");
  const changes = [
    () => publish(300),
    () => purge("", store.state.firstSequence + random.below(100), 0),
    () => purge(`s.${random.below(30)}.*`, 0, random.below(3)),
    () => purge(`s.*.${random.below(3)}`, store.state.firstSequence + 1000, 0),
    () => rig.send(subject(), "", { "Nats-Rollup": "sub" }),
    () =>
      stream.removeMessage(store.state.lastSequence - random.below(500), false, () => undefined),
    () => consuming.ask(inbox, { batch: 2, no_wait: true }),
  ];
  const wanted = new SubjectFilter([pattern]);
  using recounts = spyOn(Cursor.prototype, "recount");
  for (let round = 0; round < 150; round++) {
    changes[random.below(changes.length)]?.();
    // A large purge is still under way in the next round.
    time.singleTurn();
    const { pending } = consuming.consumer.status();
    const delivered = inbox.all.findLast(({ status }) => status === "")?.stream ?? 0;
    const left = rig
      .stored()
      .filter(({ sequence }) => sequence > delivered && (sequence > resume || lasts.has(sequence)))
      .filter((one) => wanted.matches(one.subject));
    expect(pending, `round ${round}`).toBe(left.length);
  }
  expect(recounts).not.toHaveBeenCalled();
});
