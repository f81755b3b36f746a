import { expect, test } from "bun:test";
import { atOnce } from "../../../../../src/base/gradual.ts";
import { replay } from "../../../../../src/jetstream/consumer/state/consumer-changes.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  readSnapshot,
  snapshotOf,
} from "../../../../../src/jetstream/consumer/state/consumer-state.ts";
import { JournalConsumerStore } from "../../../../../src/jetstream/consumer/state/journal-consumer-store.ts";
import { MemoryJournal } from "../../../../../src/jetstream/store/memory/memory-stores.ts";

class Stage {
  now = 1000;
  readonly wallMillis = 0;
  readonly resume = 0;
  removedTicket = 0;
  streamDurable = 0;
  readonly ledger: ConsumerLedger = new ConsumerLedger();
  readonly journal: MemoryJournal = new MemoryJournal({
    keeps: true,
    recovered: null,
    onWritten: () => undefined,
  });
  readonly later: (() => void)[] = [];
  readonly store: JournalConsumerStore = new JournalConsumerStore(this.journal, this);

  constructor() {
    atOnce(this.store.recover(() => undefined));
    this.store.writeSnapshot();
  }

  get written(): number {
    return this.journal.contents?.changes.length ?? 0;
  }

  onJournalFailed(): void {
    // The journal never fails in these tests.
  }

  writeLater(action: () => void): void {
    this.later.push(action);
  }

  inSteps(step: () => boolean): void {
    this.later.push(() => step() && this.inSteps(step));
  }

  /** Processes one message and ends the turn. */
  turn(sequence: number): void {
    this.ledger.deliver(sequence, this.now);
    this.store.settle();
  }

  fire(): void {
    this.now += 100;
    for (const action of this.later.splice(0)) {
      action();
    }
  }
}

test("after an idle period a change is written at the end of its turn, and later changes are batched", () => {
  const stage = new Stage();
  stage.turn(1);
  expect([stage.written, stage.later.length]).toEqual([1, 0]);
  stage.turn(2);
  stage.turn(3);
  expect([stage.written, stage.later.length]).toEqual([1, 1]);
  stage.fire();
  expect([stage.written, stage.later.length]).toEqual([2, 0]);
  stage.now += 100;
  stage.turn(4);
  expect(stage.written).toBe(3);
});

test("a caller that waits for durability skips the batching delay", () => {
  const stage = new Stage();
  stage.turn(1);
  stage.turn(2);
  const failures: (string | null)[] = [];
  stage.store.whenDurable((failure) => failures.push(failure));
  expect(stage.written).toBe(2);
  stage.journal.settle();
  expect(failures).toEqual([null]);
  stage.fire();
  expect(stage.written).toBe(2);
});

test("a large batch of changes is written without delay, and buffered changes are written on stop", async () => {
  const stage = new Stage();
  stage.turn(1);
  for (let sequence = 1000; stage.written < 2 && sequence < 60_000_000; sequence += 1000) {
    stage.turn(sequence);
  }
  expect(stage.written).toBe(2);
  stage.turn(70_000_000);
  expect(stage.written).toBe(2);
  await stage.store.close();
  expect(stage.written).toBe(3);
});

test("a message's removal is written once the stream has made it durable", () => {
  const stage = new Stage();
  stage.turn(1);
  stage.ledger.dropRemoved(stage.ledger.pending.find(1), 7);
  stage.now += 100;
  stage.store.whenDurable(() => undefined);
  expect(stage.written).toBe(1);
  stage.streamDurable = 7;
  stage.store.whenDurable(() => undefined);
  expect(stage.written).toBe(2);
});

test("a deferred write is dropped if the consumer has stopped meanwhile", async () => {
  const stage = new Stage();
  stage.turn(1);
  stage.turn(2);
  stage.turn(3);
  stage.ledger.dropRemoved(stage.ledger.pending.first(), 1);
  await stage.store.close();
  const { written } = stage;
  expect(stage.later.length).toBe(1);
  stage.streamDurable = 1;
  stage.fire();
  expect(stage.written).toBe(written);
});

test("a snapshot waits until the removal of the messages it omits is durable", () => {
  const stage = new Stage();
  const longest = (): number => {
    let max = 0;
    for (let sequence = 1; sequence <= 30_000; sequence++) {
      stage.ledger.deliver(stage.ledger.deliveredStream + 1_000_000, stage.now);
      stage.ledger.acknowledge(stage.ledger.deliveredStream);
      stage.store.whenDurable(() => undefined);
      max = Math.max(max, stage.written);
    }
    return max;
  };
  stage.removedTicket = 1;
  expect(longest() + longest() + longest()).toBe(180_000);
  stage.streamDurable = 1;
  longest();
  expect(stage.written).toBeLessThan(90_000);
});

test.each(["steps", "close", "reset"])(
  "a large snapshot that ends by %s keeps the changes made meanwhile, and confirms them afterwards",
  async (end) => {
    const stage = new Stage();
    const { ledger, store, journal } = stage;
    ledger.deliverRange(1, 530_000, stage.now);
    ledger.acknowledgeAll(510_000, 510_000);
    store.settle();
    const failures: (string | null)[] = [];
    for (const sequence of [510_005, 529_000]) {
      ledger.acknowledge(sequence);
      ledger.redeliver(ledger.pending.find(sequence + 1), stage.now);
      store.whenDurable((failure) => failures.push(failure));
      stage.later.shift()?.();
      journal.settle();
    }
    expect(failures).toEqual([]);
    if (end === "close") {
      await store.close();
    } else if (end === "reset") {
      ledger.startAt(7);
      store.writeSnapshot();
    }
    for (const action of stage.later) {
      action();
    }
    journal.settle();
    expect(failures).toEqual([null, null]);
    expect(journal.changeBytes).toBeLessThan(100);
    const recovered = new ConsumerLedger();
    readSnapshot(recovered, journal.contents?.snapshot ?? new Uint8Array(0), stage);
    expect(journal.contents?.changes.every((bytes) => replay(recovered, bytes, stage))).toBe(true);
    expect(snapshotOf(recovered, stage, 0)).toEqual(snapshotOf(ledger, stage, 0));
  },
);
