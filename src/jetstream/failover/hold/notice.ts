// Defines the notices of a change of leader. Every scope uses the same three steps:
//
//   leader                                 entry servers
//   wants to hand over     -- leaving -->  hold the stream's messages
//                         <-- holding --   after all earlier messages have arrived
//   the next one serves    -- release -->  forward them; in the mesh, "leading" says that too

import type { HeldStream } from "./held-stream.ts";

/**
 * The servers that hold a stream's messages: those of its own cluster or supercluster, those of the
 * hub of its leaf cluster, or all that share its JetStream domain across leaf node links.
 */
export type Scope = "mesh" | "hub" | "domain";

/** A stream's leaf cluster, as its hub sees it. */
export interface LeafSite {
  /** The hub's name for the stream's account. */
  readonly account: string;
  readonly cluster: string;
  readonly takesPulls: boolean;
  /** The stream must not get the messages of other leaf nodes. */
  readonly isIsolated: boolean;
}

/**
 * The round of a hub's hold after the leader's link has closed. Its responses are paired by the
 * stream's id.
 */
export const failureRound = 0;

type Replacement = Readonly<{ id: string; former: string; tenure: number; round: number }>;

/**
 * `tenure` counts the times that the sender has begun to lead a stream. `round` pairs "holding"
 * with its request. `id` is that of a stream.
 */
export type Notice =
  | { readonly kind: "leading"; readonly stream: HeldStream; readonly tenure: number }
  | {
      readonly kind: "leaving";
      readonly stream: HeldStream;
      readonly round: number;
      /** In the mesh. */
      readonly tenure?: number;
      /** At a hub. */
      readonly site?: LeafSite;
      /** In a domain: more than two clusters take part. */
      readonly isFar?: boolean;
    }
  | {
      readonly kind: "holding";
      readonly id: string;
      readonly round: number;
      readonly agrees: boolean;
    }
  | { readonly kind: "release"; readonly id: string }
  /** Like "release", from a server of a hub that does not have the leader's link. */
  | { readonly kind: "cancel"; readonly id: string }
  /** The leader has replied to everything, so there is nothing to make up for. */
  | { readonly kind: "left"; readonly id: string; readonly tenure: number }
  /** The leader has stopped without a complete handover. */
  | { readonly kind: "deposed"; readonly id: string; readonly round: number }
  /**
   * The sender would replace the silent server `former` before its election grace ends. An entry
   * server that objects does not respond.
   */
  | ({ readonly kind: "suspect" } & Replacement)
  /**
   * The sender was elected in place of the server `former`, and serves once the entry servers hold.
   */
  | ({ readonly kind: "takeover" } & Replacement)
  /** The sender no longer leads the stream, and its messages need not or cannot be held. */
  | { readonly kind: "gone"; readonly id: string }
  /** Repeated during a hold. The leader responds with its latest notice. */
  | { readonly kind: "wanted"; readonly id: string }
  /** Asks whether the receiver could hold the account's messages. */
  | { readonly kind: "asking"; readonly account: string; readonly round: number }
  | { readonly kind: "flushing"; readonly round: number };
