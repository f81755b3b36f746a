// Implements an AccountClient that has no subscribers and receives nothing.

import type { Answers } from "../../base/answers.ts";
import type { AccountClient } from "./account-client.ts";

const nothing: Disposable = { [Symbol.dispose]: (): void => undefined };

function ignore(): void {
  // There is no receiver.
}

const noAnswers: Answers = {
  count: 0,
  setText: ignore,
  addNumber: ignore,
  addNumbers: ignore,
  add: ignore,
  release: ignore,
  fail: ignore,
  [Symbol.dispose]: ignore,
};

export const nullAccountClient: AccountClient = {
  linkReads: 0,
  publish: () => 0,
  deliver: () => 0,
  replyStored: () => 0,
  deliverBatch: () => 0,
  openAnswers: () => noAnswers,
  subscribe: () => nothing,
  subscribeHere: () => nothing,
  request: (_subject, _body, _timeoutMillis, onReply) => {
    onReply(null);
    return nothing;
  },
  hasInterest: () => false,
  hasListener: () => false,
  watchInterest: () => nothing,
  mustWait: () => false,
};
