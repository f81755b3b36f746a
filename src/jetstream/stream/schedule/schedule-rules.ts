// Validates the headers of a publish that creates or ends a message schedule (ADR-51). A schedule
// is a message stored on its own subject that publishes at set times; schedule-table.ts fires it.
// The checks change nothing but the draft.

import { bigNanosPerSecond } from "../../../base/time-units.ts";
import { parseGoDuration } from "../../../formats/go-time.ts";
import type { Clock } from "../../../ports/clock.ts";
import { withHeader } from "../../../protocol/headers.ts";
import { collectsSchedules } from "../../../protocol/migration-copy.ts";
import { collide } from "../../../subjects/overlap.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { type MessageStore, messageTag } from "../../store/message-store.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { type NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import { lastMessageOf, mayRollUp } from "../publish/rules/headers.ts";
import type { StreamView } from "../stream-view.ts";
import { nextFiring, parseSchedule, type ScheduleSpec } from "./schedule-spec.ts";
import { ScheduleZone } from "./schedule-zone.ts";

export const endsSchedule = "purge";
const wholeSeconds = /^\d+$/;

/** A schedule, "none" if the message has no schedule, or the error in its headers. */
export type ScheduleReading = ScheduleSpec | "none" | ApiError;

export function isSpec(reading: ScheduleReading): reading is ScheduleSpec {
  return typeof reading === "object" && "kind" in reading;
}

/**
 * The last schedule that was parsed. Admission and the schedule table read the same message, and
 * publishers often repeat a text.
 */
const lastParsed: { text: string; zone: ScheduleZone | null; spec: ScheduleSpec | null } = {
  text: "",
  zone: null,
  spec: null,
};

/** Parses the schedule headers, regardless of whether the stream allows schedules. */
export function readSchedule(headers: NatsHeaders): ScheduleReading {
  let zone: ScheduleZone | null = null;
  if (headers.has(natsHeader.scheduleTimeZone)) {
    zone = ScheduleZone.named(headers.text(natsHeader.scheduleTimeZone));
    if (zone === null) {
      return apiErrors.messageSchedulesTimeZoneInvalid;
    }
  }
  const text = headers.text(natsHeader.schedule);
  if (text === "") {
    return "none";
  }
  if (text !== lastParsed.text || zone !== lastParsed.zone) {
    lastParsed.spec = parseSchedule(text, zone);
    lastParsed.text = text;
    lastParsed.zone = zone;
  }
  return lastParsed.spec ?? apiErrors.messageSchedulesPatternInvalid;
}

export interface SchedulingStream {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  readonly clock: Clock;
}

/**
 * Validates the schedule headers, and sets the draft's `tags`, rollup header and `purgesSchedule`
 * as needed.
 */
export function scheduleRefusal(
  draft: MessageDraft,
  view: StreamView,
  stream: SchedulingStream,
): ApiError | null {
  const { headers } = draft;
  const refusal = draft.isFromOrigin
    ? null
    : (creationRefusal(draft, stream) ?? endRefusal(draft, view, stream));
  if (
    draft.isFromOrigin &&
    collectsSchedules(stream.config.metadata) &&
    isSpec(readSchedule(headers))
  ) {
    draft.tags |= messageTag.schedule;
  }
  const ends = headers.text(natsHeader.scheduleNext) === endsSchedule;
  if (refusal === null && ends && mayRollUp(stream.config)) {
    draft.purgesSchedule = headers.text(natsHeader.scheduler);
  }
  return refusal;
}

function creationRefusal(
  draft: MessageDraft,
  { config, clock }: SchedulingStream,
): ApiError | null {
  const reading = readSchedule(draft.headers);
  if (reading === "none") {
    return null;
  }
  if (!config.allowSchedules) {
    return apiErrors.messageSchedulesDisabled;
  }
  if (!isSpec(reading)) {
    return reading;
  }
  const refusal = willFire(reading, clock)
    ? optionsRefusal(draft, config)
    : apiErrors.messageSchedulesPatternInvalid;
  if (refusal === null) {
    draft.tags |= messageTag.schedule;
    if (!draft.headers.hasValue(natsHeader.rollup)) {
      draft.setHeaders(withHeader(draft.headerBlock, "Nats-Rollup", "sub"));
    }
  }
  return refusal;
}

/** Only a cron pattern can lack a next firing. */
function willFire(spec: ScheduleSpec, clock: Clock): boolean {
  if (spec.kind !== "cron") {
    return true;
  }
  const now = clock.wallNanos();
  return nextFiring(spec, now, now) !== null;
}

function optionsRefusal({ headers, subject }: MessageDraft, config: StreamConfig): ApiError | null {
  const ttl = headers.text(natsHeader.scheduleTtl);
  if (ttl !== "" && !isTtl(ttl)) {
    return apiErrors.messageSchedulesTtlInvalid;
  }
  if (!isRollupOfSubject(headers.text(natsHeader.scheduleRollup))) {
    return apiErrors.messageSchedulesRollupInvalid;
  }
  if (ttl !== "" && !config.allowMessageTtl) {
    return apiErrors.messageTtlDisabled;
  }
  const target = headers.text(natsHeader.scheduleTarget);
  const source = headers.text(natsHeader.scheduleSource);
  if (!isPublishable(target) || target === subject) {
    return apiErrors.messageSchedulesTargetInvalid;
  }
  if (source !== "" && (source === target || source === subject || !isPublishable(source))) {
    return apiErrors.messageSchedulesSourceInvalid;
  }
  if (!isWithin(config, target)) {
    return apiErrors.messageSchedulesTargetInvalid;
  }
  if (source !== "" && !isWithin(config, source)) {
    return apiErrors.messageSchedulesSourceInvalid;
  }
  return isRollupOfSubject(headers.text(natsHeader.rollup))
    ? null
    : apiErrors.messageSchedulesRollupInvalid;
}

/**
 * Validates Nats-Scheduler and Nats-Schedule-Next from a client, which may only use them to end a
 * schedule.
 */
function endRefusal(
  { headers, subject }: MessageDraft,
  view: StreamView,
  { config, store }: SchedulingStream,
): ApiError | null {
  const scheduler = headers.text(natsHeader.scheduler);
  const next = headers.text(natsHeader.scheduleNext);
  if (next === "") {
    return scheduler === "" ? null : apiErrors.messageSchedulesSchedulerInvalid;
  }
  if (next !== endsSchedule || scheduler === subject || !isPublishable(scheduler)) {
    return apiErrors.messageSchedulesSchedulerInvalid;
  }
  if (!config.allowSchedules) {
    return apiErrors.messageSchedulesDisabled;
  }
  const last = lastMessageOf(scheduler, view, store);
  return last === null || last.headers.hasValue(natsHeader.schedule)
    ? null
    : apiErrors.messageSchedulesSchedulerInvalid;
}

/** Accepts "never", a duration of at least one second, or a whole number of seconds. */
function isTtl(text: string): boolean {
  if (text.toLowerCase() === "never") {
    return true;
  }
  const duration = parseGoDuration(text);
  return duration === null ? wholeSeconds.test(text) : duration >= bigNanosPerSecond;
}

function isRollupOfSubject(text: string): boolean {
  return text === "" || text === "sub";
}

function isPublishable(subject: string): boolean {
  return isValidSubject(subject) && !hasWildcard(subject);
}

function isWithin(config: StreamConfig, subject: string): boolean {
  return config.subjects.some((pattern) => collide(pattern, subject));
}
