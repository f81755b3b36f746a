// Tests how a mirror or source reads its origin's response.

import { expect, test } from "bun:test";
import { parseResponse } from "../../../../../src/jetstream/stream/source/source-request.ts";

test.each([
  [0, 9],
  [2, 7],
])("with %d unacknowledged messages, a reader continues after sequence %d", (pending, position) => {
  const state = {
    delivered: { stream_seq: 9 },
    ack_floor: { stream_seq: 7 },
    num_ack_pending: pending,
  };
  const body = JSON.stringify({ name: "C", config: { ack_policy: "flow_control" }, ...state });
  expect(parseResponse(Buffer.from(body))).toMatchObject({
    consumer: { deliveredSequence: position },
  });
});
