// Remembers the sequences and timestamps of a bounded sample of the messages that a mirror or
// source has copied. Backups and mirrors preserve both, so they identify a message of the origin
// even after the copy has removed it.

/**
 * How a message of an origin relates to the copied ones. A "plausible" message is not in the
 * sample, but its timestamp fits between those of its neighbours there. An "unknown" one follows
 * the sample.
 */
export type Likeness = "same" | "plausible" | "unknown" | "different";

export interface MessageStamp {
  readonly sequence: number;
  readonly timeMicros: number;
}

/** The most messages whose sequence and timestamp are stored for one origin. */
export const maxSamples = 128;

/**
 * A sample is four numbers: its sequence, its timestamp, and the range of the timestamps since the
 * previous sample. The range is needed because an origin's clock can step back.
 */
const width = 4;
const [time, earliest, latest] = [1, 2, 3];
const radix = 36;
const minSpacing = 0.01;
const spacingFactor = 1.25;

export class OriginHistory {
  /** Null until it is needed, because followers only pass the text on. */
  #decoded: number[] | null = null;
  /** Null if the samples have changed since they were encoded. */
  #text: string | null;
  #spacing = minSpacing;

  /** Malformed text counts as an empty history. */
  constructor(text = "") {
    this.#text = text;
  }

  get #samples(): number[] {
    this.#decoded ??= decode(this.#text ?? "");
    return this.#decoded;
  }

  #at(offset: number): number {
    return this.#samples[offset] ?? 0;
  }

  /** The sequence of the sample that `count` others follow, or 0 if there is none. */
  sequenceFromEnd(count: number): number {
    return this.#at(this.#samples.length - (count + 1) * width);
  }

  /** The sequence of the first sample, which is never discarded, or 0. */
  get firstSequence(): number {
    return this.#at(0);
  }

  /** The timestamp of the last sample, or 0. */
  get lastMicros(): number {
    return this.#at(this.#samples.length - width + time);
  }

  /** A message that does not follow the last sample, or has impossible numbers, is ignored. */
  add(sequence: number, timeMicros: number): void {
    if (
      sequence > this.sequenceFromEnd(0) &&
      Number.isSafeInteger(Math.max(sequence, timeMicros))
    ) {
      const previous = this.lastMicros;
      const samples = this.#samples;
      samples.push(
        sequence,
        timeMicros,
        Math.min(previous, timeMicros),
        Math.max(previous, timeMicros),
      );
      this.#text = null;
      if (samples.length > 4 * maxSamples * width) {
        this.#thin(maxSamples);
      }
    }
  }

  compare(sequence: number, timeMicros: number): Likeness {
    const at = this.#offsetFrom(sequence);
    if (at === this.#samples.length) {
      return "unknown";
    }
    if (this.#at(at) === sequence) {
      return this.#at(at + time) === timeMicros ? "same" : "different";
    }
    const fits = timeMicros >= this.#at(at + earliest) && timeMicros <= this.#at(at + latest);
    return fits ? "plausible" : "different";
  }

  /** The latest timestamp that is plausible for this sequence. */
  latestMicrosAt(sequence: number): number {
    return this.#samples[this.#offsetFrom(sequence) + latest] ?? Number.POSITIVE_INFINITY;
  }

  /** The middle one of the sampled sequences from `first` to `last`, or else the range's middle. */
  middleOf(first: number, last: number): number {
    const [from, to] = [this.#offsetFrom(first), this.#offsetFrom(last + 1)];
    return from < to
      ? this.#at(Math.floor((from + to) / 2 / width) * width)
      : first + Math.floor((last - first) / 2);
  }

  /** Returns a copy without the samples after this sequence. */
  upTo(sequence: number): OriginHistory {
    const copy = new OriginHistory();
    copy.#decoded = this.#samples.slice(0, this.#offsetFrom(sequence + 1));
    copy.#text = null;
    return copy;
  }

  /** Discards samples until at most `max` remain, which must be 2 or more. */
  encode(max: number = maxSamples): string {
    if (this.#decoded !== null) {
      this.#thin(max);
    }
    this.#text ??= encode(this.#samples);
    return this.#text;
  }

  /** The offset of the first sample at or after this sequence. */
  #offsetFrom(sequence: number): number {
    let at = this.#samples.length;
    while (at > 0 && this.#at(at - width) >= sequence) {
      at -= width;
    }
    return at;
  }

  #thin(max: number): void {
    if (this.#samples.length > max * width) {
      this.#text = null;
      this.#spacing = Math.max(minSpacing, this.#spacing / spacingFactor ** 2);
    }
    while (this.#samples.length > max * width) {
      this.#spacing *= spacingFactor;
      this.#dropCloserThan(this.#spacing);
    }
  }

  /**
   * Drops each sample whose neighbours are close, both in sequence and in time, relative to their
   * age. That keeps the first message, the newest ones, and those next to a pause, which is where a
   * backup most likely ends.
   */
  #dropCloserThan(spacing: number): void {
    const samples = this.#samples;
    const end = samples.length - width;
    const isClose = (before: number, after: number, field: number): boolean => {
      const value = samples[after + field] ?? 0;
      const age = Math.abs((samples[end + field] ?? 0) - value) + 1;
      return value - (samples[before + field] ?? 0) <= spacing * age;
    };
    let kept = 0;
    for (let at = width; at <= end; at += width) {
      const next = at + width;
      if (at < end && isClose(kept, next, 0) && isClose(kept, next, time)) {
        samples[next + earliest] = Math.min(this.#at(at + earliest), this.#at(next + earliest));
        samples[next + latest] = Math.max(this.#at(at + latest), this.#at(next + latest));
      } else {
        kept += width;
        for (let field = 0; field < width; field++) {
          samples[kept + field] = samples[at + field] ?? 0;
        }
      }
    }
    samples.length = kept + width;
  }
}

/** The format is described in docs/internals/storage.md. */
function encode(samples: readonly number[]): string {
  const parts: string[] = [];
  let [sequence, micros] = [0, 0];
  for (let at = 0; at < samples.length; at += width) {
    const [nextSequence, nextMicros] = [samples[at] ?? 0, samples[at + time] ?? 0];
    const below = micros - (samples[at + earliest] ?? 0);
    const above = (samples[at + latest] ?? 0) - nextMicros;
    const range = below + above === 0 ? "" : `,${below.toString(radix)},${above.toString(radix)}`;
    parts.push(
      `${(nextSequence - sequence).toString(radix)},${(nextMicros - micros).toString(radix)}${range}`,
    );
    sequence = nextSequence;
    micros = nextMicros;
  }
  return parts.join(" ");
}

function decode(text: string): number[] {
  const samples: number[] = [];
  let [sequence, micros] = [0, 0];
  for (const part of text.split(" ", maxSamples)) {
    const numbers = part.split(",", width).map((digits) => Number.parseInt(digits, radix));
    const [step = 0, elapsed = 0, below = 0, above = 0] = numbers;
    sequence += step;
    samples.push(sequence, micros + elapsed, micros - below, micros + elapsed + above);
    micros += elapsed;
    if (step <= 0) {
      return [];
    }
  }
  return samples.every(Number.isSafeInteger) ? samples : [];
}
