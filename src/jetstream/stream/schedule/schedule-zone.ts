// Converts between instants and local time in a time zone, using the zone rules of the JavaScript
// engine. It reads no clock.

const ianaName = /^[A-Za-z][A-Za-z0-9_+-]*(?:\/[A-Za-z0-9_+-]+)*$/;
/** Zone databases repeat their zones in these directories. */
const variantDirectory = /^(?:posix|right)\//;

export const secondsPerDay = 86_400;
/** A schedule looks at most five years ahead, and a zone usually changes twice a year. */
const maxPeriods = 16;

/** The zone has this offset from the instant `from` to before `below`. All are in seconds. */
interface Period {
  readonly from: number;
  readonly below: number;
  readonly offset: number;
}

/** The zones that have been used, of the few hundred that exist. */
const zones: Map<string, ScheduleZone> = new Map();

export class ScheduleZone {
  static readonly utc: ScheduleZone = new ScheduleZone("UTC");
  readonly #id: string;
  /** The periods that were needed last, because each question to the engine takes a microsecond. */
  readonly #periods: Period[] = [];

  private constructor(id: string) {
    this.#id = id;
  }

  /**
   * Looks up a zone by its case-sensitive IANA name. "Local" is the server's zone. Returns null if
   * there is no such zone.
   */
  static named(name: string): ScheduleZone | null {
    const bare = zones.has(name) ? name : name.replace(variantDirectory, "");
    const id = bare === "Local" ? Temporal.Now.timeZoneId() : bare;
    if (!zones.has(id)) {
      if (!isZoneName(id)) {
        return bare === "Local" ? new ScheduleZone(id) : null;
      }
      zones.set(id, new ScheduleZone(id));
    }
    return zones.get(id) ?? null;
  }

  /** `instant` is Unix time in seconds. */
  localTime(instant: number): Temporal.ZonedDateTime {
    return Temporal.Instant.fromEpochMilliseconds(instant * 1000).toZonedDateTimeISO(this.#id);
  }

  /** Returns the local date at an instant, as days since 1970. */
  dayAt(instant: number): number {
    return Math.floor((instant + this.offsetAt(instant)) / secondsPerDay);
  }

  /**
   * Returns the instant of a day's midnight, as Go computes it. If the clock skips midnight, the
   * result may be off by a few hours.
   */
  midnightOf(day: number): number {
    const wall = day * secondsPerDay;
    const guess = wall - this.offsetAt(wall);
    return wall - this.offsetAt(guess);
  }

  /** Returns the zone's offset from UTC in seconds, positive to the east. */
  offsetAt(instant: number): number {
    return this.periodAt(instant).offset;
  }

  periodAt(instant: number): Period {
    for (const period of this.#periods) {
      if (instant >= period.from && instant < period.below) {
        return period;
      }
    }
    const local = this.localTime(instant);
    const end = local.getTimeZoneTransition("next")?.epochMilliseconds ?? Number.POSITIVE_INFINITY;
    // The engine returns the last transition before a time, and one may be at `instant` itself.
    const start = local.add({ milliseconds: 1 }).getTimeZoneTransition("previous");
    const period = {
      from: (start?.epochMilliseconds ?? Number.NEGATIVE_INFINITY) / 1000,
      below: end / 1000,
      offset: local.offsetNanoseconds / 1e9,
    };
    this.#periods.splice(maxPeriods - 1);
    this.#periods.unshift(period);
    return period;
  }
}

/**
 * The engine ignores case, but other implementations look zones up as file names, so a name in the
 * wrong case is rejected.
 */
function isZoneName(id: string): boolean {
  try {
    return ianaName.test(id) && new Temporal.ZonedDateTime(0n, id).timeZoneId === id;
  } catch {
    return false;
  }
}
