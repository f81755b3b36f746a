// Tests that a replay, which joins consecutive deliveries and acknowledgements, gives the state of
// a ledger that took them one by one.

import { expect, test } from "bun:test";
import {
  ChangeWriter,
  Replay,
} from "../../../../../src/jetstream/consumer/state/consumer-changes.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import { snapshotOf } from "../../../../../src/jetstream/consumer/state/consumer-state.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";

const clock = { now: 1000, wallMillis: 5000, streamDurable: 0 };

function change(ledger: ConsumerLedger, below: (bound: number) => number): void {
  const { pending } = ledger;
  const [kind, count, time] = [below(40), 1 + below(12), 100 * below(3)];
  const index = pending.firstFrom(below(4) === 0 ? ledger.deliveredStream - below(20) : 0);
  if (index === -1 || kind < 16) {
    for (let left = count; left > 0; left--) {
      ledger.deliver(ledger.deliveredStream + (below(20) === 0 ? 2 + below(200) : 1), time);
    }
  } else if (kind < 38) {
    const first = pending.sequence(index);
    for (let sequence = first; sequence < first + count; sequence++) {
      ledger.acknowledge(sequence);
    }
  } else if (kind === 38) {
    ledger.redeliver(index, time);
  } else {
    ledger.exceed(index);
  }
}

test.each([
  [false, false],
  [false, true],
  [true, false],
  [true, true],
])(
  "random changes are replayed exactly (replicated: %p, order per key: %p)",
  (isReplicated, isOrdered) => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = new SimulatedRandom(seed);
      const [source, copy] = [new ConsumerLedger(), new ConsumerLedger()];
      if (isOrdered) {
        source.orderByKey();
        copy.orderByKey();
      }
      const writer = new ChangeWriter(source, clock, isReplicated);
      source.recorder = writer;
      const replay = new Replay(copy, clock, isReplicated, {
        lastDelivered: 0,
        lastAcknowledged: 0,
      });
      for (let batch = 0; batch < 20; batch++) {
        for (let left = 1 + random.below(5); left > 0; left--) {
          change(source, (bound) => random.below(bound));
        }
        expect(replay.run(writer.take())).toBe(true);
        expect(snapshotOf(copy, clock, 0), `seed ${seed}`).toEqual(snapshotOf(source, clock, 0));
      }
    }
  },
);
