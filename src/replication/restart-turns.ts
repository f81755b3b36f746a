// Lets the servers of a volatile group restart JetStream one at a time after a full disk, because a
// restart empties their replicas. Each server advertises its phase in its heartbeats. Among those
// that wait, the lowest peer ID goes first.

import type { PeerId } from "./replica-id.ts";

/**
 * "restarting" lasts until the server's memory streams have caught up.
 */
const phases = { running: 0, waiting: 1, restarting: 2 } as const;
/** A server waits at least this long, so that heartbeats have travelled both ways. */
const announceMillis = 2000;
/**
 * How long a restart after a full disk waits for the other replicas of memory streams with write
 * caching.
 */
const maxRestartWaitMillis = 300_000;

export class RestartTurns {
  /** Set once this server's memory streams have caught up after its start. */
  hasCaughtUp = false;
  readonly #self: PeerId;
  /** A phase outlasts its server's heartbeats, which pause during the restart. */
  readonly #phases: Map<PeerId, number> = new Map();
  #waitingSince: number | null = null;
  #hasTurn = false;

  constructor(self: PeerId) {
    this.#self = self;
  }

  get phase(): number {
    if (this.#hasTurn || !this.hasCaughtUp) {
      return phases.restarting;
    }
    return this.#waitingSince === null ? phases.running : phases.waiting;
  }

  receive(peer: PeerId, phase: number): void {
    this.#phases.set(peer, phase);
  }

  /**
   * Returns whether this server may restart now. `groups` lists the other servers of each volatile
   * group.
   */
  request(
    groups: readonly (readonly PeerId[])[],
    isActive: (peer: PeerId) => boolean,
    now: number,
  ): boolean {
    this.#waitingSince ??= now;
    const waitedMillis = now - this.#waitingSince;
    const goesFirst = (peer: PeerId): boolean => {
      const phase = this.#phases.get(peer);
      return phase === phases.waiting
        ? peer < this.#self || !isActive(peer)
        : phase === phases.restarting;
    };
    const isSafe = (peers: readonly PeerId[]): boolean =>
      waitedMillis >= announceMillis && peers.some(isActive) && !peers.some(goesFirst);
    this.#hasTurn = waitedMillis >= maxRestartWaitMillis || groups.every(isSafe);
    return this.#hasTurn;
  }

  withdraw(): void {
    this.#waitingSince = null;
    this.#hasTurn = false;
  }
}
