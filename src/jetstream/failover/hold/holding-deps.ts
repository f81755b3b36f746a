// Declares what the holding of messages needs from the server.

import type { Gradual } from "../../../base/gradual.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Log } from "../../../ports/log.ts";
import type { Timers } from "../../../ports/timers.ts";
import { standbyGroup } from "../../../subjects/reserved.ts";
import type { StreamName } from "../../stream/stream-name.ts";

/** A server, as the sender of a notice. */
export interface Sender {
  readonly id: string;
  readonly cluster: string;
}

/** Either end of a leaf node link. */
export interface NoticeLink {
  readonly account: { readonly name: string } | null;
  readonly remoteCluster: string;
  /** The peer is this server's hub. */
  readonly isSpoke: boolean;
  /** The server at one end has announced that it stops. */
  readonly isMoving: boolean;
  readonly isIsolated: boolean;
  /** The link is new, and the peer does not have all the subscription interest yet. */
  readonly isSendingInterest: boolean;
  /** Both ends share one JetStream, and understand the keys of a moving stream. */
  readonly takesMoves: boolean;
  /** Whether the link's permissions let every subject of the pattern go to the peer. */
  maySendAll(pattern: string): boolean;
  /** Returns false if the peer does not understand notices, or if this one is too long. */
  sendNotice(notice: Uint8Array): boolean;
}

export interface HoldingDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /**
   * Runs long work after a delay, or begins it at once with 0. It ends early if the server or the
   * client's account is closed.
   */
  readonly later: (millis: number, work: Gradual<unknown>, client?: InternalClient) => void;
  readonly log: Log;
  /** The bytes that the memory budget now allows for held messages. */
  readonly budgetBytes: () => number;
  readonly self: () => Sender;
  /**
   * Returns null for an account that this server does not have, and after the server has closed.
   */
  readonly clientOf: (account: string) => InternalClient | null;
  /** Whether a chain of service imports leads from one account to the other. */
  readonly importsFrom: (importer: string, exporter: string) => boolean;
  /**
   * Whether every server at the end of a route or gateway understands held messages. Others would
   * deliver them twice.
   */
  readonly isSupported: () => boolean;
  readonly hubLinksOf: (account: string) => readonly NoticeLink[];
  /**
   * The ID of the server at the other end of a route, `unknownEntry` for a gateway, and otherwise
   * `noEntry`.
   */
  readonly meshPeerOf: (slot: PassingMessage["origin"]) => string;
  /** The leaf node link that the message came from, if any. */
  readonly leafLinkOf: (message: PassingMessage) => NoticeLink | null;
  /**
   * False for a local client that has not enabled `no_responders`. It would take the status for an
   * empty response.
   */
  readonly acceptsNoResponders: (request: KeptMessage) => boolean;
  /** The longest round trip of a route, a gateway or a link to a hub. */
  readonly maxRoundTripMillis: () => number;
  /** When the newest of the links that lead to a server was opened. */
  readonly linkedSince: (to: Sender) => number;
  /**
   * Sends a PING on every route. The result tells whether a connection is one of those that have
   * not responded yet.
   */
  readonly pingRoutes: () => (slot: PassingMessage["origin"]) => boolean;
  readonly hasRoutes: () => boolean;
  readonly hasGateways: () => boolean;
  readonly isSilent: (server: string) => boolean;
  readonly hasHeard: (server: string, withinMillis: number) => boolean;
  /**
   * Calls back when the links that lead to a server have answered a PING, and never if one of them
   * closes first. "cluster" stands for all routes that are not silent, and "domain" adds the
   * gateways and the leaf node links with `takesMoves`.
   */
  readonly flushLinks: (to: Sender | "cluster" | "domain", onFlushed: () => void) => void;
  /**
   * Whether the meta group assigns the stream to a server outside these clusters, by default those
   * of this supercluster.
   */
  readonly isPlacedBeyond: (stream: StreamName, clusters?: readonly string[]) => boolean;
  /**
   * Whether the meta group assigns the stream to servers whose notices arrive here, which excludes
   * those across a leaf node link. Null if this server cannot tell.
   */
  readonly exists: (stream: StreamName, lastLeader?: Sender) => boolean | null;
}

/** Whether a client's inbox has no subscription but a standby, here or on another server. */
export function isAway(
  { clientOf }: Pick<HoldingDeps, "clientOf">,
  { account, inbox }: { readonly account: string; readonly inbox: string },
): boolean {
  const client = clientOf(account);
  const matched = client?.fabric.match(client.account, inbox) ?? [];
  // The standby groups of leaf nodes begin with the same name.
  return matched.length === 0
    ? client?.hasInterest(inbox) === false
    : matched.every(({ queue }) => queue.startsWith(standbyGroup));
}
