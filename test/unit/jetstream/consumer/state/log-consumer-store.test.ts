// Tests when a replicated consumer has its changes appended to the Raft log.

import { expect, test } from "bun:test";
import type { ConsumerLog } from "../../../../../src/jetstream/consumer/consumer-log.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import type { StoredConsumer } from "../../../../../src/jetstream/consumer/state/consumer-store.ts";
import { LogConsumerStore } from "../../../../../src/jetstream/consumer/state/log-consumer-store.ts";

class Rig {
  now = 1000;
  /** The delivered sequence at each write. */
  readonly writes: number[] = [];
  readonly timers: (readonly [millis: number, action: () => void])[] = [];
  readonly ledger: ConsumerLedger = new ConsumerLedger();
  readonly store: LogConsumerStore;

  constructor() {
    const log: Partial<ConsumerLog> = {
      turnEnded: () => void this.writes.push(this.ledger.deliveredStream),
      whenCommitted: () => undefined,
    };
    this.store = new LogConsumerStore(log as ConsumerLog, null, this as unknown as StoredConsumer);
  }

  writeAfter(millis: number, action: () => void): void {
    this.timers.push([millis, action]);
  }

  /** Runs a turn of one millisecond with this many deliveries. */
  deliver(count: number): this {
    this.now++;
    this.ledger.deliverRange(this.ledger.deliveredStream + 1, count, this.now);
    this.store.settle();
    return this;
  }
}

test("a few changes are written in their own turn", () => {
  const rig = new Rig().deliver(10).deliver(1).deliver(31);
  expect(rig.writes).toEqual([10, 11, 42]);
  expect(rig.timers).toEqual([]);
});

test("a busy consumer's changes share an entry, which is written 10 ms after the previous one", () => {
  const rig = new Rig().deliver(100).deliver(100).deliver(100).deliver(1);
  expect(rig.writes).toEqual([100]);
  expect(rig.timers.map(([millis]) => millis)).toEqual([9]);
  rig.timers[0]?.[1]();
  expect(rig.writes).toEqual([100, 301]);
});

test("a confirmation, or very many changes, end the delay", () => {
  const rig = new Rig().deliver(100).deliver(100);
  rig.store.whenDurable(() => undefined);
  rig.deliver(20_000);
  expect(rig.writes).toEqual([100, 200, 20_200]);
});
