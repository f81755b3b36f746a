// Decides when the server has caught up with the input that a peer had sent at a certain moment.
// The server waits for that before it closes a connection in an orderly way.

import type { Socket } from "../../ports/network.ts";

/** Linux buffers up to 4 MiB at the sender, and rarely over 6 MiB at the receiver. */
export const maxInputInFlightBytes: number = 10 * 1024 * 1024;
/** A socket whose buffer is full delivers more than this in a turn, and a steady publisher less. */
const minBurstBytes = 4096;

interface Reader {
  readonly isClosed: boolean;
  readonly isSuspended: boolean;
  readonly receivedBytes: number;
  readonly socket: Pick<Socket, "hasUndelivered">;
}

export class InputProgress {
  readonly #connection: Reader;
  readonly #lastBytes: number;
  #markedBytes: number;
  #wasWaiting = false;

  constructor(connection: Reader) {
    this.#connection = connection;
    this.#markedBytes = connection.receivedBytes;
    this.#lastBytes = connection.receivedBytes + maxInputInFlightBytes;
  }

  /** Begins an observation, which must last until the sockets have been read again. */
  mark(): void {
    this.#markedBytes = this.#connection.receivedBytes;
    this.#wasWaiting = this.#isWaiting;
  }

  /** The socket is not read while input waits. */
  get #isWaiting(): boolean {
    const { isSuspended, socket } = this.#connection;
    return isSuspended || socket.hasUndelivered?.() === true;
  }

  get isBehind(): boolean {
    const { isClosed, receivedBytes } = this.#connection;
    const isInBurst = receivedBytes - this.#markedBytes >= minBurstBytes;
    return (
      (this.#wasWaiting || this.#isWaiting || isInBurst) &&
      !isClosed &&
      receivedBytes < this.#lastBytes
    );
  }
}
