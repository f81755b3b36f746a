// Implements a stream's message schedules (ADR-51). A schedule is a message stored on its own subject that publishes at set
// times. This file validates publishes that create or end a schedule; schedule-table.ts fires them.

import { withHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { isStagedView } from "../batch/batch-view.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import type { FeatureLifecycle, ScheduleFeature, StreamCore } from "../stream-features.ts";
import type { StreamView } from "../stream-view.ts";
import {
  endsSchedule,
  isSpec,
  readSchedule,
  scheduleRefusal,
  schedulerRefusal,
} from "./schedule-rules.ts";
import { ScheduleTable } from "./schedule-table.ts";

export class Schedules implements ScheduleFeature, FeatureLifecycle {
  readonly #core: StreamCore;
  /** Created on first use. */
  #book: ScheduleTable | null = null;
  #isStarted = false;

  constructor(core: StreamCore) {
    this.#core = core;
  }

  /** The number of pending schedules. */
  get size(): number {
    return this.#book?.size ?? 0;
  }

  check(draft: MessageDraft, view: StreamView): ApiError | null {
    const { headers } = draft;
    const { config } = this.#core;
    const refusal = draft.isFromOrigin ? null : this.#refusalOf(draft, view);
    if (refusal !== null) {
      return refusal;
    }
    const ends = headers.text(natsHeader.scheduleNext) === endsSchedule;
    if (ends && config.allowRollup && !config.denyPurge) {
      draft.purgesSchedule = headers.text(natsHeader.scheduler);
    }
    return null;
  }

  #refusalOf(draft: MessageDraft, view: StreamView): ApiError | null {
    const { headers, subject } = draft;
    const { config } = this.#core;
    const reading = readSchedule(headers);
    if (reading !== "none" && !config.allowSchedules) {
      return apiErrors.messageSchedulesDisabled;
    }
    if (isSpec(reading)) {
      const refusal = scheduleRefusal(
        headers,
        reading,
        subject,
        config,
        this.#core.clock.wallNanos(),
      );
      if (refusal !== null) {
        return refusal;
      }
      draft.tags |= messageTag.schedule;
      if (!headers.hasValue(natsHeader.rollup)) {
        draft.setHeaders(withHeader(draft.headerBlock, "Nats-Rollup", "sub"));
      }
    } else if (reading !== "none") {
      return reading;
    }
    return schedulerRefusal(headers, subject, config, (scheduler) =>
      this.#holdsOther(scheduler, view),
    );
  }

  /** Whether the subject has a last message and that message is not a schedule. */
  #holdsOther(subject: string, view: StreamView): boolean {
    const sequence = view.lastSequenceOf(subject);
    const staged = isStagedView(view) ? view.stagedAt(sequence) : null;
    if (staged !== null) {
      return !staged.headers.hasValue(natsHeader.schedule);
    }
    const message = new MessageView();
    if (sequence === 0 || !this.#core.store.read(sequence, message)) {
      return false;
    }
    const headers = new NatsHeaders();
    headers.read(message.bytes, message.headerStart, message.headerLength);
    return !headers.hasValue(natsHeader.schedule);
  }

  stored(draft: MessageDraft): void {
    if (this.#book !== null) {
      this.#book.stored(draft);
    } else if ((draft.tags & messageTag.schedule) !== 0) {
      this.#opened().stored(draft);
    }
  }

  recovered(sequence: number): void {
    this.#opened().recovered(sequence);
  }

  removed(sequence: number, subject: string): void {
    this.#book?.removed(sequence, subject);
  }

  purged(): void {
    this.#book?.purged();
  }

  start(): void {
    this.#isStarted = true;
    this.#book?.start();
  }

  stop(): void {
    this.#isStarted = false;
    this.#book?.stop();
  }

  configured(): void {}

  #opened(): ScheduleTable {
    if (this.#book === null) {
      this.#book = new ScheduleTable(this.#core);
      if (this.#isStarted) {
        this.#book.start();
      }
    }
    return this.#book;
  }
}
