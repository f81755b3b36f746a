// Sends the output that is still pending when a connection closes. It is copied from the outbox and
// written as the socket accepts it.

import type { Socket } from "../../ports/network.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

/** The most that is copied for a blocked connection. If more is pending, all of it is discarded. */
const maxFinalWriteBytes = 1024 * 1024;

/** Close reasons after which the socket accepts no more data or should not be waited for. */
export const withoutFinalWrites: ReadonlySet<ClosedReason> = new Set([
  closedReason.readError,
  closedReason.writeError,
  closedReason.slowConsumerPendingBytes,
  closedReason.slowConsumerWriteDeadline,
  closedReason.tlsHandshakeError,
]);

export class FinalWrites {
  readonly reason: ClosedReason;
  readonly #blocks: Uint8Array[];
  #offset = 0;

  constructor(blocks: Uint8Array[], reason: ClosedReason) {
    this.#blocks = blocks;
    this.reason = reason;
  }

  /** Returns true when everything is written or the socket is closed. */
  write(socket: Socket): boolean {
    for (;;) {
      const block = this.#blocks[0];
      if (block === undefined) {
        return true;
      }
      const length = block.length - this.#offset;
      const taken = socket.write(block, this.#offset, length);
      if (taken < 0) {
        return true;
      }
      if (taken < length) {
        this.#offset += taken;
        return false;
      }
      this.#blocks.shift();
      this.#offset = 0;
    }
  }
}

/**
 * Empties an outbox. `write` is called with the length of each block, and the bytes that it does
 * not accept are copied and returned.
 */
export function takeFinalWrites(
  fabric: Fabric,
  slot: SlotIndex,
  isBlocked: boolean,
  write: (length: number) => number,
): Uint8Array[] {
  if (isBlocked && fabric.pendingBytes(slot) > maxFinalWriteBytes) {
    return [];
  }
  const rest: Uint8Array[] = [];
  for (;;) {
    const length = fabric.outboxLength(slot);
    if (length === 0) {
      return rest;
    }
    const taken = rest.length === 0 ? Math.max(0, write(length)) : 0;
    if (taken < length) {
      const offset = fabric.outboxOffset(slot) + taken;
      rest.push(fabric.outboxBytes(slot).slice(offset, offset + length - taken));
    }
    fabric.took(slot, length);
  }
}
