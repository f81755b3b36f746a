// Sizes the window that all mirrors and sources of one other server share, and lets their consumers
// take turns. The window fits what the line carries in one round trip plus a short queue, so the
// line is full and a request on it waits only briefly.

import type { AccountClient } from "../../client/account-client.ts";
import { maxWindowBytes } from "./flow-control.ts";

/** The time that data should spend in queues on its way. */
const targetQueueMillis = 125;
/**
 * A new window aims at this queue, to grow quickly, for as long as the actual queue is below
 * `noQueueMillis`.
 */
const startingQueueMillis = 500;
const noQueueMillis = 30;
/**
 * A flow control request follows each part. In smaller parts, those requests would take too much of
 * the line.
 */
const minPartBytes = 1792;
const smallPartBytes = 4096;
/**
 * A small part may take as long as on 160 kbit/s, or on a measured line down to 60 kbit/s, plus
 * `slackMillis`.
 */
const minMillisPerByte = 0.05;
const maxMillisPerByte = 0.13;
const slackMillis = 10;
const maxPartBytes = 1024 * 1024;
/** Larger parts would leave in bursts that look like a queue on a satellite link. */
const partsPerWindow = 8;
/** The window grows by at most this factor per round trip. */
const maxGrowth = 8;
/**
 * The delay without own queues is measured again at each multiple of this on the wall clock,
 * because paths change and clocks drift. All windows on a line then drain together. One that
 * measured alone would add its queue to theirs, each time.
 */
const basePeriodMillis = 60_000;
/**
 * Like `basePeriodMillis`, but for a window that has fallen from `wideBytes` to the minimum. Other
 * traffic then fills the line, and must not starve it.
 */
const crowdedBasePeriodMillis = 10_000;
const wideBytes = 16 * 1024;

/** The messages of one consumer up to a flow control request. */
export interface Part {
  readonly bytes: number;
  /** The bytes by which its last message exceeded the intended size; 0 for a small part. */
  readonly excessBytes: number;
  readonly startedMillis: number;
  readonly sentMillis: number;
  /**
   * All bytes that the window's consumers had sent, and those that were in flight, including this
   * part.
   */
  readonly endOffset: number;
  readonly flightBytes: number;
}

export interface WindowUser {
  /** The user may send one part. */
  takeTurn(): void;
}

export class SharedWindow {
  bytes: number = minPartBytes;
  readonly users: Set<WindowUser> = new Set();
  /** In the order of their turns. */
  readonly waiting: Set<WindowUser> = new Set();
  /** The user that is sending a part, or has just sent one. No turn is given out meanwhile. */
  sender: WindowUser | null = null;
  /**
   * Parts arrive in order, so a response proves that all earlier parts have left the line, even if
   * their reader is stuck.
   */
  #arrivedOffset = 0;
  #sentOffset = 0;
  /** The lowest one-way delay. It includes the difference between the two servers' clocks. */
  #baseMillis = Number.POSITIVE_INFINITY;
  /** The previous `#baseMillis`, while the first empty part of a measurement is in flight. */
  #formerBaseMillis: number | null = null;
  /** The wall clock at the last response. */
  #wallMillis = 0;
  /** The largest window since the last measurement. */
  #peakBytes = 0;
  /** The speed of the line, from the fastest part since then. */
  #millisPerByte: number = maxMillisPerByte;
  #isStarting = true;
  /**
   * To measure `#baseMillis`, the window drains and then waits for the response to an empty part.
   * Messages that followed that part at once would delay it, because compression and TLS deliver
   * them together.
   */
  #state: "open" | "draining" | "measuring" = "measuring";

  get partBytes(): number {
    return Math.min(Math.max(Math.floor(this.bytes / partsPerWindow), minPartBytes), maxPartBytes);
  }

  get hasSpace(): boolean {
    return this.#state === "open" && this.#sentOffset - this.#arrivedOffset < this.bytes;
  }

  passTurn(): void {
    if (this.sender === null && this.waiting.size > 0 && this.hasSpace) {
      for (const next of this.waiting.values().take(1)) {
        this.waiting.delete(next);
        next.takeTurn();
      }
    }
  }

  addPart(bytes: number, startedMillis: number, sentMillis: number): Part {
    this.#sentOffset += bytes;
    return {
      bytes,
      excessBytes: bytes > smallPartBytes ? Math.max(0, bytes - this.partBytes) : 0,
      startedMillis,
      sentMillis,
      endOffset: this.#sentOffset,
      flightBytes: this.#sentOffset - this.#arrivedOffset,
    };
  }

