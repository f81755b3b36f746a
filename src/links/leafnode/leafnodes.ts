// Tracks the established leaf node links, accepted and dialled, and each account's loop detection
// subject.

import type { Account } from "../../accounts/account.ts";
import type { Random } from "../../ports/random.ts";
import type { MoveStep } from "../link-session.ts";

const loopSubjectBytes = 16;

interface JoinedLink {
  readonly account: Account | null;
  readonly isDialled: boolean;
  readonly isSpoke: boolean;
  readonly remoteAccount: string;
  readonly remoteName: string;
  readonly remoteCluster: string;
}

export class Leafnodes<Link extends JoinedLink> {
  /** Receives the notices about held messages. */
  onNotice: ((link: Link, notice: Uint8Array) => void) | null = null;
  onJoined: ((link: Link) => void) | null = null;
  onLeft: ((link: Link) => void) | null = null;
  onMoveStep: ((link: Link, step: MoveStep) => void) | null = null;
  readonly #random: Random;
  readonly #joined: Set<Link> = new Set();
  readonly #dialled: Set<Link> = new Set();
  readonly #toHubs: Set<Link> = new Set();
  readonly #loopSubjects: WeakMap<Account, string> = new WeakMap();

  constructor(random: Random) {
    this.#random = random;
  }

  get joined(): Iterable<Link> {
    return this.#joined;
  }

  /** The joined links that this server has dialled. */
  get dialled(): Iterable<Link> {
    return this.#dialled;
  }

  get toHubs(): Iterable<Link> {
    return this.#toHubs;
  }

  join(session: Link): void {
    this.#joined.add(session);
    if (session.isSpoke) {
      this.#toHubs.add(session);
    }
    if (session.isDialled) {
      this.#dialled.add(session);
    }
    this.onJoined?.(session);
  }

  leave(session: Link): void {
    this.#joined.delete(session);
    this.#dialled.delete(session);
    this.#toHubs.delete(session);
    this.onLeft?.(session);
  }

  countOf(account: Account): number {
    let count = 0;
    for (const session of this.#joined) {
      count += session.account === account ? 1 : 0;
    }
    return count;
  }

  /**
   * Finds an earlier accepted link from the same server for the same accounts. Such a link is dead
   * or configured twice.
   */
  twinOf(session: Link): Link | null {
    for (const other of this.#joined) {
      const isTwin =
        other !== session &&
        !other.isDialled &&
        other.account === session.account &&
        other.remoteAccount === session.remoteAccount &&
        other.remoteName === session.remoteName &&
        other.remoteCluster === session.remoteCluster;
      if (isTwin && session.remoteName !== "" && session.remoteAccount !== "") {
        return other;
      }
    }
    return null;
  }

  /**
   * Whether the dialled server, or its cluster, is already connected to this account as a spoke,
   * which would form a loop.
   */
  isBelow({ remoteCluster, remoteName }: Link, account: Account): boolean {
    return [...this.#joined].some(
      (other) =>
        !other.isDialled &&
        !other.isSpoke &&
        other.account === account &&
        (other.remoteCluster || other.remoteName) === (remoteCluster || remoteName),
    );
  }

  /**
   * The subject advertised on all leaf node links of the account. A server that receives its own
   * has found a loop.
   */
  loopSubjectOf(account: Account): string {
    const subject =
      this.#loopSubjects.get(account) ?? `$LDS.${this.#random.bytes(loopSubjectBytes).toHex()}`;
    this.#loopSubjects.set(account, subject);
    return subject;
  }
}
