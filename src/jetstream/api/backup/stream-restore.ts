// Declares the target of a restore: a stream that stays invisible until the restore has finished. The engine implements it.

import type { ApiError } from "../../api-error.ts";
import type { ConsumerConfig } from "../../consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../../consumer/state/consumer-backup.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import type { OnStream } from "../api-context.ts";
import type { NatsHash } from "./message-block.ts";

export interface RestoredConsumer {
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly createdNanos: bigint | null;
  readonly state: ConsumerBackup;
}

export interface StreamRestore {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  /** The limit on a message's headers and body together. */
  readonly maxPayload: number;
  /** The stream's creation time, if the backup records it. */
  createdNanos: bigint | null;
  /** The consumers that were added, until `finish` is called. */
  readonly consumers: readonly RestoredConsumer[];
  addConsumer(consumer: RestoredConsumer): void;
  /** Returns an error if the restore must stop, for example at a storage limit. Called periodically while messages are stored. */
  refusal(): ApiError | null;
  natsHashOf(name: string): NatsHash;
  /** Starts the stream and calls `onDone` once all of it is durable. A failure leaves nothing behind. */
  finish(onDone: OnStream): void;
  /** Cancels the restore and removes everything stored so far. */
  abandon(): void;
}

export interface BackupRequest {
  /** The sequence range from the restore request, which is the stream's state when the backup was taken. */
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly nowMicros: number;
}
