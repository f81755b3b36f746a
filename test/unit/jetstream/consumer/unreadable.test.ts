// Tests temporary disk read errors. A consumer must wait for the disk to recover and skip no
// message.

import { expect, test } from "bun:test";
import { ConsumerRig } from "./consumer-rig.ts";

const retryMillis = 15_000;
const second = 1e9;

test("a consumer waits for an unreadable next message and skips none", () => {
  const rig = new ConsumerRig().start().store(3);
  const inbox = rig.inbox("in");
  rig.rig.store.isUnreadable = true;
  rig.pull(inbox, { batch: 10, expires: 60 * second });
  rig.store(1);
  rig.time.advance(30_000);
  expect(inbox.brief()).toEqual([]);
  // Retries back off, regardless of publishes and pulls in the meantime.
  expect(rig.rig.store.readErrors).toBeLessThan(15);
  rig.rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(inbox.brief()).toEqual([1, 2, 3, 4]);
  expect(rig.consumer.status().pending).toBe(0);
});

test("a consumer waits for an unreadable message that is due for redelivery", () => {
  const rig = new ConsumerRig().start().store(2);
  const inbox = rig.inbox("in");
  rig.pull(inbox, "1");
  const [first] = inbox.take();
  rig.rig.store.isUnreadable = true;
  rig.ack(first, "-NAK");
  rig.pull(inbox, { batch: 2, expires: 60 * second });
  expect(inbox.brief()).toEqual([]);
  rig.rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(inbox.brief()).toEqual([1, 2]);
});

test("a last-per-subject consumer waits for unreadable messages", () => {
  const rig = new ConsumerRig({ deliverPolicy: "last_per_subject", filterSubject: "s.*" })
    .store(2)
    .start();
  const inbox = rig.inbox("in");
  rig.rig.store.isUnreadable = true;
  rig.pull(inbox, { batch: 3, expires: 60 * second });
  expect(inbox.brief()).toEqual([]);
  rig.rig.store.isUnreadable = false;
  rig.time.advance(retryMillis);
  expect(inbox.brief()).toEqual([1, 2]);
});

test("a consumer with deliver policy last is not created while the last message is unreadable", () => {
  const rig = new ConsumerRig({ deliverPolicy: "last" }).store(3);
  rig.rig.store.isUnreadable = true;
  expect(() => rig.consumer.start()).toThrow("can not be read now");
  rig.rig.store.isUnreadable = false;
});

test("a reset that depends on the start time is rejected while the stream cannot be read", () => {
  const rig = new ConsumerRig({ deliverPolicy: "by_start_time", optStartTimeNanos: 1n })
    .start()
    .store(3);
  rig.rig.store.isUnreadable = true;
  const failures: (string | null)[] = [];
  rig.consumer.reset(2n, (failure) => failures.push(failure));
  rig.rig.store.isUnreadable = false;
  expect(failures).toEqual([expect.stringContaining("can not be read now")]);
});
