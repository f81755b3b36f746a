// Defines a persistent session as the session log describes it. Only SessionState changes it.

import type { DeliveryQueue } from "../message/delivery-queue.ts";
import type { Message } from "../message/message.ts";
import type { Subscription } from "../message/subscription.ts";
import { neverExpires, unsetExpiry, type Will } from "./operations.ts";

/** The connection that a session is attached to. */
export interface Owner {
  readonly server: string;
  readonly serverName: string;
  readonly connection: number;
}

export interface SessionFields {
  /** Unique within the log. A client id gets a new number with each new session. */
  readonly number: number;
  readonly client: string;
  owner: Owner | null;
  /** Whether the owner found the session instead of creating it. */
  isResumed: boolean;
  expirySeconds: number;
  detachedAtMillis: number;
  will: Will | null;
  /** Deliveries from this number on were not sent by any earlier connection. */
  unsent: number;
  /** The number of messages that did not fit into the queue. */
  dropped: number;
  /** The user of the last connection. Earlier releases did not store it. */
  user?: string | undefined;
  /** Tells users of an auth callout apart that have the same name. */
  login?: readonly string[] | undefined;
}

export interface StoredSession extends SessionFields {
  readonly queue: DeliveryQueue;
  /** By filter. */
  readonly subscriptions: Map<string, Subscription>;
  /**
   * The client's QoS 2 messages that await PUBREL, by packet identifier. Null if there never were
   * any.
   */
  unreleased: Map<number, Message> | null;
}

/** The wall time at which the session ends, or infinity. */
export function expiresAtMillis(
  { owner, expirySeconds, detachedAtMillis }: SessionFields,
  defaultSeconds: number = neverExpires,
): number {
  const seconds = expirySeconds === unsetExpiry ? defaultSeconds : expirySeconds;
  return owner !== null || seconds >= neverExpires
    ? Number.POSITIVE_INFINITY
    : detachedAtMillis + seconds * 1000;
}

/**
 * The wall time at which the will is published or the session ends, whichever is first, or
 * infinity.
 */
export function dueAtMillis(session: SessionFields, defaultSeconds?: number): number {
  const { owner, will, detachedAtMillis } = session;
  const willMillis =
    owner !== null || will === null
      ? Number.POSITIVE_INFINITY
      : detachedAtMillis + will.delaySeconds * 1000;
  return Math.min(willMillis, expiresAtMillis(session, defaultSeconds));
}

/**
 * Whether this is the record of a clean session, which exists so that another server can publish
 * its will.
 */
export function keepsOnlyWill({
  expirySeconds,
  subscriptions,
  queue,
  unreleased,
}: StoredSession): boolean {
  return expirySeconds === 0 && subscriptions.size + queue.size + (unreleased?.size ?? 0) === 0;
}
