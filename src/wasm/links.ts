// What links to other servers do in the fabric: routes, gateways and leaf nodes are slots of another kind. They tell what the
// other side wants, and messages that come from them name their account. Who may get what came from whom, the fabric knows.

import type { AccountIndex, SlotIndex, SubscriptionDetail, SubscriptionRef } from "./fabric.ts";

/** What the other side is to us. Clients, and all inside the server, are 0. */
export const linkKind = {
  route: 1,
  gateway: 2,
  /** A leaf node whose hub we are. */
  leaf: 3,
  /** Our hub: we are its leaf node. */
  hub: 4,
} as const;
export type LinkKind = (typeof linkKind)[keyof typeof linkKind];

/** A queue group with more members on another server counts as this: sums of weights stay small numbers. */
export const maxWeight: number = 1 << 20;

/** A queue group with this prefix and a name after it always delivers to its oldest link, which keeps messages in order. */
export const importGroupPrefix = "$IMPORT.";

export interface LinkOptions {
  readonly kind: LinkKind;
  /** The cluster of a leaf node or hub, which has one always: what came from there does not go back there. Else "". */
  readonly cluster: string;
  /** Lines name the account; else the link belongs to one alone. */
  readonly namesAccount: boolean;
  /** A route that takes lines which tell from which cluster's leaf node a message or interest came. */
  readonly takesOrigin: boolean;
  /** A leaf node or hub that is not told what other leaf nodes want, nor sent what they publish. */
  readonly isIsolated?: boolean;
  /**
   * By what answers across gateways find the other side: six letters, a hash of its server's id for a route, of its cluster's
   * name for a gateway.
   */
  readonly peer?: string;
  /** The one connection to that server: accounts with links of their own have none there, and it is told of them too. */
  readonly isOnly?: boolean;
  /** The other server tells of traced messages itself. */
  readonly takesTraces?: boolean;
  /**
   * For a leaf cluster's link to its hub: service imports and mappings are advertised as members of this queue group, so
   * that the hub picks one server of the cluster to apply them. Without it, each server applies them for its own subscribers.
   */
  readonly importGroup?: string;
  /** A route to a nats-server, which applies imports and mappings to its own copy of each message from the hub. */
  readonly isNatsServer?: boolean;
}

/** How links are sent a message that somebody follows. */
export interface LinkTrace {
  /** Instead of its header block: one that breaks off where each link gets a number of its own. */
  readonly headers: Uint8Array;
  /** The first number is one more. */
  readonly hops: number;
  /** The message is for links that take traces, and for nobody else. Somebody behind a link must want it. */
  readonly isOnly: boolean;
}

export interface LinkedDelivery {
  /** What `send` gave. */
  readonly result: number;
  /** The interest by which links were chosen; in the order of their numbers, when each link counts where it stands first. */
  readonly chosen: readonly SubscriptionDetail[];
  /** The one link that got it, since it is the answer to what came across a gateway; else noSlot. */
  readonly passedTo: SlotIndex;
}

/** Accounts are spread over the connections to one server: this one is told of those whose name falls to it. */
export interface AccountShare {
  readonly index: number;
  readonly of: number;
}

/** Texts are byte text. */
export interface LinkInterest {
  readonly link: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  /** "" is none. */
  readonly queue: string;
  /** How many members the group has there, 1 at least and `maxWeight` at most; they share the group's messages with those here. */
  readonly weight: number;
  /** Of a route: the cluster whose leaf nodes want it; "" when the server itself does. */
  readonly cluster: string;
}

export interface LinkMessage {
  readonly link: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  /** As on the line: what follows the `@` of an acknowledgement subject is shown to clients as the subject. */
  readonly reply: string;
  /** Of each of these groups one member gets it; of others none. */
  readonly queues: readonly string[];
  /** Of a route: the cluster whose leaf node it first came from, or "". */
  readonly cluster: string;
  /** A whole header block, or empty. */
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
  /** This server mapped a message from its hub: every queue group gets it, and with an import group so do the routes. */
  readonly isMappedFromHub?: boolean;
}

/** The line by which gateways hear of an account, up to its name in base64. */
export function accountIntroduction(cluster: string): string {
  return `INFO {"gateway_cmd":2,"gateway":${JSON.stringify(cluster)},"gateway_cmd_payload":"`;
}

export interface Links {
  /** Makes a new slot a link, or changes its options; the kind stays. It is told nothing until `tell` is called (again). */
  open(slot: SlotIndex, options: LinkOptions): void;
  /**
   * This server may have gateways. Replies that lately nobody listened on yet carry these six letters of its cluster and of
   * itself, so that answers find back before the other cluster has heard of the interest. Accounts are introduced to gateways
   * in the name of the cluster.
   */
  nameGateway(clusterHash: string, serverHash: string, cluster: string): void;
  /** The round trip on a gateway: of several clusters with members of a queue group the nearest gets the message. */
  setDistance(slot: SlotIndex, microseconds: number): void;
  /** What lines call the account. */
  nameAccount(account: AccountIndex, name: string): void;
  /** What our hub calls the account, for requests that tell who asks; "" is the same name. */
  nameBeyond(account: AccountIndex, name: string): void;
  /** The account has links of its own: those that name accounts are not told of it. */
  setApart(account: AccountIndex, isApart: boolean): void;
  /**
   * From now on takeInterestChange tells the link, in lines of its own, who listens here: in its account, or in all that fall
   * to its share. What stood there before is told by tellMore. The slot has its options.
   */
  tell(slot: SlotIndex, share?: AccountShare): void;
  /** A part of what stood there; false when it was all. Only when takeInterestChange has just given null. */
  tellMore(slot: SlotIndex): boolean;
  /** Tells a leaf node link whether a subject is wanted, after it became the source of a mapping or ceased to be one. */
  advertiseMapping(slot: SlotIndex, subject: string): void;
  /** What a line of interest says, where the fabric leaves that to the session. 0 when memory is out. */
  subscribe(interest: LinkInterest): SubscriptionRef;
  /** Takes back what was said, if it was. */
  unsubscribe(interest: Omit<LinkInterest, "weight">): void;
  /** The cluster of an interest that a link told, or "". */
  clusterOf(interest: SubscriptionRef): string;
  /** `send` publishes, or forwards, one message. */
  follow(trace: LinkTrace, send: () => number): LinkedDelivery;
  /** Gives how many receivers and links got it: none, where its answer would be a request to streams. */
  publish(message: LinkMessage): number;
}
