// Parses six-field cron expressions and finds the next matching second. It reads no clock, and uses
// a ScheduleZone for local time.

import type { ScheduleZone } from "./schedule-zone.ts";

interface FieldRange {
  readonly min: number;
  readonly max: number;
  readonly names: readonly string[];
}

interface CronField {
  readonly values: ReadonlySet<number>;
  /** True if the field is written with `*` or `?` and has no step above 1. */
  readonly isOpen: boolean;
}

export interface Cron {
  readonly second: CronField;
  readonly minute: CronField;
  readonly hour: CronField;
  readonly dayOfMonth: CronField;
  readonly month: CronField;
  readonly weekday: CronField;
}

const secondRange: FieldRange = { min: 0, max: 59, names: [] };
const hourRange: FieldRange = { min: 0, max: 23, names: [] };
const dayRange: FieldRange = { min: 1, max: 31, names: [] };
const monthNames = "jan feb mar apr may jun jul aug sep oct nov dec".split(" ");
const monthRange: FieldRange = { min: 1, max: 12, names: monthNames };
const weekdayRange: FieldRange = {
  min: 0,
  max: 6,
  names: "sun mon tue wed thu fri sat".split(" "),
};
const numberForm = /^[+-]?\d+$/;

/** An expression with no match within this many years is rejected. */
const yearsAhead = 5;

const shorthands: ReadonlyMap<string, string> = new Map([
  ["@yearly", "0 0 0 1 1 *"],
  ["@annually", "0 0 0 1 1 *"],
  ["@monthly", "0 0 0 1 * *"],
  ["@weekly", "0 0 0 * * 0"],
  ["@daily", "0 0 0 * * *"],
  ["@midnight", "0 0 0 * * *"],
  ["@hourly", "0 0 * * * *"],
]);

/** Returns null if the text is not a valid cron expression. */
export function parseCron(text: string): Cron | null {
  const fields = (shorthands.get(text) ?? text).split(/\s+/).filter((field) => field !== "");
  const ranges = [secondRange, secondRange, hourRange, dayRange, monthRange, weekdayRange];
  if (fields.length !== ranges.length) {
    return null;
  }
  const [second, minute, hour, dayOfMonth, month, weekday] = ranges.map((range, position) =>
    parseField(fields[position] ?? "", range),
  );
  if (!second || !minute || !hour || !dayOfMonth || !month || !weekday) {
    return null;
  }
  return { second, minute, hour, dayOfMonth, month, weekday };
}

/**
 * Returns the first matching second after `after` (Unix time), or null if there is none within
 * `yearsAhead`.
 */
export function nextCronSecond(cron: Cron, after: number, zone: ScheduleZone): number | null {
  if ([cron.second, cron.minute, cron.hour].some((field) => field.values.size === 0)) {
    return null;
  }
  const from = after + 1;
  const start = zone.localTime(from);
  let { year, month, day } = start;
  for (let isFirst = true; year <= start.year + yearsAhead; isFirst = false) {
    if (!cron.month.values.has(month)) {
      day = daysOfMonth(year, month);
    } else if (namesDay(cron, year, month, day)) {
      const found = nextOfDay(cron, isFirst ? from : startOfDay(year, month, day, zone), zone);
      if (found !== null) {
        return found;
      }
    }
    day++;
    if (day > daysOfMonth(year, month)) {
      day = 1;
      month++;
    }
    if (month > 12) {
      month = 1;
      year++;
    }
  }
  return null;
}

/**
 * If the day of the month or the weekday is a wildcard, both must match. Otherwise either is
 * enough.
 */
function namesDay(cron: Cron, year: number, month: number, day: number): boolean {
  const fitsMonth = cron.dayOfMonth.values.has(day);
  const fitsWeek = cron.weekday.values.has(new Temporal.PlainDate(year, month, day).dayOfWeek % 7);
  return cron.dayOfMonth.isOpen || cron.weekday.isOpen
    ? fitsMonth && fitsWeek
    : fitsMonth || fitsWeek;
}

function daysOfMonth(year: number, month: number): number {
  return new Temporal.PlainDate(year, month, 1).daysInMonth;
}

/**
 * Returns the first instant of a day. That is not 0:00 if daylight saving time starts at midnight.
 */
function startOfDay(year: number, month: number, day: number, zone: ScheduleZone): number {
  let at = zone.instantOf(year, month, day);
  while (zone.localTime(at).day !== day) {
    at += 3600;
  }
  return at;
}

/** Searches from `from` to the end of its day, advancing in elapsed hours, minutes and seconds. */
function nextOfDay(cron: Cron, from: number, zone: ScheduleZone): number | null {
  const { day } = zone.localTime(from);
  let at = from;
  for (let local = zone.localTime(at); local.day === day; local = zone.localTime(at)) {
    if (!cron.hour.values.has(local.hour)) {
      at += 3600 - local.minute * 60 - local.second;
    } else if (!cron.minute.values.has(local.minute)) {
      at += 60 - local.second;
    } else if (!cron.second.values.has(local.second)) {
      at += 1;
    } else {
      return at;
    }
  }
  return null;
}

/** Parses a comma-separated list of ranges. Empty elements are ignored. */
function parseField(text: string, range: FieldRange): CronField | null {
  const values: Set<number> = new Set();
  let isOpen = false;
  for (const entry of text.split(",")) {
    if (entry === "") {
      continue;
    }
    const part = parseRange(entry, range);
    if (part === null) {
      return null;
    }
    isOpen ||= part.isOpen;
    for (let value = part.first; value <= part.last; value += part.step) {
      values.add(value);
    }
  }
  return { values, isOpen };
}

interface RangePart {
  readonly first: number;
  readonly last: number;
  readonly step: number;
  readonly isOpen: boolean;
}

/**
 * Parses `*`, `7` or `mon-fri`, each with an optional `/step`. `7/step` extends to the field's
 * maximum.
 */
function parseRange(text: string, range: FieldRange): RangePart | null {
  const [span = "", stepText, ...moreSteps] = text.split("/");
  const [low = "", high, ...moreBounds] = span.split("-");
  const isStar = low === "*" || low === "?";
  const step = stepText === undefined ? 1 : numberOf(stepText, []);
  const first = isStar ? range.min : numberOf(low, range.names, range.min);
  let last = isStar
    ? range.max
    : high === undefined
      ? first
      : numberOf(high, range.names, range.min);
  if (high === undefined && stepText !== undefined) {
    last = range.max;
  }
  if (moreSteps.length > 0 || (!isStar && moreBounds.length > 0)) {
    return null;
  }
  if (first === null || last === null || step === null || step === 0) {
    return null;
  }
  const isWithin = first >= range.min && last <= range.max && first <= last;
  return isWithin ? { first, last, step, isOpen: isStar && step === 1 } : null;
}

function numberOf(text: string, names: readonly string[], firstOfNames = 0): number | null {
  const named = names.indexOf(text.toLowerCase());
  if (named !== -1) {
    return named + firstOfNames;
  }
  const value = numberForm.test(text) ? Number(text) : -1;
  return value >= 0 ? value : null;
}
