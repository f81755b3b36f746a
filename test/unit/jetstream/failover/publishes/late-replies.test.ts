// Tests when a former leader gives up the replies for entries that its successor has replaced.

import { expect, mock, test } from "bun:test";
import { TicketQueue } from "../../../../../src/base/ticket-queue.ts";
import { LateReplies } from "../../../../../src/jetstream/failover/publishes/late-replies.ts";

test.each([
  ["PubAcks are dropped at once", false, 1],
  ["the errors of an upload wait, so that they cannot overtake the successor's PubAcks", true, 0],
])("%s", (_, endsWithError, earlyDrops) => {
  const [drop, release] = [mock(), mock()];
  const replies = new LateReplies();
  replies.keep(1, {
    entries: [{ index: 5, size: 1, ticket: 1, content: null }],
    ofStream: {
      endsWithError,
      repliesBySequence: () => new Map(),
      release,
      [Symbol.dispose]: drop,
    },
    ofConsumers: new TicketQueue(),
  });
  replies.applied(5, { isLeading: false, log: { termAt: () => 2 } });
  expect(drop).toHaveBeenCalledTimes(earlyDrops);
  for (let seconds = 0; seconds < 5; seconds++) {
    replies.maintain();
  }
  expect(drop).toHaveBeenCalledTimes(1);
  expect(release).not.toHaveBeenCalled();
});
