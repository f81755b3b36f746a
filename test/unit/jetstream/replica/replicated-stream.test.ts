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

test.each([2, 4, 5, 6])(
  "a restart after replaying %d entries repeats no delivery and revives no consumer",
  (replayed) => {
    const log = consumerLog().map((bytes, at) => ({ index: at + 1, bytes }));
    let file = progressOf({
      index: 0,
      stored: 0,
      lastSequence: 0,
      configuration: null,
      entries: [],
    });
    const restartAndSaveAt = (index: number): ReplicatedStream => {
      const rig = new StreamRig();
      const saved = readProgress(file);
      const replicated = new ReplicatedStream({
        makeStream: (makeCommitter) =>
          new Stream({ ...rig.deps(rig.stream.config), makeCommitter }),
        createdNanos: 1n,
        clock: { now: 0, wallMillis: 0 },
        consumers: { lead: () => undefined, stopLeading: () => undefined },
        openFile: (content) =>
          ({
            replace: (onDone) => {
              file = content();
              onDone(null);
            },
          }) as ReplacedFile,
        saved,
        onHalted: () => undefined,
      });
      atOnce(replicated.recoverEntries(saved));
      expect(replicated.apply(log.slice(0, index), index)).toBe(true);
      replicated.makeDurable();
      rig.time.turn();
      return replicated;
    };
    expect(restartAndSaveAt(log.length).durableIndex).toBe(log.length);
    restartAndSaveAt(replayed);
    const { consumers } = restartAndSaveAt(log.length).replica;
    expect([...consumers].map(([name, { ledger }]) => [name, ledger.deliveredConsumer])).toEqual([
      ["kept", 2],
    ]);
  },
);
