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
  /** Each link with the account that it has joined. */
  readonly #joined: Map<Link, Account | null> = new Map();
  readonly #byAccount: Map<Account | null, Set<Link>> = new Map();
  readonly #dialled: Set<Link> = new Set();
  readonly #toHubs: Set<Link> = new Set();
  readonly #loopSubjects: WeakMap<Account, string> = new WeakMap();

  constructor(random: Random) {
    this.#random = random;
  }

  get joined(): Iterable<Link> {
    return this.#joined.keys();
  }

  get count(): number {
    return this.#joined.size;
  }

  /** Oldest first. */
  of(account: Account | null): Iterable<Link> {
    return this.#byAccount.get(account) ?? [];
  }

  /** The joined links that this server has dialled. */
  get dialled(): Iterable<Link> {
    return this.#dialled;
  }

  get toHubs(): Iterable<Link> {
    return this.#toHubs;
  }

  join(session: Link): void {
    this.#joined.set(session, session.account);
    this.#byAccount.getOrInsertComputed(session.account, () => new Set()).add(session);
    if (session.isSpoke) {
      this.#toHubs.add(session);
    }
    if (session.isDialled) {
      this.#dialled.add(session);
    }
    this.onJoined?.(session);
  }

  leave(session: Link): void {
    const account = this.#joined.get(session) ?? null;
    const ofAccount = this.#byAccount.get(account);
    if (ofAccount?.delete(session) && ofAccount.size === 0) {
      this.#byAccount.delete(account);
    }
    this.#joined.delete(session);
    this.#dialled.delete(session);
    this.#toHubs.delete(session);
    this.onLeft?.(session);
  }

  countOf(account: Account): number {
    return this.#byAccount.get(account)?.size ?? 0;
  }

  /**
   * Finds an earlier accepted link from the same server for the same accounts. Such a link is dead
   * or configured twice.
   */
  twinOf(session: Link): Link | null {
    for (const other of this.of(session.account)) {
      const isTwin =
        other !== session &&
        !other.isDialled &&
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
    return [...this.of(account)].some(
      (other) =>
        !other.isDialled &&
        !other.isSpoke &&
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
