// Reads the segment files of all open streams in the background and verifies their checksums, so
// that damage is found before a client needs the message. It reads at a limited rate, in small
// steps, bypassing the block cache, and resumes a pass after a restart.

import { failureOf } from "../../base/server-error.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { SegmentedLog } from "../../storage/log/segmented-log.ts";
import type { Segment } from "../../storage/segment/segment.ts";
import { SegmentCheck } from "../../storage/segment/segment-check.ts";

/**
 * At this rate or below, the scrubber takes at most `maxTimeShare` of the event loop's time. Higher
 * rates get more.
 */
const baseBytesPerSecond = 4 * 1024 * 1024;
const maxTimeShare = 0.01;
/**
 * A slow step, for example while the process was not scheduled, delays the next one by at most
 * this.
 */
const maxBackoffMillis = 1000;
const stepBytes = 256 * 1024;
const prefetchBytes: number = 4 * stepBytes;
/** Each file counts as at least this many bytes, to account for the cost of opening it. */
const minFileBytes = 32 * 1024;
const firstPassMillis = 3000;
/**
 * The pause after a pass grows with the square of its duration: a small store is checked often, a
 * large one a few times a day.
 */
const minPauseMillis = 10_000;
const maxPauseMillis = 6 * 60 * 60 * 1000;
/**
 * The pause is at least this long for each file, because opening many small files would keep an
 * idle server busy.
 */
const pausePerFileMillis = 1000;
const saveEveryMillis = 30_000;
/** Replica comparisons hash each message, and may read this share of the rate. */
const comparisonShare = 1 / 8;
const positionName = ".scrub";

export interface ScrubTarget {
  readonly log: SegmentedLog;
  /**
   * Finds the messages that a damaged segment lacks, and starts their repair. Yields the bytes
   * read. Throws DiskError.
   */
  examine(segment: Segment): Generator<number, void>;
}

/** Counted since the server started. */
export interface ScrubStatus {
  checkedBytes: number;
  passes: number;
  damagedSegments: number;
  /** Segments that could not be checked because the disk returned an error. */
  readErrors: number;
}

interface Position {
  readonly directory: string;
  readonly segment: number;
}

/** The place that a pass reads next. It waits until that is in the operating system's cache. */
interface NextRead {
  readonly path: string;
  readonly offset: number;
}

/** Yields the bytes that it has read, or what it is about to read. */
type Scrubbing = Generator<number | NextRead, void>;

export class Scrubber {
  readonly status: ScrubStatus = { checkedBytes: 0, passes: 0, damagedSegments: 0, readErrors: 0 };
  readonly #deps: LogDeps;
  readonly #path: string;
  readonly #bytesPerMilli: number;
  readonly #check: SegmentCheck;
  readonly #targets: Set<ScrubTarget> = new Set();
  #pass: Scrubbing | null = null;
  #position: Position | null;
  #savedMillis = 0;
  #reservedUntilMillis = 0;
  #timer: Disposable | null = null;
  #isClosed = false;

  constructor(deps: LogDeps, directory: string, bytesPerSecond: number) {
    this.#deps = deps;
    this.#path = `${directory}/${positionName}`;
    this.#bytesPerMilli = bytesPerSecond / 1000;
    this.#check = new SegmentCheck(deps, stepBytes);
    this.#position = this.#readPosition();
  }

