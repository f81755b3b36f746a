// Frames between the replicas of different servers: messages in the system account, which has a connection of its own between
// servers, so that no client's load delays a vote.

import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Timers } from "../../ports/timers.ts";
import type { PeerListener, PeerTransport } from "../../replication/peer-transport.ts";
import type { PeerId } from "../../replication/replica-id.ts";

/** With the peer's id behind them: where it hears the frames of others, and what is told beside them. */
export const framesPrefix = "$MIDGE.REPLICA.";
export const messagesPrefix = "$MIDGE.META.";
/**
 * A connection that ended and is not made again so soon was that of a process that is gone, unless something came from it meanwhile:
 * a server of another cluster has connections of its own to this one.
 */
const goneMillis = 500;
/** The same of one in this cluster, which has no other connections. */
const nearGoneMillis = 50;

export class SystemTransport implements PeerTransport, Disposable {
  readonly #client: InternalClient;
  readonly #resources: DisposableStack = new DisposableStack();
  /** Who can be reached. */
  readonly #peers: Set<PeerId> = new Set();
  /** Who may be gone. */
  readonly #missed: Set<PeerId> = new Set();
  readonly #prefix: string;
  readonly #timers: Timers;
  readonly #isNear: (peer: PeerId) => boolean;
  /** Who was in this cluster when it came. */
  readonly #near: Set<PeerId> = new Set();
  #self = "";

  /** Of the system account. `isNear`: it is in this cluster. */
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
    return [...this.#peers];
  }

  listen(self: PeerId, listener: PeerListener): void {
    const prefix = this.#prefix;
    this.#self = `${prefix}${self}`;
    const deliver = ({ reply, body }: PassingMessage): void => {
      if (reply.startsWith(prefix)) {
        const peer = reply.slice(prefix.length) as PeerId;
        this.#missed.delete(peer);
        listener.frame(peer, body);
      }
    };
    this.#resources.use(this.#client.subscribe(this.#self, { deliver }));
    this.#resources.use(
      this.#client.watchInterest(({ subject, isIncomplete }) => {
        if (isIncomplete) {
          for (const peer of this.#peers) {
            this.#look(peer, listener);
          }
        } else if (subject.startsWith(prefix) && subject !== this.#self) {
          this.#look(subject.slice(prefix.length) as PeerId, listener);
        }
      }),
    );
  }

  /** It listens when its server is linked to this one. */
  #look(peer: PeerId, listener: PeerListener): void {
    const isThere = this.#client.hasListener(`${this.#prefix}${peer}`);
    if (isThere && !this.#peers.has(peer)) {
      this.#peers.add(peer);
      if (this.#isNear(peer)) {
        this.#near.add(peer);
      }
      listener.connected(peer);
    } else if (!isThere && this.#peers.delete(peer)) {
      this.#missed.add(peer);
      this.#timers.after(this.#near.delete(peer) ? nearGoneMillis : goneMillis, () => {
        if (this.#missed.delete(peer) && !this.#peers.has(peer)) {
          listener.refused(peer);
        }
      });
    }
  }

  send(to: PeerId, frame: Uint8Array): void {
    if (this.#peers.has(to)) {
      this.#client.publish(`${this.#prefix}${to}`, frame, { reply: this.#self });
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
