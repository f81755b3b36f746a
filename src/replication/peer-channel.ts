// Sends this server's frames to one peer, and measures the path with pings. Bulk data waits here
// instead of in the socket, where heartbeats and votes could not pass it. It leaves in fragments
// that take a fraction of a second each, which show that the sender is alive.

import { assert } from "../base/assert.ts";
import { type FlowMark, FlowWindow } from "../base/flow-window.ts";
import { sizeOf } from "../raft/entry.ts";
import { FragmentJoiner, FragmentQueue, fragmentBuffers } from "./fragments.ts";
import {
  type Fragment,
  FrameWriter,
  type GroupItem,
  type Heartbeat,
  type Ping,
  type Pong,
} from "./frame.ts";

/** A frame is sent as soon as it reaches this size. */
const maxFrameBytes = 256 * 1024;
/**
 * The largest frame buffer that is kept after a heartbeat. It fits a full frame and the item that
 * filled it.
 */
const maxIdleBytes = 1024 * 1024;
/**
 * The largest frame buffer that is kept between heartbeats. Faulting in new pages costs more than
 * copying data into them.
 */
const maxBusyBytes = 16 * 1024 * 1024;
/** Beyond this many unanswered pings, the oldest is forgotten. */
const maxPings = 256;
/** A measured round trip counts as at most this long. */
const maxRoundTripMillis = 10_000;
/**
 * The distance is the shortest round trip in the current period of this length and the one before.
 */
const distanceMillis = 30_000;
/** The peer counts as having a backlog for this long after its last fragment. */
const backlogMillis = 1500;
/** While a backlog is arriving, a response may be part of it, and is awaited this much longer. */
const maxQueuedMillis = 120_000;
/**
 * A heartbeat that may have been under way for longer than this says nothing about the peer's
 * clock.
 */
const maxClockSampleMillis = 5000;

export interface PeerChannelDeps {
  readonly clock: { readonly monotonicMillis: number };
  readonly maxWindowBytes: number;
  /**
   * Pings and fragments are numbered from here, so that those of an earlier process do not match.
   */
  readonly incarnation: number;
  readonly send: (parts: readonly Uint8Array[]) => void;
  /** The group's queued items have all been sent. */
  readonly onDrained: (group: string) => void;
  /**
   * The first ping since a restart was answered. A heartbeat now lets the peer compare the clocks.
   */
  readonly onFirstPong: () => void;
}

/**
 * What this server knows about the path to a peer. Both times are 0 until measured.
 */
export interface PeerPath {
  /** The shortest recent round trip. */
  readonly roundTripMillis: number;
  /** The latest round trip, including queues. */
  readonly delayMillis: number;
  /**
   * How far the peer's wall clock is behind the local one, or 0 if unknown. It is at most
   * `maxClockSampleMillis` too high.
   */
  readonly clockBehindMillis: number;
  readonly windowBytes: number;
  /**
   * Whether a response that was awaited this long is lost, given its timeout on a local network.
   */
  isOverdue(waitedMillis: number, timeoutMillis: number): boolean;
  /** How much bulk data the group should post now. 0 while its earlier items are queued. */
  freeBytes(group: string): number;
}

export class PeerChannel implements PeerPath {
  delayMillis = 0;
  clockBehindMillis = 0;
  readonly #deps: PeerChannelDeps;
  readonly #frame: FrameWriter = new FrameWriter();
  readonly #encoder: FrameWriter = new FrameWriter();
  readonly #window: FlowWindow;
  readonly #queue: FragmentQueue;
  readonly #joiner: FragmentJoiner = new FragmentJoiner();
  /** False while the peer is down. Items are then sent at once, instead of being queued. */
  #isPaced = false;
  /**
   * True if everything that was posted has been sent, so that a turn need not examine the frame and
   * the queue.
   */
  #isFlushed = true;
  /** The marks of the unanswered pings, of which the last has the ID `#pingId`. */
  readonly #pings: FlowMark[] = [];
  #pingId: number;
  /**
   * When the last answered ping was sent. The peer wrote every item that arrives now after that
   * time.
   */
  #confirmedMillis = Number.NEGATIVE_INFINITY;
  #hasAnswered = false;
  #bytesSincePing = 0;
  /** The peer's ping that the next heartbeat answers. */
  #unansweredPing: { readonly id: number; readonly millis: number } | null = null;
  #shortest: { current: number; previous: number; sinceMillis: number } | null = null;
  #fragmentMillis = Number.NEGATIVE_INFINITY;

