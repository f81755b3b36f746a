// Reads the messages that a stream's schedules depend on. Every result is a copy, so a later read
// does not change it. Every method may throw UnreadableError.

import { parseGoTime } from "../../../formats/go-time.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import { isSpec, readSchedule } from "./schedule-rules.ts";
import type { ScheduleSpec } from "./schedule-spec.ts";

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

  /** A later message on its subject replaces a schedule, unless another schedule published it. */
  isReplaced({ sequence, subject }: StoredSchedule): boolean {
    const last = this.#store.subjectTotals(subject)?.last ?? sequence;
    return last !== sequence && !this.#headersOf(last)?.hasValue(natsHeader.scheduler);
  }

  /** Returns the next firing time in the target's last message, if the schedule published that. */
  publishedNext({ sequence, subject, target }: StoredSchedule): bigint | null {
    const last = this.#store.subjectTotals(target)?.last ?? 0;
    const headers = last > sequence ? this.#headersOf(last) : null;
    return headers?.text(natsHeader.scheduler) === subject
      ? parseGoTime(headers.text(natsHeader.scheduleNext))
      : null;
  }

  /** Returns the last message on the schedule's source subject, or else the schedule's own. */
  content({ sequence, source }: StoredSchedule): Pick<MessageView, "headers" | "body"> | null {
    const sourced = source === "" ? 0 : (this.#store.subjectTotals(source)?.last ?? 0);
    return this.#store.read(sourced || sequence, this.#view)
      ? { headers: this.#view.headers.slice(), body: this.#view.body.slice() }
      : null;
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
