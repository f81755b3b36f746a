// Sizes the window that all mirrors and sources of one other server share, and lets their consumers take turns. The window holds
// what the line carries in one round trip plus a short queue, so the line is full and a request on it waits only briefly.

import type { AccountClient } from "../../client/account-client.ts";
import { maxWindowBytes } from "./flow-control.ts";

/** The time that data should spend in queues on its way. The windows of several servers or accounts on one line each add this. */
const targetQueueMillis = 125;
/** A new window aims at this queue, to grow quickly, for as long as the actual queue is below `noQueueMillis`. */
const startingQueueMillis = 500;
const noQueueMillis = 30;
/** A flow control request follows each part. In smaller parts, those requests would take too much of the line. */
const minPartBytes = 2048;
const maxPartBytes = 1024 * 1024;
const partsPerWindow = 4;
const minWindowBytes: number = 2 * minPartBytes;
/** The window grows by at most this factor per round trip. */
const maxGrowth = 8;
/** The delay without own queues is measured again after this long, because paths change and clocks drift. */
const baseLifeMillis = 60_000;
/** The same while even the smallest window meets a long queue. Other traffic then fills the line, and must not starve the mirrors. */
const crowdedBaseLifeMillis = 3000;
/** Each measurement leaves the line idle for two round trips. */
const minBaseLifeRoundTrips = 30;

/** The messages of one consumer up to a flow control request. */
export interface Part {
  readonly bytes: number;
  /** The bytes by which its last message exceeded the intended size. */
  readonly excessBytes: number;
  readonly startedMillis: number;
  readonly sentMillis: number;
  /** All bytes that the window's consumers had sent, and those that were in flight, including this part. */
  readonly endOffset: number;
  readonly flightBytes: number;
}

export interface WindowUser {
  /** The user may send one part. */
  takeTurn(): void;
}

export class SharedWindow {
  bytes: number = minWindowBytes;
  readonly users: Set<WindowUser> = new Set();
  /** In the order of their turns. */
  readonly waiting: Set<WindowUser> = new Set();
  /** The user that is sending a part, or has just sent one. No turn is given out meanwhile. */
  sender: WindowUser | null = null;
  /** Parts arrive in order, so a response proves that all earlier parts have left the line, even if their reader is stuck. */
  #arrivedOffset = 0;
  #sentOffset = 0;
  /** The lowest one-way delay. It includes the difference between the two servers' clocks. */
  #baseMillis = Number.POSITIVE_INFINITY;
  #baseSince = 0;
  #isStarting = true;
  /**
   * To measure `#baseMillis`, the window drains and then waits for the response to an empty part. Messages that followed that part
   * at once would delay it, because compression and TLS deliver them together.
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
      excessBytes: Math.max(0, bytes - this.partBytes),
      startedMillis,
      sentMillis,
      endOffset: this.#sentOffset,
      flightBytes: this.#sentOffset - this.#arrivedOffset,
    };
  }

  /** Handles the response to a part. Returns true if the caller must send an empty part now, to measure the empty line. */
  confirm(part: Part, arrivedMillis: number | null, now: number): boolean {
    this.#arrivedOffset = Math.max(this.#arrivedOffset, part.endOffset);
    if (this.#state === "measuring") {
      this.#state = "open";
      this.#baseSince = now;
    }
    if (arrivedMillis !== null) {
      const delayMillis = arrivedMillis - part.sentMillis;
      this.#baseMillis = Math.min(this.#baseMillis, delayMillis);
      if (part.bytes > 0) {
        this.#resize(part, delayMillis - this.#baseMillis, now);
      }
    }
    const isDrained = this.#state === "draining" && this.#arrivedOffset === this.#sentOffset;
    if (isDrained) {
      this.#state = "measuring";
      this.#baseMillis = Number.POSITIVE_INFINITY;
    }
    return isDrained;
  }

  /** Only the queue towards the reader counts. Its disk and the way back lengthen the round trip, and so enlarge the window. */
  #resize(part: Part, queueMillis: number, now: number): void {
    const { flightBytes, excessBytes } = part;
    const bytesPerMilli = flightBytes / Math.max(1, now - part.startedMillis);
    const unqueuedMillis = Math.max(0, now - part.sentMillis - queueMillis);
    this.#isStarting &&= queueMillis <= targetQueueMillis;
    const aimMillis =
      this.#isStarting && queueMillis < noQueueMillis ? startingQueueMillis : targetQueueMillis;
    // The excess lets a large message start before the previous one is confirmed.
    const ideal = Math.min(
      bytesPerMilli * (unqueuedMillis + aimMillis) + excessBytes,
      flightBytes * maxGrowth,
    );
    const wanted = queueMillis > targetQueueMillis ? ideal : Math.max(ideal, this.bytes);
    this.bytes = Math.min(Math.max(wanted, minWindowBytes), maxWindowBytes);
    const isCrowded = this.bytes === minWindowBytes && queueMillis > targetQueueMillis;
    const lifeMillis = isCrowded
      ? crowdedBaseLifeMillis + minBaseLifeRoundTrips * unqueuedMillis
      : baseLifeMillis;
    if (now - this.#baseSince > Math.min(lifeMillis, baseLifeMillis)) {
      this.#state = "draining";
    }
  }
}

/** Holds a window for each account and reading server. Accounts share none, because a reader's reports are not verified. */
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
