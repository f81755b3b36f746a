// Defines the part of the fabric's interface (fabric.ts) that serves routes, gateways and leaf
// nodes.

import type {
  AccountIndex,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "./fabric-handles.ts";

/** The role of the remote server. Clients and internal subscribers have kind 0. */
export const linkKind = {
  route: 1,
  gateway: 2,
  /** A leaf node whose hub we are. */
  leaf: 3,
  /** Our hub: we are its leaf node. */
  hub: 4,
} as const;

export type LinkKind = (typeof linkKind)[keyof typeof linkKind];

/**
 * A remote queue group's weight is capped at this value, so that sums of weights stay small
 * integers.
 */
export const maxWeight: number = 1 << 20;

/**
 * A queue group with this prefix and a name after it always delivers to its oldest link, which
 * keeps messages in order.
 */
export const importGroupPrefix = "$IMPORT.";

export interface LinkOptions {
  readonly kind: LinkKind;
  /**
   * The cluster of a leaf node or hub, which always has one; messages from that cluster are not
   * sent back to it. Otherwise "".
   */
  readonly cluster: string;
  /** Whether protocol lines name the account. If not, the link belongs to a single account. */
  readonly namesAccount: boolean;
  /**
   * A route that accepts lines naming the leaf node cluster where a message or interest originated.
   */
  readonly takesOrigin: boolean;
  /** A leaf node or hub that receives neither the interest nor the messages of other leaf nodes. */
  readonly isIsolated?: boolean;
  /**
   * The six-character hash used to route replies across gateways: of the server id for a route, of
   * the cluster name for a gateway.
   */
  readonly peer?: string;
  /**
   * The only connection to that server, so it also carries the accounts that have dedicated routes
   * to other servers.
   */
  readonly isOnly?: boolean;
  /** The remote server emits its own events for traced messages. */
  readonly takesTraces?: boolean;
  /**
   * A leaf node link whose frames from the hub carry the keys of held messages: see `leafHoldKey`.
   */
  readonly takesHolds?: boolean;
  /** A leaf node link that carries the keys of moving streams: see `moveHoldKey`. */
  readonly takesMoves?: boolean;
  /**
   * For a leaf cluster's link to its hub: service imports and mappings are advertised as members of
   * this queue group, so that the hub picks one server of the cluster to apply them. Without it,
   * each server applies them for its own subscribers.
   */
  readonly importGroup?: string;
  /**
   * A route to a nats-server, which applies imports and mappings to its own copy of each message
   * from the hub.
   */
  readonly isNatsServer?: boolean;
}

/** Describes how a traced message is sent over links. */
export interface LinkTrace {
  /**
   * Replaces the message's header block. It ends at the point where each link's own hop number is
   * appended.
   */
  readonly headers: Uint8Array;
  /** The first link gets the number `hops` + 1. */
  readonly hops: number;
  /** Deliver only to links that support tracing and have interest in the message. */
  readonly isOnly: boolean;
}

export interface LinkedDelivery {
  /** The return value of `send`. */
  readonly result: number;
  /**
   * The subscriptions that selected the links. The order in which links first appear here is the
   * order of their hop numbers.
   */
  readonly chosen: readonly SubscriptionDetail[];
  /**
   * The single link that received the message because it is a reply to a request from a gateway;
   * otherwise noSlot.
   */
  readonly passedTo: SlotIndex;
}

/**
 * Accounts are spread over the pooled routes to a server by name. This route carries share `index`
 * out of `of`.
 */
export interface AccountShare {
  readonly index: number;
  readonly of: number;
}

/** Interest advertised by a link. */
export interface LinkInterest {
  readonly link: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  /** "" is none. */
  readonly queue: string;
  /**
   * The number of remote members, from 1 to `maxWeight`. They share the group's messages with the
   * local members.
   */
  readonly weight: number;
  /**
   * For a route: the leaf node cluster that has the interest, or "" if the remote server itself has
   * it.
   */
  readonly cluster: string;
}

export interface LinkMessage {
  readonly link: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  /**
   * As on the wire. The part after the `@` of an acknowledgement subject is what clients see as the
   * message's subject.
   */
  readonly reply: string;
  /** One member of each of these queue groups receives the message; other groups do not. */
  readonly queues: readonly string[];
  /** For a route: the leaf node cluster where the message originated, or "". */
  readonly cluster: string;
  /** A whole header block, or empty. */
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
  /**
   * This server mapped a message from its hub: every queue group gets it, and with an import group
   * so do the routes.
   */
  readonly isMappedFromHub?: boolean;
}

/**
 * Routes, gateways and leaf nodes are special slots that carry the remote server's interest, and
 * their messages may name an account. The fabric enforces which links a message may be forwarded
 * to, depending on where it came from.
 */
export interface Links {
  /**
   * Turns a new slot into a link, or changes a link's options except its kind. No interest is
   * advertised until `startAdvertising` (again).
   */
  open(slot: SlotIndex, options: LinkOptions): void;
  /**
   * Enables gateway reply routing. Reply subjects with only recent interest are prefixed with the
   * six-character cluster and server hashes, so that replies find their way back before the other
   * cluster has learned of the interest. `cluster` is the name used when introducing accounts to
   * gateways.
   */
  nameGateway(clusterHash: string, serverHash: string, cluster: string): void;
  /**
   * Sets a gateway's round-trip time. If several clusters have members of a queue group, the
   * nearest one gets the message.
   */
  setDistance(slot: SlotIndex, microseconds: number): void;
  /**
   * Writes a gateway's messages of one account, or with null of all, on the link `to` instead. Undo
   * it with `noSlot` when that link closes.
   */
  divert(slot: SlotIndex, account: AccountIndex | null, to: SlotIndex): void;
  /** Sets the account's name in link protocol lines. */
  nameAccount(account: AccountIndex, name: string): void;
  /**
   * Sets the hub's name for the account, used in requests that identify the requester. "" means the
   * same name.
   */
  setRemoteAccountName(account: AccountIndex, name: string): void;
  /**
   * Marks the account as having dedicated routes, so that its interest is not advertised on links
   * shared by accounts.
   */
  setDedicatedRoute(account: AccountIndex, isDedicated: boolean): void;
  /**
   * Starts advertising local interest on the link, for its account or for all accounts in its
   * share. Changes are written by `takeInterestChange`, and existing interest by `advertiseMore`.
   * The slot's options must already be set.
   */
  startAdvertising(slot: SlotIndex, share?: AccountShare): void;
  /**
   * Advertises the next batch of existing interest; false when done. Call it only right after
   * `takeInterestChange` returned null.
   */
  advertiseMore(slot: SlotIndex): boolean;
  /**
   * Updates the interest advertised to a leaf node link after a subject became, or ceased to be,
   * the source of a mapping.
   */
  advertiseMapping(slot: SlotIndex, subject: string): void;
  /** Changes `LinkOptions.importGroup` of an open link. Advertises nothing. */
  nameImportGroup(slot: SlotIndex, name: string): void;
  /** Applies an interest line that the fabric left to the session. Returns 0 if out of memory. */
  subscribe(interest: LinkInterest): SubscriptionRef;
  /** Removes the interest, if it exists. */
  unsubscribe(interest: Omit<LinkInterest, "weight">): void;
  /** The origin cluster of interest received from a link, or "". */
  clusterOf(interest: SubscriptionRef): string;
  /**
   * Calls `send`, which must publish or forward one message, and reports the links that the message
   * was sent to.
   */
  follow(trace: LinkTrace, send: () => number): LinkedDelivery;
  /**
   * Returns the number of receivers and links reached. A message whose reply would be a JetStream
   * request is not delivered.
   */
  publish(message: LinkMessage): number;
}

/**
 * The start of the INFO line that introduces an account to a gateway, up to the base64 account
 * name.
 */
export function accountIntroduction(cluster: string): string {
  return `INFO {"gateway_cmd":2,"gateway":${JSON.stringify(cluster)},"gateway_cmd_payload":"`;
}