  constructor(deps: PeerChannelDeps) {
    this.#deps = deps;
    this.#window = new FlowWindow(deps.maxWindowBytes, deps.clock);
    this.#queue = new FragmentQueue(deps.incarnation, deps.onDrained);
    this.#pingId = deps.incarnation;
  }

  get roundTripMillis(): number {
    return this.#shortest === null ? 0 : Math.min(this.#shortest.current, this.#shortest.previous);
  }

  get windowBytes(): number {
    return this.#isPaced ? this.#window.bytes : Number.POSITIVE_INFINITY;
  }

  isOverdue(waitedMillis: number, timeoutMillis: number): boolean {
    const hasBacklog = this.#deps.clock.monotonicMillis - this.#fragmentMillis < backlogMillis;
    return waitedMillis >= timeoutMillis + (hasBacklog ? maxQueuedMillis : 2 * this.delayMillis);
  }

  freeBytes(group: string): number {
    if (!this.#isPaced) {
      return Number.POSITIVE_INFINITY;
    }
    // With a full window, the group may still queue one item, which gives it a turn.
    return this.#queue.has(group) ? 0 : Math.max(1, this.#window.freeBytes);
  }

  /** True if `flush` has something to send. */
  get hasPosts(): boolean {
    if (this.#isFlushed) {
      return false;
    }
    return !this.#frame.isEmpty || (!this.#queue.isEmpty && this.#window.freeBytes > 0);
  }

  /** Drops the queued items, because the peer has gone down or come back. */
  restart(isPaced: boolean): void {
    this.#isPaced = isPaced;
    this.#queue.clear();
    this.#window.restart();
    this.#pings.length = 0;
    this.#hasAnswered = false;
    this.delayMillis = this.roundTripMillis;
    if (isPaced) {
      this.#ping(true);
    }
  }

  // --- sending

  post(item: GroupItem): void {
    this.#isFlushed = false;
    const bytes = this.#isPaced ? bulkBytesOf(item) : unordered;
    const lane = item.kind === "response" ? responseLaneOf(item.group) : item.group;
    const fits = this.#queue.isEmpty && this.#window.freeBytes > 0 && bytes <= this.#stepBytes;
    if (bytes === unordered || fits || (bytes === 0 && !this.#queue.has(lane))) {
      this.#add(item, bytes);
    } else {
      this.#encoder.add(item);
      this.#queue.add(lane, fragmentBuffers.concat(this.#encoder.parts));
      this.#encoder.clear(maxIdleBytes);
    }
  }

  postHeartbeat(heartbeat: Heartbeat): void {
    if (this.#frame.isEmpty) {
      this.#frame.clear(maxIdleBytes);
    }
    this.#addControl(heartbeat);
    if (this.#isPaced) {
      this.#answerPing();
      this.#ping(!this.#queue.isEmpty);
    }
  }

  /** Sends the posted items, and as much of the queue as the window allows. */
  flush(): void {
    if (this.#isFlushed) {
      return;
    }
    while (!this.#queue.isEmpty && this.#window.freeBytes > 0) {
      const fragment = this.#queue.take(this.#stepBytes);
      assert(fragment !== null, "no queued item can be sent");
      this.#add(fragment, fragment.bytes.length);
      this.#queue.release();
    }
    this.#isFlushed = this.#queue.isEmpty;
    if (!this.#frame.isEmpty) {
      this.#send();
    }
  }

  /** The largest item that is sent whole, and the interval between pings. */
  get #stepBytes(): number {
    return this.#window.bytes >> 2;
  }

