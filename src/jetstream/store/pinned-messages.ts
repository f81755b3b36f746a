// Keeps the messages that waiting gets have asked for. A pinned message is copied just before its
// removal, so that a get is not affected by a write or purge that its client sent after it.

import { required } from "../../base/assert.ts";
import { MessageView } from "./message-view.ts";
import { attemptRead } from "./unreadable.ts";

/** The size of a stream's copies of removed messages. Beyond it, a waiting get sees the removal. */
const maxCopiedBytes = 32 * 1024 * 1024;

interface Pin {
  count: number;
  copy: MessageView | null;
}

export class PinnedMessages {
  readonly #read: (sequence: number, into: MessageView) => boolean;
  readonly #pins: Map<number, Pin> = new Map();
  #copiedBytes = 0;

  /** `read` must not change the store. */
  constructor(read: (sequence: number, into: MessageView) => boolean) {
    this.#read = read;
  }

  pin(sequence: number): void {
    const pin = this.#pins.get(sequence) ?? { count: 0, copy: null };
    pin.count++;
    this.#pins.set(sequence, pin);
  }

  unpin(sequence: number): void {
    const pin = required(this.#pins.get(sequence), "a message is unpinned too often");
    if (--pin.count === 0) {
      this.#copiedBytes -= pin.copy?.bytes.length ?? 0;
      this.#pins.delete(sequence);
    }
  }

  /** Returns false unless the message was removed while it was pinned. */
  readCopy(sequence: number, into: MessageView): boolean {
    const copy = this.#pins.get(sequence)?.copy ?? null;
    if (copy !== null) {
      Object.assign(into, copy, { coldMode: into.coldMode });
    }
    return copy !== null;
  }

  /** Like the removal itself, this waits for the device. */
  beforeRemoval(first: number, below: number): void {
    if (below - first <= this.#pins.size) {
      for (let sequence = first; sequence < below; sequence++) {
        this.#copy(sequence);
      }
    } else if (this.#pins.size > 0) {
      for (const sequence of this.#pins.keys()) {
        if (sequence >= first && sequence < below) {
          this.#copy(sequence);
        }
      }
    }
  }

  #copy(sequence: number): void {
    const pin = this.#pins.get(sequence);
    if (pin?.copy === null && this.#copiedBytes < maxCopiedBytes) {
      pin.copy = this.#copyOf(sequence);
      this.#copiedBytes += pin.copy?.bytes.length ?? 0;
    }
  }

  #copyOf(sequence: number): MessageView | null {
    const view = new MessageView();
    if (attemptRead(() => this.#read(sequence, view)) !== true) {
      return null;
    }
    const { recordStart } = view;
    view.bytes = view.bytes.slice(recordStart, view.bodyStart + view.bodyLength);
    view.subjectStart -= recordStart;
    view.headerStart -= recordStart;
    view.bodyStart -= recordStart;
    view.recordStart = 0;
    view.recordsEnd = view.bytes.length;
    return view;
  }
}
