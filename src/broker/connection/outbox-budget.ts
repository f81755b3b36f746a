// Keeps all outboxes together within their share of the memory budget. It lowers the backlog at
// which receivers suspend their publishers, and chooses the slow consumers that are disconnected
// when that is not enough.

import type { MemoryBudget } from "../../base/memory-budget.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

/**
 * However many receivers are blocked, each may have this backlog before it suspends its publishers.
 */
const minStallBytes: number = 32 * 1024;
/**
 * A client that paces its publishers is disconnected only above this backlog. It exceeds what a
 * receiver collects while its publishers are suspended, so these messages come from a link, which
 * does not wait.
 */
const maxSparedBytes: number = 2 * 1024 * 1024;
/**
 * Disconnections continue down to this fraction of the share, so that the search for the largest
 * backlogs is rare.
 */
const relievedShare = 15 / 16;
/** Outboxes leave this much of the fabric's memory, or two thirds of it, for its other uses. */
const fabricReserveBytes: number = 512 * 1024 * 1024;

export interface BlockedReceiver {
  readonly slot: SlotIndex;
  readonly linkKind: string | null;
  readonly blockedState: { readonly isStuck: boolean; readonly isOutpaced: boolean } | null;
}

export class OutboxBudget {
  /** Whether the outboxes used more than half of their share at the last `enforce`. */
  isHalfUsed = false;
  readonly #fabric: Fabric;
  readonly #memory: MemoryBudget;
  /** In a full fabric, any receiver that needs a block would be disconnected. */
  readonly #maxBytes: number;

  constructor(fabric: Fabric, memory: MemoryBudget, fabricBytes: number) {
    this.#maxBytes = Math.max(fabricBytes / 3, fabricBytes - fabricReserveBytes);
    this.#fabric = fabric;
    this.#memory = memory;
  }

  /** Includes the large messages that outboxes share instead of copying them. */
  get usedBytes(): number {
    const { outboxBytes, sharedBytes } = this.#fabric.memoryStatistics();
    return outboxBytes + sharedBytes;
  }

  /**
   * The backlog at which a link is closed. It does not shrink with the other shares, because
   * closing a link loses messages.
   */
  get maxLinkBytes(): number {
    return this.#memory.fullShare("outboxes");
  }

  /** The backlog at which a link suspends every kind of publisher. */
  get linkThresholdBytes(): number {
    return this.maxLinkBytes / 2;
  }

  /** The backlog from which a receiver is near its limit, however high max_pending is. */
  get nearLimitBytes(): number {
    return this.#memory.share("outboxes") / 4;
  }

  /**
   * The backlog at which each of so many receivers suspends its publishers. A power of two, so that
   * it rarely changes.
   */
  stallBytes(blockedCount: number): number {
    const even = this.nearLimitBytes / Math.max(1, blockedCount);
    return Math.max(minStallBytes, 2 ** Math.floor(Math.log2(even)));
  }

  /**
   * Disconnects clients and outpaced leaf nodes until the outboxes fit their share: stuck ones
   * first, and the largest backlog first. Other links may displace only half of the share.
   */
  enforce<Receiver extends BlockedReceiver>(
    blocked: Iterable<Receiver>,
    disconnect: (receiver: Receiver) => void,
  ): void {
    const share = Math.min(this.#memory.share("outboxes"), this.#maxBytes);
    const { usedBytes } = this;
    this.isHalfUsed = usedBytes > share / 2;
    if (usedBytes <= share) {
      return;
    }
    let linkBytes = 0;
    const clients: { receiver: Receiver; isStuck: boolean; bytes: number }[] = [];
    for (const receiver of blocked) {
      const bytes = this.#fabric.pendingBytes(receiver.slot);
      const isStuck = receiver.blockedState?.isStuck === true;
      const isOutpaced = receiver.blockedState?.isOutpaced === true;
      if (receiver.linkKind !== null && !isOutpaced) {
        linkBytes += bytes;
      } else if (isStuck || isOutpaced || bytes > maxSparedBytes) {
        clients.push({ receiver, isStuck, bytes });
      }
    }
    const maxBytes = Math.max(share, linkBytes + share / 2);
    if (this.usedBytes <= maxBytes) {
      return;
    }
    clients.sort(
      (one, other) => Number(other.isStuck) - Number(one.isStuck) || other.bytes - one.bytes,
    );
    for (const { receiver } of clients) {
      if (this.usedBytes > maxBytes * relievedShare) {
        disconnect(receiver);
      }
    }
  }
}