  add(target: ScrubTarget): Disposable {
    this.#targets.add(target);
    if (this.#timer === null) {
      this.#stepAfter(firstPassMillis);
    }
    return { [Symbol.dispose]: (): void => void this.#targets.delete(target) };
  }

  /**
   * Charges a replica comparison's reads against the rate limit. Returns the milliseconds to wait
   * until all charged reads are within it.
   */
  reserve(bytes: number): number {
    const now = this.#deps.clock.monotonicMillis();
    const millis = bytes / (this.#bytesPerMilli * comparisonShare);
    this.#reservedUntilMillis = Math.max(now, this.#reservedUntilMillis) + millis;
    return this.#reservedUntilMillis - now;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.[Symbol.dispose]();
    this.#savePosition();
  }

  #stepAfter(millis: number): void {
    this.#timer = this.#deps.timers.after(Math.ceil(millis), () => this.#step());
  }

  /** The arguments are those of a step that continues after a prefetch. */
  #step(readBytes = 0, spentMillis = 0): void {
    const { clock, disk } = this.#deps;
    const started = clock.monotonicMillis() - spentMillis;
    this.#pass ??= this.#passes();
    let bytes = readBytes;
    while (bytes < stepBytes) {
      const { done, value } = this.#pass.next();
      if (done) {
        return;
      }
      if (typeof value !== "number") {
        const spent = clock.monotonicMillis() - started;
        disk.prefetch(value.path, value.offset, prefetchBytes, () => {
          if (!this.#isClosed) {
            this.#step(bytes, spent);
          }
        });
        return;
      }
      bytes += value;
    }
    if (started - this.#savedMillis >= saveEveryMillis) {
      this.#savePosition();
    }
    const scale = Math.min(1, baseBytesPerSecond / 1000 / this.#bytesPerMilli);
    const backoff = ((clock.monotonicMillis() - started) * scale) / maxTimeShare;
    this.#stepAfter(Math.max(bytes / this.#bytesPerMilli, Math.min(backoff, maxBackoffMillis)));
  }

  /** One pass over all streams, in the order of their directories. It schedules the next pass. */
  *#passes(): Scrubbing {
    const { clock } = this.#deps;
    const started = clock.monotonicMillis();
    this.#savedMillis = started;
    const { directory = "", segment = 0 } = this.#position ?? {};
    const targets = [...this.#targets]
      .filter(({ log }) => log.directory >= directory)
      .sort((one, other) => (one.log.directory < other.log.directory ? -1 : 1));
    let files = 0;
    for (const target of targets) {
      files += target.log.list.segments.length;
      yield* this.#scrub(target, target.log.directory === directory ? segment : 0);
    }
    this.status.passes++;
    this.#pass = null;
    this.#position = null;
    this.#savePosition();
    const pause = (clock.monotonicMillis() - started) ** 2 / minPauseMillis;
    this.#stepAfter(
      Math.min(maxPauseMillis, Math.max(minPauseMillis, pause, files * pausePerFileMillis)),
    );
  }

  *#scrub(target: ScrubTarget, from: number): Scrubbing {
    const { log } = target;
    // Segments that are created during the pass are left for the next one; otherwise a busy stream
    // would never let it end.
    for (const segment of log.list.segments.filter(({ lastNumber }) => lastNumber >= from)) {
      this.#position = { directory: log.directory, segment: segment.number };
      const work = this.#scrubSegment(target, segment);
      let isDone = false;
      while (!isDone && this.#isOpen(target) && log.list.segments.includes(segment)) {
        let yielded: number | NextRead = 0;
        const failure = failureOf(() => {
          const step = work.next();
          isDone = step.done === true;
          yielded = step.value ?? 0;
        });
        if (failure !== null) {
          this.status.readErrors++;
          this.#deps.log.error(
            `JetStream: the scrubber cannot check a segment: ${failure.message}`,
          );
        }
        yield isDone ? minFileBytes : yielded;
      }
    }
  }

  /** Throws DiskError. */
  *#scrubSegment(target: ScrubTarget, segment: Segment): Scrubbing {
    const { log } = target;
    if (segment.isRepaired || segment.isExamined || !log.hasFile(segment)) {
      return;
    }
    const end = log.isUnfinished(segment) ? segment.end : Number.POSITIVE_INFINITY;
    for (let [offset, prefetchedEnd] = [0, 0]; offset < end;) {
      if (offset + stepBytes > prefetchedEnd) {
        const from = Math.max(prefetchedEnd, offset);
        yield { path: segment.path, offset: from };
        prefetchedEnd = from + prefetchBytes;
      }
      // A replica may have closed a batch since the last step, and the file lacks that until it is
      // written.
      if (!log.hasFile(segment)) {
        return;
      }
      const next = this.#check.step(segment, log.list.reader.salt, offset, end);
      if (next === "damaged") {
        this.status.damagedSegments++;
        yield* target.examine(segment);
        segment.isExamined = true;
      }
      if (next === "damaged" || next === offset) {
        return;
      }
      this.status.checkedBytes += next - offset;
      yield next - offset;
      offset = next;
    }
  }

  #isOpen(target: ScrubTarget): boolean {
    return this.#targets.has(target) && target.log.failure === null;
  }

  /**
   * The position is only a hint. If the file is missing or damaged, the pass starts from the
   * beginning.
   */
  #readPosition(): Position | null {
    const { disk } = this.#deps;
    let text = "";
    failureOf(() => {
      text = disk.exists(this.#path) ? disk.readText(this.#path) : "";
    });
    const [segment = "", directory = ""] = text.split("\n");
    return /^\d{1,10}$/.test(segment) ? { directory, segment: Number(segment) } : null;
  }

  #savePosition(): void {
    const { disk, clock } = this.#deps;
    const position = this.#position;
    this.#savedMillis = clock.monotonicMillis();
    failureOf(() => {
      if (position !== null) {
        disk.writeText(this.#path, `${position.segment}\n${position.directory}\n`);
      } else if (disk.exists(this.#path)) {
        disk.remove(this.#path);
      }
    });
  }
}
