// Gives JetStream pull requests that cross a service import a reply subscription that ends with the
// requester's interest. Other responses share one permanent `_R_` subscription per account. A
// consumer would take that for a live client and deliver messages that no client receives, on this
// server or any other.

import type { Account } from "../../accounts/account.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SubscriptionRef } from "../../wasm/fabric-handles.ts";
import type { PendingResponse } from "./service-response.ts";

const pullSubject = /^\$JS\.(?:[^.]+\.)?API\.CONSUMER\.MSG\.NEXT\./;

export function isPullRequest(subject: string): boolean {
  return pullSubject.test(subject);
}

/** The subscription shared by all pending pull requests that have the same reply subject. */
interface Inbox {
  readonly prefix: string;
  readonly subscription: SubscriptionRef;
  requests: number;
}

/** The receiver of an account's responses, and the prefix of its shared `_R_` subscription. */
interface ResponseReceiver {
  readonly account: Account;
  readonly receiver: number;
  readonly prefix: string;
}

/**
 * One per exporting account. It has at most one subscription per pending response, and those are
 * limited.
 */
export class PullReplies {
  readonly #fabric: Fabric;
  readonly #forwarder: ResponseReceiver;
  readonly #inboxes: Map<string, Inbox> = new Map();
  #lastNumber = 0;

  constructor(fabric: Fabric, forwarder: ResponseReceiver) {
    this.#fabric = fabric;
    this.#forwarder = forwarder;
  }

  /**
   * Returns the prefix of the response's `_R_` subject. Call `release` when the response is
   * dropped.
   */
  acquire(response: PendingResponse): string {
    const key = keyOf(response);
    let inbox = this.#inboxes.get(key);
    if (inbox === undefined) {
      const { account, receiver, prefix: common } = this.#forwarder;
      this.#lastNumber += 1;
      const prefix = `${common.slice(0, -1)}${this.#lastNumber.toString(36)}.`;
      const subscription = this.#fabric.subscribeInternal(
        account.index,
        `${prefix}>`,
        "",
        receiver,
      );
      inbox = { prefix, subscription, requests: 0 };
      this.#inboxes.set(key, inbox);
    }
    inbox.requests += 1;
    return inbox.prefix;
  }

  release(response: PendingResponse): void {
    const key = keyOf(response);
    const inbox = this.#inboxes.get(key);
    if (inbox === undefined) {
      return;
    }
    inbox.requests -= 1;
    if (inbox.requests === 0) {
      this.#inboxes.delete(key);
      // The subscription is 0 if the fabric was out of memory.
      if (inbox.subscription !== 0) {
        this.#fabric.unsubscribe(inbox.subscription);
      }
    }
  }
}

function keyOf({ requester, reply }: PendingResponse): string {
  return `${reply} ${requester.name}`;
}
