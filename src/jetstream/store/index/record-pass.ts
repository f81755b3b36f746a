// Reads the records of a long scan in ascending order. It neither caches nor indexes their blocks,
// because each is read only once.

import type { Block } from "../../../storage/block/block.ts";
import { fieldOffset, recordKind } from "../../../storage/log/record.ts";
import type { MessageView } from "../message-view.ts";
import { fillView } from "./record-view.ts";

/**
 * Reads records from a borrowed block. The caller must not read any log between two calls, unless
 * the first call returned false.
 */
export class RecordPass {
  readonly #borrowBlock: (sequence: number) => Block | null;
  #block: Block | null = null;
  /** The offset of the block's next record. */
  #at = 0;

  constructor(borrowBlock: (sequence: number) => Block | null) {
    this.#borrowBlock = borrowBlock;
  }

  /**
   * Returns false if the message must be read in the usual way, for example because it is damaged.
   */
  describe(sequence: number, into: MessageView): boolean {
    if (this.#advanceTo(sequence, into)) {
      return true;
    }
    this.#block = this.#borrowBlock(sequence);
    this.#at = 0;
    return this.#advanceTo(sequence, into);
  }

  #advanceTo(sequence: number, into: MessageView): boolean {
    const block = this.#block;
    while (block !== null && this.#at < block.used) {
      const { bytes, view } = block;
      const at = this.#at;
      this.#at = at + view.getInt32(at, true);
      if (bytes[at + fieldOffset.kind] === recordKind.message) {
        fillView(into, bytes, view, at);
        if (into.sequence === sequence) {
          return true;
        }
      }
    }
    this.#block = null;
    return false;
  }
}
