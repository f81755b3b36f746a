// Stores the messages of a backup with their original sequences and times, and derives their tags
// and expiry from their headers. The stream's admission rules and limits are not applied.

import { TextBytes } from "../../base/text-bytes.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { maxSubjectLength } from "../../storage/log/record.ts";
import type { ApiError } from "../api-error.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import { emptyMessage, type MessageStore, type NewMessage } from "../store/message-store.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { expiryOf, parseTtl } from "../stream/publish/message-ttl.ts";
import { NatsHeaders, natsHeader, tagsOf } from "../stream/publish/nats-headers.ts";
import { maxHeaderBytes } from "../stream/publish/rules/headers.ts";
import { BackupError } from "./backup-error.ts";
import type { BlockRecord, NatsHash } from "./message-block.ts";

export interface RestoredConsumer {
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly createdNanos: bigint | null;
  readonly state: ConsumerBackup;
}

/** The stream that a backup is read into. */
export interface RestoreTarget {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  /** The limit on a message's body. */
  readonly maxPayload: number;
  /** The stream's creation time, if the backup records it. */
  createdNanos: bigint | null;
  /**
   * The stream's positions in its mirror or sources, as in its `origins` journal. Empty if they are
   * unknown.
   */
  origins: Uint8Array;
  /**
   * Positive only if the backup does not record positions: the time of the stream's last message.
   */
  sourcesStartMicros?: number;
  /** The consumers that were added, until the restore is finished. */
  readonly consumers: readonly RestoredConsumer[];
  addConsumer(consumer: RestoredConsumer): void;
  /**
   * Returns an error if the restore must stop, for example at a storage limit. Called periodically
   * while messages are stored.
   */
  refusal(): ApiError | null;
  natsHashOf(name: string): NatsHash;
}

export interface BackupRequest {
  /**
   * The sequence range from the restore request, which is the stream's state when the backup was
   * taken.
   */
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly nowMicros: number;
}

/** A message without its subject, with the positions of its headers and body in `bytes`. */
type RestoredRecord = Omit<BlockRecord, "subjectStart" | "subjectLength">;

export class RestoredMessages {
  readonly #store: MessageStore;
  readonly #hasTtl: boolean;
  readonly #nowMicros: number;
  readonly #headers: NatsHeaders = new NatsHeaders();
  readonly #message: NewMessage = emptyMessage();
  readonly #run = {
    count: 1,
    subject: new TextBytes(),
    contentBytes: 0,
    select: () => this.#message,
  };

  constructor({ store, config }: Pick<RestoreTarget, "store" | "config">, nowMicros: number) {
    this.#store = store;
    this.#hasTtl = config.allowMessageTtl;
    this.#nowMicros = nowMicros;
  }

  /**
   * Sequences must ascend, and a message that has expired leaves only its sequence. Throws
   * BackupError if it cannot be stored.
   */
  add(subject: Uint8Array, record: RestoredRecord): void {
    if (subject.length > maxSubjectLength || record.headerLength > maxHeaderBytes) {
      throw new BackupError(
        `the subject or header of message sequence ${record.sequence} is too long`,
      );
    }
    const message = this.#message;
    const micros = record.timeNanos / bigNanosPerMicro;
    message.sequence = record.sequence;
    message.timeMicros = Number(micros);
    message.restNanos = Number(record.timeNanos - micros * bigNanosPerMicro);
    message.headerBytes = record.bytes;
    message.headerStart = record.headerStart;
    message.headerLength = record.headerLength;
    message.bodyBytes = record.bytes;
    message.bodyStart = record.bodyStart;
    message.bodyLength = record.bodyLength;
    message.expiresMicros = 0;
    message.tags = 0;
    if (record.headerLength > 0) {
      this.#readHeaders(record);
    }
    if (message.expiresMicros > 0 && message.expiresMicros <= this.#nowMicros) {
      this.#store.skipTo(record.sequence + 1);
    } else {
      this.#run.subject.point(subject, 0, subject.length);
      this.#run.contentBytes = subject.length + record.headerLength + record.bodyLength;
      this.#store.append(this.#run);
    }
  }

  /** Removes the subject's oldest message if it has more than `max`. */
  removeReplaced(subject: Uint8Array, max: number): void {
    const replaced = this.#store.firstAbove(
      this.#run.subject.point(subject, 0, subject.length),
      max,
    );
    if (replaced > 0) {
      this.#store.remove(replaced, false);
    }
  }

  #readHeaders(record: RestoredRecord): void {
    const headers = this.#headers;
    const message = this.#message;
    headers.read(record.bytes, record.headerStart, record.headerLength);
    message.tags |= tagsOf(headers);
    if (this.#hasTtl && headers.has(natsHeader.ttl)) {
      const seconds = parseTtl(headers.text(natsHeader.ttl)) ?? 0;
      message.expiresMicros = expiryOf(message.timeMicros, seconds);
    }
  }
}
