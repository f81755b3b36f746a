// Receives, acknowledges and decodes the chunks of one stream snapshot. The caller sends the
// `STREAM.SNAPSHOT` request.

import { Timer } from "../base/timer.ts";
import { type ArchiveEntry, ArchiveError, ArchiveReader } from "../formats/archive-reader.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { S2Error, S2StreamReader } from "../formats/s2-stream.ts";
import type { Host } from "../ports/host.ts";
import { statusOf } from "../protocol/headers.ts";
import type { ClientConnection, ReceivedMessage } from "./client-connection.ts";

const maxChunkBytes: number = 128 * 1024;
const checkMillis = 250;
const firstFailureStatus = 300;
const noBytes: Uint8Array = new Uint8Array(0);

export const maxSilenceMillis = 10_000;
export const invalidSnapshot =
  "the snapshot is invalid, or in the format of nats-server 2.14 or earlier, which is not supported";

export interface TransferFailure {
  readonly description: string;
  /** Another snapshot may succeed. */
  readonly isTemporary: boolean;
}

export type TransferDeps = Pick<Host, "timers" | "compression">;

/** Disposing unsubscribes, which makes the server end the snapshot. */
export class SnapshotTransfer implements Disposable {
  readonly inbox: string;
  readonly #deps: TransferDeps;
  readonly #client: ClientConnection;
  readonly #reader: S2StreamReader;
  readonly #subscription: Disposable;
  readonly #timer = new Timer();
  /** Resolves with a function that returns the result, or throws the exception of `onEntry`. */
  readonly #ended: PromiseWithResolvers<() => TransferFailure | null> = Promise.withResolvers();
  #hasEnded = false;
  #silentMillis = 0;

  /** `onEntry` throws ArchiveError to reject the snapshot as invalid. */
  constructor(
    deps: TransferDeps,
    client: ClientConnection,
    onEntry: (entry: ArchiveEntry) => void,
  ) {
    const archive = new ArchiveReader(onEntry);
    this.#deps = deps;
    this.#client = client;
    this.#reader = new S2StreamReader((bytes) => archive.write(bytes), deps.compression.s2);
    this.inbox = client.newInbox();
    this.#subscription = client.subscribe(this.inbox, {
      onMessage: (message) => this.#take(message),
      onError: (text) => this.#fail(text, false),
    });
  }

  [Symbol.dispose](): void {
    this.stop();
    this.#subscription[Symbol.dispose]();
  }

  /** The fields of the request that direct a snapshot to this transfer. */
  requestFields(windowBytes: number): JsonObject {
    return {
      deliver_subject: this.inbox,
      // The client's server would close the link of a leaf node that sends it a larger chunk.
      chunk_size: Math.min(maxChunkBytes, this.#client.maxPayload),
      window_size: windowBytes,
    };
  }

  /** Ends the transfer successfully, without its remaining chunks. */
  stop(): void {
    this.#end(() => null);
  }

  /**
   * Resolves with null when the server has sent its last chunk, or after `stop`. The caller checks
   * that it has received the entries that it needs. Rejects with any other exception of `onEntry`.
   */
  async complete(silenceMillis: number = maxSilenceMillis): Promise<TransferFailure | null> {
    this.#timer.repeat(this.#deps.timers, checkMillis, () => {
      this.#silentMillis += checkMillis;
      if (this.#client.isClosed || this.#silentMillis > silenceMillis) {
        this.#fail("the transfer has stalled", true);
      }
    });
    return (await this.#ended.promise)();
  }

  #take({ payload, header, reply }: ReceivedMessage): void {
    this.#silentMillis = 0;
    if (payload.length === 0) {
      const { code, description } = statusOf(header);
      if (code < firstFailureStatus) {
        this.stop();
      } else {
        this.#fail(`the transfer failed: ${description}`, true);
      }
    } else if (!this.#hasEnded) {
      this.#decode(payload);
      if (reply !== "") {
        this.#client.post({ subject: reply, payload: noBytes });
      }
    }
  }

  #decode(chunk: Uint8Array): void {
    try {
      this.#reader.write(chunk);
    } catch (failure) {
      if (failure instanceof S2Error || failure instanceof ArchiveError) {
        this.#fail(invalidSnapshot, false);
      } else {
        this.#end(() => {
          throw failure;
        });
      }
    }
  }

  #fail(description: string, isTemporary: boolean): void {
    this.#end(() => ({ description, isTemporary }));
  }

  #end(result: () => TransferFailure | null): void {
    this.#hasEnded = true;
    this.#timer.close();
    this.#ended.resolve(result);
  }
}
