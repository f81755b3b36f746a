// Passes the messages of a subscription to the one task that awaits them. Its owner bounds it, by
// pausing the connection or by requesting only a batch.

import type { ReceivedMessage } from "../client/client-connection.ts";
import { HttpFailure } from "./http-failure.ts";

/** Applies if another client publishes to a reader's inbox. The largest message does not count. */
const maxMailboxBytes: number = 16 * 1024 * 1024;
const messageOverheadBytes = 256;
const overflow = new HttpFailure(503, "too many unread messages");

export class Mailbox {
  #messages: ReceivedMessage[] = [];
  #bytes = 0;
  #largestBytes = 0;
  #failure: HttpFailure | null = null;
  #wake: (() => void) | null = null;

  get isAwaited(): boolean {
    return this.#wake !== null;
  }

  /** The approximate size of the messages that have not been taken. */
  get bytes(): number {
    return this.#bytes;
  }

  add(message: ReceivedMessage): void {
    const { subject, reply, header, payload } = message;
    const bytes =
      messageOverheadBytes + subject.length + reply.length + header.length + payload.length;
    this.#bytes += bytes;
    this.#largestBytes = Math.max(this.#largestBytes, bytes);
    if (this.#bytes - this.#largestBytes > maxMailboxBytes) {
      this.fail(overflow);
    } else if (this.#failure === null) {
      this.#messages.push(message);
      this.#wake?.();
    }
  }

  fail(failure: HttpFailure): void {
    this.#failure ??= failure;
    this.#wake?.();
  }

  /**
   * Resolves with at least one message. Rejects with the failure after the last message has been
   * taken.
   */
  async take(): Promise<readonly ReceivedMessage[]> {
    while (this.#messages.length === 0) {
      if (this.#failure !== null) {
        throw this.#failure;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      this.#wake = null;
    }
    const messages = this.#messages;
    this.#messages = [];
    this.#bytes = 0;
    this.#largestBytes = 0;
    return messages;
  }
}
