import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { VarintWriter } from "../../../../src/formats/varint-writer.ts";
import { ConsumerLedger } from "../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  ConsumerRecorder,
  consumerEntry,
} from "../../../../src/jetstream/replica/log/consumer-recorder.ts";
import { consumerChange } from "../../../../src/jetstream/replica/log/entry-layout.ts";
import { EntryWriter } from "../../../../src/jetstream/replica/log/entry-writer.ts";
import { progressOf, readProgress } from "../../../../src/jetstream/replica/replica-progress.ts";
import { ReplicatedStream } from "../../../../src/jetstream/replica/replicated-stream.ts";
import { Stream } from "../../../../src/jetstream/stream/stream.ts";
import type { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import type { SnapshotPoint } from "../../../../src/replication/replicated-state.ts";
import type { ReplacedFile } from "../../../../src/storage/file/replaced-file.ts";
import { ConsumerRig } from "../consumer/consumer-rig.ts";
import { StreamRig } from "../stream/stream-rig.ts";

/** Seven entries: two consumers are created, one gets two messages, and the other is deleted. */
function consumerLog(): Uint8Array[] {
  const log: Uint8Array[] = [];
  const recorder = new ConsumerRecorder(
    (entry) => log.push(entry),
    (name, bytes) =>
      log.push(consumerEntry(new VarintWriter(), name, consumerChange.ledger, bytes)),
  );
  const ledger = new ConsumerLedger();
  const { logged } = new ConsumerRig({}).start().consumer;
  recorder.began({ ...logged, name: "deleted" });
  ledger.recorder = recorder.began({ ...logged, name: "kept", ledger });
  for (const sequence of [1, 2]) {
    ledger.deliver(sequence, 0);
    recorder.flush();
  }
  recorder.ended("deleted");
  return log;
}

const log = consumerLog().map((bytes, at) => ({ index: at + 1, bytes }));

/** A replica that keeps only its progress file and configuration across restarts. */
class Member {
  #file = progressOf({ index: 0, stored: 0, lastSequence: 0, configuration: null, entries: [] });
  #stream: Stream | null = null;
  rig = new StreamRig();

  restart(): ReplicatedStream {
    const rig = new StreamRig();
    this.rig = rig;
    const saved = readProgress(this.#file);
    const { config } = this.#stream ?? rig.stream;
    const replicated = new ReplicatedStream({
      makeStream: (makeCommitter) => new Stream({ ...rig.deps(config), makeCommitter }),
      createdNanos: 1n,
      clock: { now: 0, wallMillis: 0 },
      consumers: { lead: () => undefined, stopLeading: () => undefined },
      openFile: (content) =>
        ({
          replace: (onDone) => {
            this.#file = content();
            onDone(null);
          },
        }) as ReplacedFile,
      saved,
      onHalted: () => undefined,
    });
    this.#stream = replicated.stream;
    atOnce(replicated.recoverEntries(saved));
    return replicated;
  }

  restartAndSaveAt(index: number, entries = log): ReplicatedStream {
    const replicated = this.restart();
    expect(replicated.apply(entries.slice(0, index), index)).toBe(true);
    replicated.makeDurable();
    this.rig.time.turn();
    return replicated;
  }

  receiveSnapshot(sender: ReplicatedStream, index: number, isRestarted: boolean): ReplicatedStream {
    const source = sender.openSnapshot(0, { index } as SnapshotPoint);
    const receiving = this.restart();
    const target = receiving.receiveSnapshot(index);
    for (let piece = source.next(); piece !== null; piece = source.next()) {
      target.add(piece);
    }
    const results: boolean[] = [];
    target.finish((isDurable) => results.push(isDurable));
    this.rig.time.turn();
    expect(results).toEqual([true]);
    const replicated = isRestarted ? this.restart() : receiving;
    expect(replicated.durableIndex).toBe(index);
    return replicated;
  }
}

function deliveriesOf({ replica }: ReplicatedStream): unknown {
  return [...replica.consumers].map(([name, { ledger }]) => [name, ledger.deliveredConsumer]);
}

test.each([2, 4, 5, 6])(
  "a restart after replaying %d entries repeats no delivery and revives no consumer",
  (replayed) => {
    const member = new Member();
    expect(member.restartAndSaveAt(log.length).durableIndex).toBe(log.length);
    member.restartAndSaveAt(replayed);
    expect(deliveriesOf(member.restartAndSaveAt(log.length))).toEqual([["kept", 2]]);
  },
);

for (const isRestarted of [false, true]) {
  const receiver = `a ${isRestarted ? "restarted" : "running"} receiver`;

  test.each([1, 2, 4, 5, 6, 7])(
    `a snapshot after replaying %d entries repeats no delivery on ${receiver}`,
    (index) => {
      const member = new Member();
      member.restartAndSaveAt(log.length);
      const sender = member.restartAndSaveAt(index);
      const replicated = new Member().receiveSnapshot(sender, index, isRestarted);
      expect(replicated.apply(log.slice(index), log.length)).toBe(true);
      expect(deliveriesOf(replicated)).toEqual([["kept", 2]]);
    },
  );

  test(`${receiver} applies the entries that replace the lost end of the sender's log`, () => {
    const member = new Member();
    member.restartAndSaveAt(log.length);
    const sender = member.restartAndSaveAt(5);
    sender.group = { log: { lastIndex: 5 } } as ReplicaGroup;
    const replicated = new Member().receiveSnapshot(sender, 5, isRestarted);
    expect(replicated.replica.consumers.has("kept")).toBe(true);
    const bytes = consumerEntry(new VarintWriter(), "kept", consumerChange.ended, new Uint8Array());
    expect(replicated.apply([{ index: 6, bytes }], 6)).toBe(true);
    expect(replicated.replica.consumers.has("kept")).toBe(false);
  });

  test(`${receiver} does not return to a configuration from before its snapshot's`, () => {
    const member = new Member();
    const updates = ["first", "second", "third", "fourth"].map((description, at) => {
      const config = { ...member.rig.stream.config, description };
      return { index: at + 1, bytes: new EntryWriter(1n).write({ kind: "configure", config }) };
    });
    member.restartAndSaveAt(3, updates);
    const replicated = new Member().receiveSnapshot(
      member.restartAndSaveAt(1, updates),
      1,
      isRestarted,
    );
    const descriptions = updates.slice(1).map((entry) => {
      expect(replicated.apply([entry], entry.index)).toBe(true);
      return replicated.stream.config.description;
    });
    expect(descriptions).toEqual(["third", "third", "fourth"]);
  });
}
