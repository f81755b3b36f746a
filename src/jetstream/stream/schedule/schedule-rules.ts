// Validates the headers of a publish that creates or ends a message schedule (ADR-51). The checks have no side effects.

import { parseGoDuration } from "../../../base/parse-go-time.ts";
import { bigNanosPerSecond } from "../../../base/time-units.ts";
import { collide } from "../../../subjects/overlap.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import { type NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import { nextFiring, parseSchedule, type ScheduleSpec } from "./schedule-spec.ts";
import { ScheduleZone } from "./schedule-zone.ts";

export const endsSchedule = "purge";
const wholeSeconds = /^\d+$/;

/** A schedule, "none" if the message has no schedule, or the error in its headers. */
export type ScheduleReading = ScheduleSpec | "none" | ApiError;

export function isSpec(reading: ScheduleReading): reading is ScheduleSpec {
  return typeof reading === "object" && "kind" in reading;
}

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
  return parseSchedule(text, zone) ?? apiErrors.messageSchedulesPatternInvalid;
}

/** Validates a message that has a schedule. The stream must allow schedules. `subject` is the message's own subject. */
export function scheduleRefusal(
  headers: NatsHeaders,
  spec: ScheduleSpec,
  subject: string,
  config: StreamConfig,
  nowNanos: bigint,
): ApiError | null {
  if (nextFiring(spec, nowNanos, nowNanos) === null) {
    return apiErrors.messageSchedulesPatternInvalid;
  }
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
 * Validates Nats-Scheduler and Nats-Schedule-Next from a client, which may only use them to end a schedule. `holdsOther` returns
 * whether a subject's last message is something other than a schedule.
 */
export function schedulerRefusal(
  headers: NatsHeaders,
  subject: string,
  config: StreamConfig,
  holdsOther: (subject: string) => boolean,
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
  return holdsOther(scheduler) ? apiErrors.messageSchedulesSchedulerInvalid : null;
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
