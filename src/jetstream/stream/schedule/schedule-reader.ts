// Reads the messages that a stream's schedules depend on. Every result is a copy, so a later read
// does not change it. Every method may throw UnreadableError.

import { parseGoTime } from "../../../formats/go-time.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { copyLinesBut } from "../header-lines.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import { isStagedView } from "../publish/staged-view.ts";
import type { StreamView } from "../stream-view.ts";
import { isSpec, readSchedule } from "./schedule-rules.ts";
import type { ScheduleSpec } from "./schedule-spec.ts";

/** Header lines that begin like this belong to the schedule, and are not copied to its messages. */
const ownLines = ["Nats-Schedule", "Nats-Expected-", "Nats-Msg-Id:", "Nats-TTL:", "Nats-Rollup:"];
/** All streams share it, because it is only used within a call. */
const shortBlock: Uint8Array = new Uint8Array(512);

export interface StoredSchedule {
  readonly sequence: number;
  readonly subject: string;
  readonly timeNanos: bigint;
  readonly spec: ScheduleSpec;
  readonly target: string;
  readonly source: string;
  readonly ttl: string;
  readonly rollup: string;
}

export class ScheduleReader {
  readonly #store: MessageStore;
  readonly #view: MessageView = new MessageView();
  readonly #headers: NatsHeaders = new NatsHeaders();

  constructor(store: MessageStore) {
    this.#store = store;
  }

  /** Returns null if the message has been removed or is not a valid schedule. */
  schedule(sequence: number): StoredSchedule | null {
    const headers = this.#headersOf(sequence);
    if (headers === null) {
      return null;
    }
    const spec = readSchedule(headers);
    if (!isSpec(spec)) {
      return null;
    }
    return {
      sequence,
      subject: this.#view.subject,
      timeNanos: this.#view.timeNanos,
      spec,
      target: headers.text(natsHeader.scheduleTarget),
      source: headers.text(natsHeader.scheduleSource),
      ttl: headers.text(natsHeader.scheduleTtl),
      rollup: headers.text(natsHeader.scheduleRollup),
    };
  }

  /** Any later message on its subject replaces a schedule. */
  isReplaced({ sequence, subject }: StoredSchedule): boolean {
    return (this.#store.subjectTotals(subject)?.last ?? sequence) !== sequence;
  }

  /** Returns the next firing time in the target's last message, if the schedule published that. */
  publishedNext({ sequence, subject, target }: StoredSchedule): bigint | null {
    const last = this.#store.subjectTotals(target)?.last ?? 0;
    const headers = last > sequence ? this.#headersOf(last) : null;
    return headers?.text(natsHeader.scheduler) === subject
      ? parseGoTime(headers.text(natsHeader.scheduleNext))
      : null;
  }

  /**
   * Returns the last message that `view` has on the schedule's source subject, or else the
   * schedule's own, without the header lines that belong to a schedule.
   */
  content(
    { sequence, source }: StoredSchedule,
    view: StreamView,
  ): Pick<MessageView, "headers" | "body"> | null {
    const sourced = source === "" ? 0 : view.lastSequenceOf(source);
    const staged = sourced > 0 && isStagedView(view) ? view.stagedAt(sourced) : null;
    if (staged !== null) {
      const { headerBytes, headerStart, headerLength, bodyBytes, bodyStart, bodyLength } = staged;
      return {
        headers: withoutOwnLines(headerBytes, headerStart, headerLength),
        body: bodyBytes.slice(bodyStart, bodyStart + bodyLength),
      };
    }
    if (!this.#store.read(sourced || sequence, this.#view)) {
      return null;
    }
    // Slicing the block directly saves a view of each part.
    const { bytes, headerStart, headerLength, bodyStart, bodyLength } = this.#view;
    return {
      headers: withoutOwnLines(bytes, headerStart, headerLength),
      body: bytes.slice(bodyStart, bodyStart + bodyLength),
    };
  }

  /** The result and #view are valid until the next read. */
  #headersOf(sequence: number): NatsHeaders | null {
    const view = this.#view;
    if (!this.#store.read(sequence, view)) {
      return null;
    }
    this.#headers.read(view.bytes, view.headerStart, view.headerLength);
    return this.#headers;
  }
}

function withoutOwnLines(bytes: Uint8Array, start: number, length: number): Uint8Array {
  const kept = length <= shortBlock.length ? shortBlock : new Uint8Array(length);
  return kept.slice(0, copyLinesBut(ownLines, bytes, start, start + length, kept, 0));
}
