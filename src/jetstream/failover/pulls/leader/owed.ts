// Adds and subtracts the messages and bytes that a client still expects for its pull requests.

import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import type { Owed } from "../resumed-pull.ts";

export const nothing: Owed = { messages: 0, bytes: 0 };

/** Requests without `max_bytes` add no bytes. */
export function owedTo(requests: readonly PullRequest[]): Owed {
  return {
    messages: requests.reduce((sum, { expected }) => sum + expected, 0),
    bytes: requests.reduce((sum, { expectedBytes }) => sum + expectedBytes, 0),
  };
}

export function plus(one: Owed, other: Owed): Owed {
  return { messages: one.messages + other.messages, bytes: one.bytes + other.bytes };
}

/** The result can be negative. */
export function minus(one: Owed, other: Owed): Owed {
  return { messages: one.messages - other.messages, bytes: one.bytes - other.bytes };
}

/** Limits the messages and the bytes separately. */
export function atMost(one: Owed, max: Owed): Owed {
  return { messages: Math.min(one.messages, max.messages), bytes: Math.min(one.bytes, max.bytes) };
}

export function atLeast(one: Owed, min: Owed): Owed {
  return { messages: Math.max(one.messages, min.messages), bytes: Math.max(one.bytes, min.bytes) };
}
