// Converts between instants and local time in a time zone, using the zone rules of the JavaScript
// engine. It reads no clock.

import { civilDate, daysSinceEpoch } from "../../../formats/go-time.ts";

const secondsPerDay = 86_400;
/** The number of zones cached. Creating a formatter costs as much as a hundred uses of it. */
const zonesKept = 64;
const ianaName = /^[A-Za-z][A-Za-z0-9_+-]*(?:\/[A-Za-z0-9_+-]+)*$/;
/** Zone databases repeat their zones in these directories. */
const variantDirectory = /^(?:posix|right)\//;
const numbers = /\d+/g;

/** Whether this is one of the names that Go accepts besides the IANA names. */
export function isZoneAlias(name: string): boolean {
  return name === "Local" || variantDirectory.test(name);
}

export interface LocalTime {
  readonly year: number;
  /** 1 to 12. */
  readonly month: number;
  readonly day: number;
  readonly hour: number;
  readonly minute: number;
  readonly second: number;
}

export class ScheduleZone {
  static readonly utc: ScheduleZone = new ScheduleZone(null);
  static readonly #kept: Map<string, ScheduleZone> = new Map();
  /** Null for UTC. */
  readonly #format: Intl.DateTimeFormat | null;

  private constructor(format: Intl.DateTimeFormat | null) {
    this.#format = format;
  }

  /**
   * Looks up a zone by its case-sensitive IANA name. "Local" is the server's zone. Returns null if
   * there is no such zone.
   */
  static named(name: string): ScheduleZone | null {
    if (name === "UTC") {
      return ScheduleZone.utc;
    }
    const kept = ScheduleZone.#kept.get(name);
    if (kept !== undefined) {
      return kept;
    }
    const format = formatOf(name.replace(variantDirectory, ""));
    if (format === null) {
      return null;
    }
    const zone = new ScheduleZone(format);
    if (ScheduleZone.#kept.size >= zonesKept) {
      ScheduleZone.#kept.clear();
    }
    ScheduleZone.#kept.set(name, zone);
    return zone;
  }

  /** `instant` is Unix time in seconds. */
  localTime(instant: number): LocalTime {
    return this.#format === null ? civilTime(instant) : formattedTime(this.#format, instant);
  }

  /**
   * Returns the instant of a day's midnight. If the clock skips midnight, the result may be off by
   * a few hours.
   */
  instantOf(year: number, month: number, day: number): number {
    const wall = daysSinceEpoch(year, month, day) * secondsPerDay;
    const guess = wall - this.offsetAt(wall);
    return wall - this.offsetAt(guess);
  }

  /** Returns the zone's offset from UTC in seconds, positive to the east. */
  offsetAt(instant: number): number {
    const { year, month, day, hour, minute, second } = this.localTime(instant);
    const wall = daysSinceEpoch(year, month, day) * secondsPerDay;
    return wall + hour * 3600 + minute * 60 + second - instant;
  }
}

/** 0 is Sunday. */
export function weekdayOf(year: number, month: number, day: number): number {
  return (((daysSinceEpoch(year, month, day) + 4) % 7) + 7) % 7;
}

function formatOf(name: string): Intl.DateTimeFormat | null {
  if (!ianaName.test(name)) {
    return null;
  }
  try {
    const format = new Intl.DateTimeFormat("en-US", {
      timeZone: name === "Local" ? undefined : name,
      calendar: "gregory",
      numberingSystem: "latn",
      hourCycle: "h23",
      year: "numeric",
      month: "numeric",
      day: "numeric",
      hour: "numeric",
      minute: "numeric",
      second: "numeric",
    });
    // The engine ignores case, but other implementations look zones up as file names, so a name in
    // the wrong case is rejected.
    const resolved = format.resolvedOptions().timeZone;
    return resolved !== name && resolved.toLowerCase() === name.toLowerCase() ? null : format;
  } catch {
    return null;
  }
}

/** Parses the formatter's output, which is month/day/year, hour:minute:second. */
function formattedTime(format: Intl.DateTimeFormat, instant: number): LocalTime {
  const parts = format.format(instant * 1000).match(numbers) ?? [];
  const [month = 1, day = 1, year = 0, hour = 0, minute = 0, second = 0] = parts.map(Number);
  return { year, month, day, hour, minute, second };
}

/** Converts an instant to a UTC date and time without a formatter. */
function civilTime(instant: number): LocalTime {
  const days = Math.floor(instant / secondsPerDay);
  const ofDay = instant - days * secondsPerDay;
  const { year, month, day } = civilDate(days);
  const [hour, minute] = [Math.floor(ofDay / 3600), Math.floor(ofDay / 60) % 60];
  return { year, month, day, hour, minute, second: ofDay % 60 };
}
