// Tests a consumer with `midge.retry.isolate`: which deliveries wait, what ends the wait, and how
// pull requests end.

import { expect, test } from "bun:test";
import { ConsumerRig, seconds } from "./consumer-rig.ts";

const timeout = "408 Request Timeout";
const settings = {
  ackWaitNanos: seconds(10),
  maxDeliver: 2,
  metadata: { "midge.retry.isolate": "true" },
};

/** Sequences 1 to 3 have timed out, and have one delivery left. */
function afterTimeout(): ConsumerRig {
  const rig = new ConsumerRig(settings).start().store(3);
  rig.pull(rig.inbox("crashed"), "3");
  rig.time.advance(11_000);
  return rig;
}

test("a last attempt has a pull request of its own, and new messages overtake the others", () => {
  const rig = afterTimeout().store(1);
  const inbox = rig.inbox("in");
  rig.pull(inbox, "10");
  const [first, end] = inbox.take();
  expect([first?.stream, end?.status, end?.headers["Nats-Pending-Messages"]]).toEqual([
    1,
    timeout,
    "9",
  ]);
  rig.pull(inbox, "10");
  expect(inbox.brief()).toEqual([4]);
  rig.ack(first);
  expect(inbox.brief()).toEqual([timeout]);
  rig.pull(inbox, "1");
  expect(inbox.brief()).toEqual([2]);
});

test.each(["+ACK", "+TERM", "-NAK", "timeout", "deletion"])("%s starts the next attempt", (how) => {
  const rig = afterTimeout();
  const inbox = rig.inbox("in");
  rig.pull(inbox);
  const [first] = inbox.take();
  rig.pull(inbox);
  rig.time.advance(9000);
  expect(inbox.brief()).toEqual([]);
  if (how === "timeout") {
    rig.time.advance(1100);
  } else if (how === "deletion") {
    rig.rig.stream.removeMessage(1, false, () => undefined);
    rig.time.advance(10);
  } else {
    rig.ack(first, how);
  }
  expect(inbox.brief()).toEqual([2]);
});

test("a request that must not wait learns that no message is available", () => {
  const rig = afterTimeout();
  const inbox = rig.inbox("in");
  rig.pull(inbox);
  rig.pull(inbox, { batch: 5, no_wait: true });
  expect(inbox.brief()).toEqual([1, "404 No Messages"]);
});

test.each(["-NAK", "-NAK 1s"])("last attempts after %s run in parallel", (nak) => {
  const rig = new ConsumerRig(settings).start().store(3);
  const inbox = rig.inbox("in");
  rig.pull(inbox, "3");
  for (const message of inbox.take()) {
    rig.ack(message, nak);
  }
  rig.time.advance(2000);
  rig.pull(inbox, "3");
  expect(inbox.brief()).toEqual([1, 2, 3]);
});

test.each([{ metadata: { "midge.retry.isolate": "false" } }, { maxDeliver: 3 }])(
  "an update with %j releases the waiting attempts",
  (change) => {
    const rig = afterTimeout();
    const inbox = rig.inbox("in");
    rig.pull(inbox);
    rig.pull(inbox, "2");
    expect(inbox.brief()).toEqual([1]);
    rig.update({ ...settings, ...change });
    expect(inbox.brief()).toEqual([2, 3]);
  },
);
