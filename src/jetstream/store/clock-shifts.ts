// Records by how much the timestamps of a store's messages differ from the local wall clock,
// because that clock has stepped since or another server's clock wrote them. Ages are computed from
// the corrected times; the stored timestamps never change.

/**
 * Above this number, the two neighbouring periods that together last the shortest time are merged.
 */
export const maxClockPeriods = 64;

/** Consecutive messages that were stamped by one clock, without a step. */
export interface ClockPeriod {
  /** The period has the sequences below this one that no earlier period has. */
  readonly below: number;
  /**
   * Is added to the timestamps. A negative sum of steps is kept but not applied, because it would
   * make messages older.
   */
  shiftMicros: number;
  /** All messages of the period existed at this time, whatever their timestamps say. */
  endMicros: number;
}

const periodNumbers = 3;
const never: number = Number.POSITIVE_INFINITY;

export class ClockShifts {
  /** The last period is open: it has the future messages too. */
  #periods: ClockPeriod[] = [openPeriod(0)];
  /** The messages below this sequence were stored before the store was opened. */
  #inheritedBelow = 0;
  /** The sum of the clock's steps since then. */
  #steppedMicros = 0;

  get periods(): readonly Readonly<ClockPeriod>[] {
    return this.#periods;
  }

  /** The first sequence of the open period. */
  get openFrom(): number {
    return this.#periods.at(-2)?.below ?? 0;
  }

  get openShiftMicros(): number {
    return this.#periods[this.#periods.length - 1]?.shiftMicros ?? 0;
  }

  periodOf(sequence: number): Readonly<ClockPeriod> {
    let at = 0;
    while (sequence >= (this.#periods[at]?.below ?? never)) {
      at++;
    }
    return this.#periods[at] as ClockPeriod;
  }

  /** Ends the open period before sequence `below`, and begins one with the given shift. */
  close(below: number, endMicros: number, nextShiftMicros = 0): void {
    const closed = { below, shiftMicros: this.openShiftMicros, endMicros };
    this.#periods.splice(-1, 1, openPeriod(nextShiftMicros));
    // Messages in flight can be lost, and their sequences are then used again.
    while (this.openFrom > below) {
      closed.shiftMicros = Math.max(closed.shiftMicros, this.#periods.at(-2)?.shiftMicros ?? 0);
      this.#periods.splice(-2, 1);
    }
    if (below > this.openFrom) {
      this.#periods.splice(-1, 0, closed);
      this.#limit();
    }
  }

  /**
   * The wall clock has stepped. The messages below `below` existed at `endMicros`, by the clock as
   * it was before. A clock that goes further back than it was at the start may have been ahead
   * then, so inherited periods keep the shifts that they had. Returns the part of the step that
   * they do not take.
   */
  stepped(below: number, endMicros: number, stepMicros: number): number {
    const before = Math.max(0, this.#steppedMicros);
    this.#steppedMicros += stepMicros;
    const inheritedStep = Math.max(0, this.#steppedMicros) - before;
    this.close(below, endMicros);
    for (const period of this.#periods.slice(0, -1)) {
      period.shiftMicros += period.below <= this.#inheritedBelow ? inheritedStep : stepMicros;
      period.endMicros += stepMicros;
    }
    return stepMicros - inheritedStep;
  }

  /** Records the time in an empty period, from which `reopened` derives the ages of the others. */
  reached(nowMicros: number): void {
    this.#periods.splice(-1, 0, { below: this.openFrom, shiftMicros: 0, endMicros: nowMicros });
    this.#limit();
  }

  /**
   * Adapts the periods to the clock of a new process. If it is behind their end, the difference is
   * taken off their shifts, so that the step that sets the clock does not count as a correction of
   * their timestamps. Whatever the new clock shows, each period is at least as old as it was when
   * the last one ended.
   */
  reopened(below: number, lastMicros: number, nowMicros: number): void {
    [this.#inheritedBelow, this.#steppedMicros] = [below, 0];
    const saved = new Set(this.#periods);
    const reachedMicros = this.#periods.at(-2)?.endMicros ?? 0;
    this.close(below, lastMicros + this.openShiftMicros);
    for (const period of this.#periods.slice(0, -1)) {
      period.shiftMicros -= Math.max(0, period.endMicros - nowMicros);
      const ageMicros = saved.has(period) ? Math.max(0, reachedMicros - period.endMicros) : 0;
      period.endMicros = nowMicros - ageMicros;
    }
  }

  /** The messages below `below` existed at `endMicros`. They must all belong to closed periods. */
  existedAt(below: number, endMicros: number): void {
    const at = this.#periods.findIndex((one) => one.below >= below);
    const period = this.#periods[at] as ClockPeriod;
    if (period.below > below) {
      this.#periods.splice(at, 0, { ...period, below });
    }
    for (const earlier of this.#periods.slice(0, at + 1)) {
      earlier.endMicros = Math.min(earlier.endMicros, endMicros);
    }
    this.#limit();
  }

  /** Drops the periods that end before `sequence`. */
  removeBelow(sequence: number): void {
    while ((this.#periods[0]?.below ?? never) <= sequence) {
      this.#periods.shift();
    }
  }

  dump(): Uint8Array {
    const rows = this.#periods.map((period) => [
      period.below,
      Math.max(0, period.shiftMicros),
      period.endMicros,
    ]);
    return new Uint8Array(Float64Array.from(rows.flat()).buffer);
  }

  /** Returns false, and changes nothing, if the bytes are invalid. */
  load(bytes: Uint8Array): boolean {
    const isWhole = bytes.length % (periodNumbers * 8) === 0;
    const numbers = new Float64Array(isWhole ? bytes.slice().buffer : new ArrayBuffer(0));
    const periods: ClockPeriod[] = [];
    for (let at = 0; at < numbers.length; at += periodNumbers) {
      const [below = 0, shiftMicros = 0, endMicros = 0] = numbers.subarray(at, at + periodNumbers);
      periods.push({ below, shiftMicros, endMicros });
    }
    const isValid = periods.at(-1)?.below === never;
    this.#periods = isValid ? periods : this.#periods;
    return isValid;
  }

  #limit(): void {
    const periods = this.#periods;
    if (periods.length <= maxClockPeriods) {
      return;
    }
    const durations = periods
      .slice(2, -1)
      .map(({ endMicros }, before) => Math.abs(endMicros - (periods[before]?.endMicros ?? 0)));
    const at = 1 + durations.indexOf(durations.reduce((min, other) => Math.min(min, other)));
    const [one, two] = periods.slice(at, at + 2) as [ClockPeriod, ClockPeriod];
    periods.splice(at, 2, {
      below: two.below,
      shiftMicros: Math.max(one.shiftMicros, two.shiftMicros),
      endMicros: Math.max(one.endMicros, two.endMicros),
    });
  }
}

function openPeriod(shiftMicros: number): ClockPeriod {
  return { below: never, shiftMicros, endMicros: never };
}

/** Returns the time by the local wall clock at which a message of the period was stored. */
export function storedTimeIn(period: Readonly<ClockPeriod>, timeMicros: number): number {
  return Math.min(timeMicros + Math.max(0, period.shiftMicros), period.endMicros);
}

/**
 * Returns the lowest timestamp of the period's messages that were stored at or after `micros`, or
 * Infinity if there are none.
 */
export function timestampIn(period: Readonly<ClockPeriod>, micros: number): number {
  return period.endMicros < micros ? never : micros - Math.max(0, period.shiftMicros);
}
