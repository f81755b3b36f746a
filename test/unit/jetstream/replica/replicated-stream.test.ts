import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { VarintWriter } from "../../../../src/formats/varint-writer.ts";
import { ConsumerLedger } from "../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  ConsumerRecorder,
  consumerEntry,
} from "../../../../src/jetstream/replica/consumer-recorder.ts";
import { consumerChange } from "../../../../src/jetstream/replica/entry-layout.ts";
import {
  progressOf,
  ReplicatedStream,
  readProgress,
} from "../../../../src/jetstream/replica/replicated-stream.ts";
import { Stream } from "../../../../src/jetstream/stream/stream.ts";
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

/** A replica that keeps only its progress file across restarts. */
class Member {
  #file = progressOf({ index: 0, stored: 0, lastSequence: 0, configuration: null, entries: [] });
  rig = new StreamRig();

  restart(): ReplicatedStream {
    const rig = new StreamRig();
    this.rig = rig;
    const saved = readProgress(this.#file);
    const replicated = new ReplicatedStream({
      makeStream: (makeCommitter) => new Stream({ ...rig.deps(rig.stream.config), makeCommitter }),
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
    atOnce(replicated.recoverEntries(saved));
    return replicated;
  }

  restartAndSaveAt(index: number): ReplicatedStream {
    const replicated = this.restart();
    expect(replicated.apply(log.slice(0, index), index)).toBe(true);
    replicated.makeDurable();
    this.rig.time.turn();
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
  test.each([1, 2, 4, 5, 6, 7])(
    `a snapshot after replaying %d entries repeats no delivery on a ${isRestarted ? "restarted" : "running"} receiver`,
    (index) => {
      const [sender, receiver] = [new Member(), new Member()];
      sender.restartAndSaveAt(log.length);
      const source = sender.restartAndSaveAt(index).openSnapshot(0, { index } as SnapshotPoint);
      const receiving = receiver.restart();
      const target = receiving.receiveSnapshot(index);
      for (let piece = source.next(); piece !== null; piece = source.next()) {
        target.add(piece);
      }
      const results: boolean[] = [];
      target.finish((isDurable) => results.push(isDurable));
      receiver.rig.time.turn();
      expect(results).toEqual([true]);
      const replicated = isRestarted ? receiver.restart() : receiving;
      expect(replicated.durableIndex).toBe(index);
      expect(replicated.apply(log.slice(index), log.length)).toBe(true);
      expect(deliveriesOf(replicated)).toEqual([["kept", 2]]);
    },
  );
}
