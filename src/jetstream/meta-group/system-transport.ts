// Carries frames between the replicas of different servers as messages in the system account. That
// account has a dedicated route connection, so client traffic cannot delay a vote.

import { replicationLabel } from "../../base/load-cause.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Timers } from "../../ports/timers.ts";
import type { PeerListener, PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";

/**
 * Subject prefixes, followed by the receiver's peer ID: one for Raft frames and one for the meta
 * group's other messages.
 */
export const framesPrefix = "$MIDGE.REPLICA.";
export const messagesPrefix = "$MIDGE.META.";
/**
 * A peer that disconnects and does not reconnect within this time is taken to have exited, unless a
 * frame arrives from it meanwhile. That can happen because a server of another cluster has its own
 * outbound connections to this one.
 */
const goneMillis = 500;
/** Like `goneMillis`, but for a peer in this cluster, which has no other connections. */
const nearGoneMillis = 50;

export class SystemTransport implements PeerTransport, Disposable {
  readonly #client: InternalClient;
  readonly #resources: DisposableStack = new DisposableStack();
  /** The peers that are reachable now, with their subjects. */
  readonly #peers: Map<PeerId, string> = new Map();
  /** Peers that have disconnected and may have exited. */
  readonly #missed: Set<PeerId> = new Set();
  readonly #prefix: string;
  readonly #timers: Timers;
  readonly #isNear: (peer: PeerId) => boolean;
  /** Peers that were in this cluster when they connected. */
  readonly #near: Set<PeerId> = new Set();
  /** The link on which each peer's last frame arrived. */
  readonly #origins: Map<PeerId, PassingMessage["origin"]> = new Map();
  #self = "";

  /**
   * `client` belongs to the system account. `isNear` says whether a peer is in this server's
   * cluster.
   */
  constructor(
    client: InternalClient,
    prefix: string,
    timers: Timers,
    isNear: (peer: PeerId) => boolean,
  ) {
    this.#isNear = isNear;
    this.#client = client;
    this.#timers = timers;
    this.#prefix = prefix;
  }

  get reached(): readonly PeerId[] {
    return [...this.#peers.keys()];
  }

  listen(self: PeerId, listener: PeerListener): void {
    const prefix = this.#prefix;
    this.#self = `${prefix}${self}`;
    const prefixText = new TextBytes().set(prefix);
    const deliver = (message: PassingMessage): void => {
      const { bytes, replyStart, replyLength } = message;
      const { length } = prefixText;
      if (replyLength >= length && prefixText.equalsAt(bytes, replyStart, length)) {
        const peer = message.textAt(replyStart + length, replyLength - length) as PeerId;
        // A stopping server of this cluster sends its last frames after it has withdrawn its
        // interest.
        if (this.#missed.size > 0 && !this.#near.has(peer)) {
          this.#missed.delete(peer);
        }
        this.#origins.set(peer, message.origin);
        listener.frame(peer, message.body);
      }
    };
    // When JetStream restarts on a running server, its peers' interest has arrived before.
    for (const subject of this.#client.subjectsWith(prefix)) {
      const peer = subject.slice(prefix.length) as PeerId;
      this.#timers.endOfTurn(() => {
        if (peer !== self && !this.#resources.disposed) {
          this.#updateReachability(peer, listener);
        }
      });
    }
    this.#resources.use(
      this.#client.subscribe(this.#self, { deliver, loadLabel: replicationLabel }),
    );
    this.#resources.use(
      this.#client.watchInterest(({ subject, isIncomplete }) => {
        if (isIncomplete) {
          for (const peer of this.#peers.keys()) {
            this.#updateReachability(peer, listener);
          }
        } else if (subject.startsWith(prefix) && subject !== this.#self) {
          this.#updateReachability(subject.slice(prefix.length) as PeerId, listener);
        }
      }),
    );
  }

  /** A peer is reachable while there is subscription interest in its subject. */
  #updateReachability(peer: PeerId, listener: PeerListener): void {
    const subject = `${this.#prefix}${peer}`;
    const isThere = this.#client.hasListener(subject);
    if (isThere && !this.#peers.has(peer)) {
      this.#peers.set(peer, subject);
      if (this.#isNear(peer)) {
        this.#near.add(peer);
      } else {
        this.#near.delete(peer);
      }
      listener.connected(peer);
    } else if (!isThere && this.#peers.delete(peer)) {
      this.#missed.add(peer);
      this.#origins.delete(peer);
      this.#timers.after(this.#near.has(peer) ? nearGoneMillis : goneMillis, () => {
        if (this.#missed.delete(peer) && !this.#peers.has(peer)) {
          this.#near.delete(peer);
          listener.refused(peer);
        }
      });
    }
  }

  backlogMillis(peer: PeerId, sinceMillis: number): number {
    const origin = this.#origins.get(peer);
    return origin === undefined ? 0 : this.#client.linkBacklogMillis(origin, sinceMillis);
  }

  send(to: PeerId, parts: readonly Uint8Array[]): void {
    const subject = this.#peers.get(to);
    if (subject !== undefined) {
      this.#client.publish(subject, "", { reply: this.#self, bodyParts: parts });
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
