// Parses the Nats-Schedule header and computes when a schedule fires next. The caller passes in the
// time.

import { bigNanosPerSecond } from "../../../base/time-units.ts";
import { goTime, parseGoDuration, parseGoTime } from "../../../formats/go-time.ts";
import { type Cron, nextCronSecond, parseCron } from "./cron.ts";
import { ScheduleZone } from "./schedule-zone.ts";

/** A firing time may be this much too late before it is attributed to a wrong clock. */
const skewNanos: bigint = 10n * bigNanosPerSecond;
/** After the clock has gone back by less than this, a cron schedule's last firing still counts. */
const shortStepNanos: bigint = 3600n * bigNanosPerSecond;

export type ScheduleSpec =
  | { readonly kind: "at"; readonly nanos: bigint }
  | { readonly kind: "every"; readonly intervalNanos: bigint }
  | { readonly kind: "cron"; readonly cron: Cron; readonly zone: ScheduleZone };

/**
 * Returns null if the text is not a valid schedule. `zone` is null if none was given; @at and
 * @every do not allow one.
 */
export function parseSchedule(text: string, zone: ScheduleZone | null): ScheduleSpec | null {
  if (text.startsWith("@at ")) {
    const nanos = zone === null ? parseGoTime(tidied(text.slice(4))) : null;
    return nanos === null ? null : { kind: "at", nanos };
  }
  if (text.startsWith("@every ")) {
    const intervalNanos = zone === null ? parseGoDuration(text.slice(7)) : null;
    return intervalNanos === null || intervalNanos < bigNanosPerSecond
      ? null
      : { kind: "every", intervalNanos };
  }
  const cron = parseCron(text);
  return cron === null ? null : { kind: "cron", cron, zone: zone ?? ScheduleZone.utc };
}

/**
 * Returns the next firing time of a schedule that last fired or was stored at `lastNanos`, or null
 * if there is none. Firings missed before `nowNanos` are skipped.
 */
export function nextFiring(spec: ScheduleSpec, lastNanos: bigint, nowNanos: bigint): bigint | null {
  if (spec.kind === "at") {
    return spec.nanos;
  }
  const next = following(spec, lastNanos);
  return next !== null && next < nowNanos ? following(spec, wholeSecond(nowNanos)) : next;
}

/** Returns `dueNanos`, or the next firing from now if a clock that was ahead computed that time. */
export function plausibleFiring(spec: ScheduleSpec, dueNanos: bigint, nowNanos: bigint): bigint {
  if (spec.kind === "at" || dueNanos <= nowNanos + skewNanos) {
    return dueNanos;
  }
  const next = following(spec, nowNanos);
  if (next === null || dueNanos <= next + skewNanos) {
    return dueNanos;
  }
  const hasFired =
    spec.kind === "cron" && next - nowNanos < shortStepNanos && following(spec, next) === dueNanos;
  return hasFired ? dueNanos : next;
}

/**
 * Formats a firing time as RFC 3339 in the schedule's time zone, for the Nats-Schedule-Next header.
 */
export function firingText(spec: ScheduleSpec, nanos: bigint): string {
  const zone = spec.kind === "cron" ? spec.zone : ScheduleZone.utc;
  const offsetSeconds = zone.offsetAt(Number(nanos / bigNanosPerSecond));
  const offset = Math.trunc(offsetSeconds / 60);
  const local = goTime(nanos + BigInt(offsetSeconds) * bigNanosPerSecond);
  if (offset === 0) {
    return local;
  }
  const ahead = Math.abs(offset);
  const clock = `${two(Math.floor(ahead / 60))}:${two(ahead % 60)}`;
  return `${local.slice(0, -1)}${offset < 0 ? "-" : "+"}${clock}`;
}

function following(spec: ScheduleSpec & { kind: "every" | "cron" }, nanos: bigint): bigint | null {
  if (spec.kind === "every") {
    return wholeSecond(nanos) + spec.intervalNanos;
  }
  const second = nextCronSecond(spec.cron, Number(nanos / bigNanosPerSecond), spec.zone);
  return second === null ? null : BigInt(second) * bigNanosPerSecond;
}

/** Rounds to the nearest second, with halves rounded up. */
function wholeSecond(nanos: bigint): bigint {
  return ((nanos + bigNanosPerSecond / 2n) / bigNanosPerSecond) * bigNanosPerSecond;
}

/** Normalizes a one-digit hour and a decimal comma, which are also accepted. */
function tidied(time: string): string {
  return time.replace(/T(\d):/, "T0$1:").replace(",", ".");
}

function two(value: number): string {
  return String(value).padStart(2, "0");
}
