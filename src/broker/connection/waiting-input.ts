// Queues the input of a held connection, and decides how far the server reads ahead of a throttled client. Input that the server has
// read survives a reset of the socket and the expiry of the login; input in the client's send buffer does not.

/** A throttled connection is read until this much of its input is queued. */
export const maxReadAheadBytes: number = 1024 * 1024;
/** No connection is read ahead while all connections together have this much queued. */
export const maxTotalReadAheadBytes: number = 64 * 1024 * 1024;
/** The memory that a queued chunk needs in addition to its bytes. */
const chunkOverheadBytes = 128;

/** The queued input of all connections of a broker. */
export interface WaitingTotal {
  bytes: number;
}

export class WaitingInput {
  readonly #total: WaitingTotal;
  readonly #chunks: Uint8Array[] = [];
  #bytes = 0;

  constructor(total: WaitingTotal) {
    this.#total = total;
  }

  get hasSpace(): boolean {
    return this.#bytes < maxReadAheadBytes && this.#total.bytes < maxTotalReadAheadBytes;
  }

  /** A small part of a buffer, such as a WebSocket message, is copied, because it would keep the whole buffer in memory. */
  add(chunk: Uint8Array): void {
    this.#chunks.push(2 * chunk.length < chunk.buffer.byteLength ? new Uint8Array(chunk) : chunk);
    this.#count(chunk.length + chunkOverheadBytes);
  }

  /** Returns the unprocessed rest of a chunk to the front of the queue. */
  putBack(rest: Uint8Array): void {
    this.#chunks.unshift(rest);
    this.#count(rest.length + chunkOverheadBytes);
  }

  take(): Uint8Array | undefined {
    const chunk = this.#chunks.shift();
    if (chunk !== undefined) {
      this.#count(-chunk.length - chunkOverheadBytes);
    }
    return chunk;
  }

  clear(): void {
    this.#chunks.length = 0;
    this.#count(-this.#bytes);
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#total.bytes += bytes;
  }
}
