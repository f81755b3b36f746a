// Parses six-field cron expressions and finds the next matching second. It reads no clock, and uses
// a ScheduleZone for local time.

import { ScheduleZone, secondsPerDay } from "./schedule-zone.ts";

interface FieldRange {
  readonly min: number;
  readonly max: number;
  readonly names: readonly string[];
}

/** A set of values from 0 to 59, as two masks of this many bits. */
const maskBits = 30;

class CronField {
  /** True if the field is written with `*` or `?` and has no step above 1. */
  isOpen = false;
  #low = 0;
  #high = 0;

  get isEmpty(): boolean {
    return this.#low === 0 && this.#high === 0;
  }

  has(value: number): boolean {
    return ((value < maskBits ? this.#low >> value : this.#high >> (value - maskBits)) & 1) === 1;
  }

  add(value: number): void {
    if (value < maskBits) {
      this.#low |= 1 << value;
    } else {
      this.#high |= 1 << (value - maskBits);
    }
  }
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
const monthDays: readonly number[] = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
/** 1 January 1970 was a Thursday. */
const epochWeekday = 4;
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
  if (cron.second.isEmpty || cron.minute.isEmpty || cron.hour.isEmpty) {
    return null;
  }
  const from = after + 1;
  const firstDay = zone.dayAt(from);
  let { year, month, day } = dateOf(firstDay);
  const lastYear = year + yearsAhead;
  for (let epochDay = firstDay; year <= lastYear; epochDay++) {
    if (!cron.month.has(month)) {
      epochDay += daysOfMonth(year, month) - day;
      day = daysOfMonth(year, month);
    } else if (namesDay(cron, day, epochDay)) {
      const start = epochDay === firstDay ? from : startOfDay(epochDay, zone);
      const found = nextOfDay(cron, start, epochDay, zone);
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
function namesDay(cron: Cron, dayOfMonth: number, epochDay: number): boolean {
  const fitsMonth = cron.dayOfMonth.has(dayOfMonth);
  const fitsWeek = cron.weekday.has((((epochDay + epochWeekday) % 7) + 7) % 7);
  return cron.dayOfMonth.isOpen || cron.weekday.isOpen
    ? fitsMonth && fitsWeek
    : fitsMonth || fitsWeek;
}

/** The date that was needed last, which is nearly always today's. */
let lastDate = { epochDay: 0, year: 1970, month: 1, day: 1 };

function dateOf(epochDay: number): typeof lastDate {
  if (epochDay !== lastDate.epochDay) {
    const { year, month, day } = ScheduleZone.utc.localTime(epochDay * secondsPerDay);
    lastDate = { epochDay, year, month, day };
  }
  return lastDate;
}

function daysOfMonth(year: number, month: number): number {
  const isLeapYear = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  return month === 2 && isLeapYear ? 29 : (monthDays[month - 1] ?? 0);
}

/**
 * Returns the first instant of a day. That is not 0:00 if daylight saving time starts at midnight.
 * If the zone skips the whole day, the result is in a later one.
 */
function startOfDay(epochDay: number, zone: ScheduleZone): number {
  let at = zone.midnightOf(epochDay);
  while (zone.dayAt(at) < epochDay) {
    at += 3600;
  }
  return at;
}

/** Searches from `from` to the end of the day, advancing in elapsed hours, minutes and seconds. */
function nextOfDay(cron: Cron, from: number, epochDay: number, zone: ScheduleZone): number | null {
  const wallMidnight = epochDay * secondsPerDay;
  let period = zone.periodAt(from);
  for (let at = from; ;) {
    period = at < period.below ? period : zone.periodAt(at);
    const ofDay = (at + period.offset - wallMidnight) | 0;
    if (ofDay < 0 || ofDay >= secondsPerDay) {
      return null;
    }
    if (!cron.hour.has((ofDay / 3600) | 0)) {
      at += 3600 - (ofDay % 3600);
    } else if (!cron.minute.has(((ofDay % 3600) / 60) | 0)) {
      at += 60 - (ofDay % 60);
    } else if (!cron.second.has(ofDay % 60)) {
      at += 1;
    } else {
      return at;
    }
  }
}

/** Parses a comma-separated list of ranges. Empty elements are ignored. */
function parseField(text: string, range: FieldRange): CronField | null {
  const field = new CronField();
  for (const entry of text.split(",")) {
    if (entry === "") {
      continue;
    }
    const part = parseRange(entry, range);
    if (part === null) {
      return null;
    }
    field.isOpen ||= part.isOpen;
    for (let value = part.first; value <= part.last; value += part.step) {
      field.add(value);
    }
  }
  return field;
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
  if (text === "*") {
    return { first: range.min, last: range.max, step: 1, isOpen: true };
  }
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
