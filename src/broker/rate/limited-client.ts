// Declares what the parts of a rate limit know about their client, and finds its subscription for a
// reply.

import type { Account } from "../../accounts/account.ts";
import { utf8Length } from "../../base/text.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex, SubscriptionDetail } from "../../wasm/fabric-handles.ts";
import type { Throttle } from "./throttle.ts";

/** Longer subjects are not looked up, because the fabric has not checked their control line yet. */
export const maxLookedUpLength = 1024;

export interface LimitedConnection {
  readonly cid: number;
  readonly slot: SlotIndex;
  readonly kind: string;
  readonly label: string;
  readonly isSuspended: boolean;
  lastInMillis: number;
  suspendInput(): void;
  resumeInput(): void;
  continueBacklog(): void;
  write(bytes: Uint8Array): void;
  closeFor(reason: ClosedReason): void;
}

export interface LimitedClient {
  readonly connection: LimitedConnection;
  readonly account: Account;
  readonly throttle: Throttle;
  /** The connection remains only for its backlog. */
  readonly isDisconnected: boolean;
  /** The socket is not being read. */
  readonly isFull: boolean;
  countDropped(messages: number): void;
}

export function listenerOf(
  fabric: Fabric,
  { account, connection }: LimitedClient,
  reply: string,
): SubscriptionDetail | undefined {
  return utf8Length(reply) > maxLookedUpLength
    ? undefined
    : fabric
        .match(account.index, reply)
        .find(({ slot, isShadow }) => slot === connection.slot && !isShadow);
}
