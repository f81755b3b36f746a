// Tests the warning about a message that is larger than the `max_bytes` of the pull requests.

import { expect, test } from "bun:test";
import { ConsumerRig, seconds } from "../consumer-rig.ts";

const refusal = "409 Message Size Exceeds MaxBytes";

/** Sequence 1 is small, and sequence 2 has a subject of 1,002 bytes. */
function withLargeMessage(): ConsumerRig {
  return new ConsumerRig({ ackWaitNanos: seconds(30) })
    .start()
    .store(1)
    .store(1, `s.${"x".repeat(1000)}`);
}

function warningsOf(rig: ConsumerRig): readonly string[] {
  return rig.log.lines.filter((line) => line.includes("max_bytes"));
}

test("a message that no request can take is logged once an hour", () => {
  const rig = withLargeMessage();
  const inbox = rig.inbox("in");
  rig.pull(inbox);
  rig.ack(inbox.take()[0]);
  const pullFor = (count: number): void => {
    for (let round = 0; round < count; round++) {
      rig.pull(inbox, { batch: 10, max_bytes: round === 0 ? 500 : 300 });
      expect(inbox.brief()).toEqual([refusal]);
      rig.time.advance(60_000);
    }
  };
  pullFor(59);
  expect(warningsOf(rig)).toEqual([
    expect.stringMatching(/ > C' cannot deliver sequence 2, .* 10\d\d bytes, .* at most 500$/),
  ]);
  pullFor(3);
  expect(warningsOf(rig)).toHaveLength(2);
});

test("a worker that asks for more once its buffer is processed causes no warning", () => {
  const rig = withLargeMessage();
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 1, max_bytes: 1100 });
  const [small] = inbox.take();
  rig.pull(inbox, { batch: 10, max_bytes: 1000 });
  expect(inbox.brief()).toEqual([refusal]);
  rig.time.advance(25_000);
  rig.ack(small);
  rig.time.advance(4000);
  rig.pull(inbox, { batch: 1, max_bytes: 1100 });
  expect(inbox.take()[0]?.stream).toBe(2);
  rig.time.advance(120_000);
  expect(warningsOf(rig)).toEqual([]);
});

test("a worker that refills its buffer in small parts for a long time causes no warning", () => {
  const rig = withLargeMessage();
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 1, max_bytes: 1100 });
  rig.ack(inbox.take()[0]);
  for (let round = 0; round < 3; round++) {
    rig.pull(inbox, { batch: 10, max_bytes: 300 });
    expect(inbox.brief()).toEqual([refusal]);
    rig.time.advance(15_000);
  }
  expect(warningsOf(rig)).toEqual([]);
});
