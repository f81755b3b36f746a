// Stores the messages of a backup with their original sequences and times, and derives their tags and expiry from their headers.
// The stream's admission rules and limits are not applied.

import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { maxSubjectLength } from "../../../storage/log/record.ts";
import {
  emptyMessage,
  type MessageStore,
  messageTag,
  type NewMessage,
  runOfOne,
} from "../../store/message-store.ts";
import { expiryOf, parseTtl } from "../../stream/publish/message-ttl.ts";
import { NatsHeaders, natsHeader } from "../../stream/publish/nats-headers.ts";
import { maxHeaderBytes } from "../../stream/publish/rules/headers.ts";
import type { StreamRestore } from "../api-context.ts";
import { BackupError } from "./backup-error.ts";

/** A message, with the positions of its headers and body in `bytes`. */
export interface MessageParts {
  readonly sequence: number;
  readonly timeNanos: bigint;
  /** One character per byte. */
  readonly subject: string;
  readonly bytes: Uint8Array;
  readonly headerStart: number;
  readonly headerLength: number;
  readonly bodyStart: number;
  readonly bodyLength: number;
}

export class RestoredMessages {
  readonly #store: MessageStore;
  readonly #hasTtl: boolean;
  readonly #nowMicros: number;
  readonly #headers: NatsHeaders = new NatsHeaders();
  readonly #message: NewMessage = emptyMessage();

  constructor({ store, config }: Pick<StreamRestore, "store" | "config">, nowMicros: number) {
    this.#store = store;
    this.#hasTtl = config.allowMessageTtl;
    this.#nowMicros = nowMicros;
  }

  /** Sequences must ascend. A message that has expired leaves only its sequence. Throws BackupError if it cannot be stored. */
  add(parts: MessageParts): void {
    if (parts.subject.length > maxSubjectLength || parts.headerLength > maxHeaderBytes) {
      throw new BackupError(
        `the subject or header of message sequence ${parts.sequence} is too long`,
      );
    }
    const message = this.#message;
    const micros = parts.timeNanos / bigNanosPerMicro;
    message.sequence = parts.sequence;
    message.timeMicros = Number(micros);
    message.restNanos = Number(parts.timeNanos - micros * bigNanosPerMicro);
    message.subject = parts.subject;
    message.headerBytes = parts.bytes;
    message.headerStart = parts.headerStart;
    message.headerLength = parts.headerLength;
    message.bodyBytes = parts.bytes;
    message.bodyStart = parts.bodyStart;
    message.bodyLength = parts.bodyLength;
    message.expiresMicros = 0;
    message.tags = 0;
    if (parts.headerLength > 0) {
      this.#readHeaders(parts);
    }
    if (message.expiresMicros > 0 && message.expiresMicros <= this.#nowMicros) {
      this.#store.skipTo(parts.sequence + 1);
    } else {
      this.#store.append(runOfOne(message));
    }
  }

  #readHeaders(parts: MessageParts): void {
    const headers = this.#headers;
    const message = this.#message;
    headers.read(parts.bytes, parts.headerStart, parts.headerLength);
    if (headers.hasValue(natsHeader.messageId)) {
      message.tags |= messageTag.messageId;
    }
    if (headers.has(natsHeader.streamSource)) {
      message.tags |= messageTag.sourced;
    }
    if (headers.hasValue(natsHeader.schedule)) {
      message.tags |= messageTag.schedule;
    }
    if (this.#hasTtl && headers.has(natsHeader.ttl)) {
      const seconds = parseTtl(headers.text(natsHeader.ttl)) ?? 0;
      message.expiresMicros = expiryOf(message.timeMicros, seconds);
    }
  }
}
