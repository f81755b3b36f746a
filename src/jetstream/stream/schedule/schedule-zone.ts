// Converts between instants and local time in a time zone, using the zone rules of the JavaScript
// engine. It reads no clock.

const ianaName = /^[A-Za-z][A-Za-z0-9_+-]*(?:\/[A-Za-z0-9_+-]+)*$/;
/** Zone databases repeat their zones in these directories. */
const variantDirectory = /^(?:posix|right)\//;

export class ScheduleZone {
  static readonly utc: ScheduleZone = new ScheduleZone("UTC");
  readonly #id: string;

  private constructor(id: string) {
    this.#id = id;
  }

  /**
   * Looks up a zone by its case-sensitive IANA name. "Local" is the server's zone. Returns null if
   * there is no such zone.
   */
  static named(name: string): ScheduleZone | null {
    const id = name.replace(variantDirectory, "");
    if (id === "Local") {
      return new ScheduleZone(Temporal.Now.timeZoneId());
    }
    try {
      // The engine ignores case, but other implementations look zones up as file names, so a name
      // in the wrong case is rejected.
      const isKnown = ianaName.test(id) && new Temporal.ZonedDateTime(0n, id).timeZoneId === id;
      return isKnown ? new ScheduleZone(id) : null;
    } catch {
      return null;
    }
  }

  /** `instant` is Unix time in seconds. */
  localTime(instant: number): Temporal.ZonedDateTime {
    return Temporal.Instant.fromEpochMilliseconds(instant * 1000).toZonedDateTimeISO(this.#id);
  }

  /**
   * Returns the instant of a day's midnight, as Go computes it. If the clock skips midnight, the
   * result may be off by a few hours.
   */
  instantOf(year: number, month: number, day: number): number {
    const date = new Temporal.PlainDate(year, month, day);
    const wall = date.toZonedDateTime("UTC").epochMilliseconds / 1000;
    const guess = wall - this.offsetAt(wall);
    return wall - this.offsetAt(guess);
  }

  /** Returns the zone's offset from UTC in seconds, positive to the east. */
  offsetAt(instant: number): number {
    return this.localTime(instant).offsetNanoseconds / 1e9;
  }
}