  #add(item: GroupItem | Fragment, bulkBytes: number): void {
    const frame = this.#frame;
    const before = frame.length;
    frame.add(item);
    if (this.#isPaced) {
      // The length omits borrowed bytes.
      const bytes = Math.max(bulkBytes, frame.length - before);
      this.#window.sent(bytes);
      this.#bytesSincePing += bytes;
    }
    if (this.#pingIfDue() || frame.hasBorrowed || frame.length >= maxFrameBytes) {
      this.#send();
    }
  }

  #addControl(item: Heartbeat | Ping | Pong): void {
    this.#isFlushed = false;
    this.#frame.add(item);
  }

  #pingIfDue(): boolean {
    const isDue = this.#isPaced && this.#bytesSincePing >= this.#stepBytes;
    if (isDue) {
      this.#ping(true);
    }
    return isDue;
  }

  #ping(isUrgent: boolean): void {
    this.#bytesSincePing = isUrgent ? 0 : this.#bytesSincePing;
    if (this.#pings.push(this.#window.mark()) > maxPings) {
      this.#pings.shift();
    }
    this.#addControl({ kind: "ping", id: ++this.#pingId, isUrgent });
  }

  #send(): void {
    this.#deps.send(this.#frame.parts);
    this.#frame.clear(maxBusyBytes);
  }

  // --- receiving

  /** Returns the frame that a fragment completes, or null. */
  receive(item: Ping | Pong | Fragment): Uint8Array | null {
    const millis = this.#deps.clock.monotonicMillis;
    if (item.kind === "fragment") {
      this.#fragmentMillis = millis;
      return this.#joiner.add(item);
    }
    if (item.kind === "pong") {
      this.#takePong(item, millis);
    } else {
      this.#unansweredPing = { id: item.id, millis };
      if (item.isUrgent) {
        this.#answerPing();
      }
    }
    return null;
  }

  /** Whether an answered ping proves that the items which arrive now were sent recently. */
  get isInputRecent(): boolean {
    return this.#deps.clock.monotonicMillis - this.#confirmedMillis <= maxClockSampleMillis;
  }

  /**
   * Takes the difference between the local wall clock and a heartbeat's, unless a delay could
   * explain it.
   */
  compareClocks(behindMillis: number): void {
    this.clockBehindMillis = this.isInputRecent
      ? behindMillis
      : Math.min(behindMillis, this.clockBehindMillis);
  }

  #answerPing(): void {
    const ping = this.#unansweredPing;
    if (ping !== null) {
      const replyDelayMillis = Math.floor(this.#deps.clock.monotonicMillis - ping.millis);
      this.#addControl({ kind: "pong", id: ping.id, replyDelayMillis });
      this.#unansweredPing = null;
      if (!this.#hasAnswered) {
        this.#hasAnswered = true;
        this.#deps.onFirstPong();
      }
    }
  }

  #takePong({ id, replyDelayMillis }: Pong, now: number): void {
    const count = this.#pings.length - (this.#pingId - id);
    const mark = this.#pings[count - 1];
    if (mark === undefined) {
      return;
    }
    this.#pings.splice(0, count);
    this.#confirmedMillis = mark.sentMillis;
    const millis = Math.min(
      maxRoundTripMillis,
      Math.max(0, now - mark.sentMillis - replyDelayMillis),
    );
    this.delayMillis = millis;
    this.#window.confirm(mark, millis);
    this.#pingIfDue();
    const shortest = this.#shortest;
    if (shortest === null || now - shortest.sinceMillis >= distanceMillis) {
      this.#shortest = { current: millis, previous: shortest?.current ?? millis, sinceMillis: now };
    } else {
      shortest.current = Math.min(shortest.current, millis);
    }
  }
}

/**
 * Responses have their own queue, so that a repair does not delay the log of its group. No group
 * has a space in its name.
 */
export function responseLaneOf(group: string): string {
  return `${group} `;
}

/** Stands for the size of a control item, which may pass the queued items of its group. */
const unordered = -1;

function bulkBytesOf(item: GroupItem): number {
  if (item.kind !== "message") {
    return "bytes" in item ? item.bytes.length : unordered;
  }
  const { message } = item;
  if (message.kind !== "append" && message.kind !== "fetched") {
    return message.kind === "timeoutNow" ? 0 : unordered;
  }
  return sizeOf(message.entries);
}
