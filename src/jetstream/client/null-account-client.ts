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

export class NullAccountClient implements AccountClient {
  readonly linkReads: number = 0;
  readonly account = "";

  publish(): number {
    return 0;
  }

  deliver(): number {
    return 0;
  }

  openAnswers(): Answers {
    return noAnswers;
  }

  subscribe(): Disposable {
    return nothing;
  }

  subscribeHere(): Disposable {
    return nothing;
  }

  request(
    _subject: string,
    _body: Uint8Array | string,
    _timeoutMillis: number,
    onReply: Parameters<AccountClient["request"]>[3],
  ): Disposable {
    onReply(null);
    return nothing;
  }

  hasInterest(): boolean {
    return false;
  }

  hasListener(): boolean {
    return false;
  }

  watchInterest(): Disposable {
    return nothing;
  }

  mustWait(): boolean {
    return false;
  }
}