  /**
   * Handles the response to a part. Returns true if the caller must send an empty part now, to
   * measure the empty line.
   */
  confirm(part: Part, arrivedMillis: number | null, now: number, wallMillis: number): boolean {
    this.#arrivedOffset = Math.max(this.#arrivedOffset, part.endOffset);
    if (this.#state === "open" && part.bytes > 0 && this.#isMeasurementDue(wallMillis)) {
      this.#state = "draining";
    }
    if (part.bytes > 0 || this.#state !== "open") {
      this.#wallMillis = wallMillis;
    }
    if (arrivedMillis !== null) {
      const delayMillis = arrivedMillis - part.sentMillis;
      this.#baseMillis = Math.min(this.#baseMillis, delayMillis);
      if (part.bytes > 0) {
        this.#resize(part, delayMillis - this.#baseMillis, now);
      }
    }
    if (this.#state === "measuring") {
      // A different result may come from windows that had not drained yet, so it is checked once.
      const hasChanged =
        Math.abs(this.#baseMillis - (this.#formerBaseMillis ?? this.#baseMillis)) > noQueueMillis;
      this.#formerBaseMillis = null;
      this.#peakBytes = 0;
      this.#millisPerByte = maxMillisPerByte;
      this.#state = hasChanged ? "measuring" : "open";
      return hasChanged;
    }
    const isDrained = this.#state === "draining" && this.#arrivedOffset === this.#sentOffset;
    if (isDrained) {
      this.#state = "measuring";
      this.#formerBaseMillis = this.#baseMillis;
      this.#baseMillis = Number.POSITIVE_INFINITY;
    }
    return isDrained;
  }

  #isMeasurementDue(wallMillis: number): boolean {
    const isCrowded = this.#peakBytes > wideBytes && this.bytes <= smallPartBytes;
    const period = isCrowded ? crowdedBasePeriodMillis : basePeriodMillis;
    return Math.floor(wallMillis / period) !== Math.floor(this.#wallMillis / period);
  }

  /**
   * On a very thin line, a part's own transmission exceeds the usual target. The window must grow
   * all the same.
   */
  #targetFor({ bytes }: Part, queueMillis: number): number {
    this.#millisPerByte = Math.max(
      minMillisPerByte,
      Math.min(this.#millisPerByte, queueMillis / bytes),
    );
    const ownMillis = bytes > smallPartBytes ? 0 : bytes * this.#millisPerByte;
    return Math.max(targetQueueMillis, ownMillis + slackMillis);
  }

  /**
   * Only the queue towards the reader counts. Its disk and the way back lengthen the round trip,
   * and so enlarge the window.
   */
  #resize(part: Part, queueMillis: number, now: number): void {
    const { flightBytes, excessBytes } = part;
    const targetMillis = this.#targetFor(part, queueMillis);
    const bytesPerMilli = flightBytes / Math.max(1, now - part.startedMillis);
    const unqueuedMillis = Math.max(0, now - part.sentMillis - queueMillis);
    this.#isStarting &&= queueMillis <= targetQueueMillis;
    const aimMillis =
      this.#isStarting && queueMillis < noQueueMillis ? startingQueueMillis : targetMillis;
    // The excess lets a large message start before the previous one is confirmed.
    const ideal = Math.min(
      bytesPerMilli * (unqueuedMillis + aimMillis) + excessBytes,
      flightBytes * maxGrowth,
    );
    const wanted = queueMillis > targetMillis ? ideal : Math.max(ideal, this.bytes);
    this.bytes = Math.min(Math.max(wanted, minPartBytes), maxWindowBytes);
    this.#peakBytes = Math.max(this.#peakBytes, this.bytes);
  }
}

/**
 * Keeps a window for each account and reading server. Accounts share none, because a reader's
 * reports are not verified.
 */
export class SharedWindows {
  readonly #accounts: WeakMap<AccountClient, Map<string, SharedWindow>> = new WeakMap();

  join(client: AccountClient, reader: string, user: WindowUser): SharedWindow {
    const windows = this.#accounts.get(client) ?? new Map<string, SharedWindow>();
    const window = windows.get(reader) ?? new SharedWindow();
    this.#accounts.set(client, windows.set(reader, window));
    window.users.add(user);
    return window;
  }

  leave(client: AccountClient, reader: string, user: WindowUser): void {
    const windows = this.#accounts.get(client);
    const users = windows?.get(reader)?.users;
    if (users?.delete(user) && users.size === 0) {
      windows?.delete(reader);
    }
  }
}
