// Reads the messages that the fabric hands to MQTT subscriptions. All subscribers of one message
// share the work of reading it and the copy that their queues keep.

import { textOfBytes } from "../../base/text.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Clock } from "../../ports/clock.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import {
  type ArrivedMessage,
  ackInboxPrefix,
  arrivedMessage,
  keptMessage,
  type Message,
  plainBlocks,
  repeatSuffix,
} from "./message.ts";

/**
 * Whether the row is a consumer's delivery of a stored message, or a repetition for a stream.
 * Neither counts as a new message.
 */
export function isCopy(row: PassingMessage): boolean {
  const reply = row.hasReply ? row.reply : "";
  return (
    reply.startsWith(ackPrefix) ||
    (reply.startsWith(ackInboxPrefix) && reply.endsWith(repeatSuffix))
  );
}

/** Whether the header block states QoS 1 and nothing else. It reads the row in place. */
export function isPlainQos1({ bytes, headerStart, headerLength }: PassingMessage): boolean {
  const block = plainBlocks[1] ?? "";
  let at = headerLength === block.length ? 0 : -1;
  while (at >= 0 && at < block.length) {
    at = bytes[headerStart + at] === block.charCodeAt(at) ? at + 1 : -1;
  }
  return at >= 0;
}

export class RowMessages {
  readonly #clock: Clock;
  #round = 0;
  #bodyStart = 0;
  #last: ArrivedMessage | null = null;
  #kept: Message | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The result is valid while the row is. */
  read(row: PassingMessage): ArrivedMessage {
    const { displaySubject, reply, round, bodyStart } = row;
    const last = this.#last;
    if (
      last?.subject === displaySubject &&
      last.reply === reply &&
      this.#round === round &&
      this.#bodyStart === bodyStart
    ) {
      return last;
    }
    this.#round = round;
    this.#bodyStart = bodyStart;
    this.#kept = null;
    this.#last = arrivedMessage(
      displaySubject,
      reply,
      textOfBytes(row.headers),
      row.body,
      this.#clock.wallMillis(),
    );
    return this.#last;
  }

  /** Returns a copy that may be kept. */
  keep(message: Message): Message {
    if (message !== this.#last) {
      return keptMessage(message);
    }
    this.#kept ??= keptMessage(message);
    return this.#kept;
  }
}
