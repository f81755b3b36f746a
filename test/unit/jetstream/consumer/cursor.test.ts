// A cursor's count stays exact across purges, and while it is computed in the background.

import { expect, test } from "bun:test";
import type { Step } from "../../../../src/base/scheduler.ts";
import { Cursor } from "../../../../src/jetstream/consumer/cursor.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../src/jetstream/store/subject-filter.ts";
import { Scans } from "../../../../src/jetstream/stream/scans.ts";
import type { StreamListener } from "../../../../src/jetstream/stream/stream-listener.ts";
import { FakeStream } from "../../../support/jetstream/fake-stream.ts";
import { plainConfig, StreamRig } from "../stream/stream-rig.ts";

/**
 * Every second message matches. `steps` are the jobs of the background, which takes one step per
 * call.
 */
function open(messages: number): { stream: FakeStream; cursor: Cursor; steps: Step[] } {
  const steps: Step[] = [];
  const scans = new Scans({
    add: (_name, step) => {
      steps.push(step);
      return new DisposableStack();
    },
    isSpent: messages > 100,
  });
  const stream = Object.assign(new FakeStream(new StreamRig().accountClient, plainConfig), {
    scans,
  });
  for (let at = 0; at < messages; at++) {
    stream.add(at % 2 === 0 ? "s.a" : "s.b", 1);
  }
  stream.show();
  const listener: StreamListener = {
    filter: new SubjectFilter(["*.a"]),
    onStored: () => undefined,
    onRemoved: (sequence) => cursor.removed(sequence),
    onPurged: () => undefined,
    needs: () => true,
  };
  const cursor: Cursor = new Cursor(stream, listener);
  stream.listen(listener);
  return { stream, cursor, steps };
}

test("a cursor that passes the gap of an unfinished purge keeps an exact count", () => {
  const { stream, cursor } = open(100);
  const view = new MessageView();
  cursor.moveTo(1, 0);
  stream.store.removeBelow(51);
  cursor.removedMany(Array.from({ length: 25 }, (_, at) => 2 * at + 1));
  expect(cursor.read(view)).toBe("found");
  cursor.take(view.sequence);
  cursor.purged();
  expect(cursor.pending).toBe(24);
});

test("nothing is read during a count, whose result includes the changes meanwhile", () => {
  const { stream, cursor, steps } = open(20_000);
  const counted: number[] = [];
  cursor.moveTo(10_001, 0);
  cursor.whenCounted(() => counted.push(cursor.pending));
  for (const sequence of [10_001, 19_999, 1]) {
    expect(steps[0]?.()).toBe(true);
    expect(cursor.read(new MessageView())).toBe("later");
    stream.remove(sequence);
    stream.add("s.a", 1);
  }
  for (let left = 20; left > 0 && counted.length === 0; left--) {
    steps[0]?.();
  }
  expect(counted).toEqual([5001]);
});

test("a caller that waits for the count learns that the cursor has stopped", () => {
  const { stream, cursor, steps } = open(20_000);
  const stops: boolean[] = [];
  cursor.moveTo(10_001, 0);
  cursor.whenCounted((isStopped) => stops.push(isStopped));
  steps[0]?.();
  cursor.stop();
  expect(stops).toEqual([true]);
  expect([steps[0]?.(), stream.store.index.observer]).toEqual([false, null]);
});
