// Simulates one direction of the network path between two machines. The link has latency, may lead
// over a line of limited bandwidth, and can be cut. Data sent during a cut is delayed, as if TCP
// retransmitted it until it got through.

import { minWindowBytes, type SimulatedLine } from "./simulated-line.ts";
import type { SimulatedRandom } from "./simulated-random.ts";
import type { SimulatedTime } from "./simulated-time.ts";

/** How long TCP retransmits before giving up. The Linux default is about 15 minutes. */
export const timeoutMillis = 60_000;

export class SimulatedLink {
  /** The minimum latency. `jitterMillis` is the maximum random addition to it. */
  delayMillis = 0;
  jitterMillis = 0;
  /** The bottleneck, which other links may share. Null means unlimited bandwidth. */
  line: SimulatedLine | null = null;
  #isCut = false;
  readonly #waiting: Set<SimulatedFlow> = new Set();
  readonly time: SimulatedTime;
  readonly #random: SimulatedRandom;

  constructor(time: SimulatedTime, random: SimulatedRandom) {
    this.time = time;
    this.#random = random;
  }

  get isCut(): boolean {
    return this.#isCut;
  }

  cut(): void {
    this.#isCut = true;
  }

  heal(): void {
    this.#isCut = false;
    const flows = [...this.#waiting];
    this.#waiting.clear();
    for (const flow of flows) {
      flow.retransmitBlocked();
    }
  }

  /** Draws the latency for the next segment. */
  get latency(): number {
    return this.delayMillis + (this.jitterMillis > 0 ? this.#random.below(this.jitterMillis) : 0);
  }

  addBlocked(flow: SimulatedFlow): void {
    this.#waiting.add(flow);
  }

  release(flow: SimulatedFlow): void {
    this.#waiting.delete(flow);
  }
}

interface Segment {
  readonly due: number;
  readonly arrive: () => void;
}

/** The ordered segments that one end of a connection sends. */
export class SimulatedFlow {
  /** Called when nothing got through within the TCP timeout. */
  onStuck: () => void = () => undefined;
  readonly #link: SimulatedLink;
  readonly #segments: Segment[] = [];
  /** The socket's send buffer: segments that wait for space in the line's queue. */
  readonly #unsent: { readonly bytes: number; readonly arrive: () => void }[] = [];
  #isQueueFull = false;
  #lastDue = 0;
  #stuckTimer: Disposable | null = null;

  constructor(link: SimulatedLink) {
    this.#link = link;
  }

  get windowBytes(): number {
    return this.#link.line?.windowBytes ?? minWindowBytes;
  }

  get packetBytes(): number {
    return this.#link.line?.packetBytes ?? Number.POSITIVE_INFINITY;
  }

  send(arrive: () => void, bytes = 0): void {
    this.#unsent.push({ bytes, arrive });
    this.#transmitUnsent();
  }

  /** Sends a TCP acknowledgement, which passes the send buffer but not the line's queue. */
  acknowledge(arrive: () => void): void {
    this.#transmit(arrive, this.#link.line?.enqueue(0, this.#link.time.monotonicMillis()) ?? 0);
  }

  #transmitUnsent(): void {
    const { line, time } = this.#link;
    while (!this.#isQueueFull && (line === null || this.#stuckTimer === null)) {
      const next = this.#unsent.shift();
      if (next === undefined) {
        return;
      }
      const queuedMillis = line?.enqueue(next.bytes, time.monotonicMillis()) ?? 0;
      this.#transmit(next.arrive, queuedMillis);
      if (line !== null && queuedMillis > line.queueMillis) {
        this.#isQueueFull = true;
        time.after(queuedMillis - line.queueMillis, () => {
          this.#isQueueFull = false;
          this.#transmitUnsent();
        });
      }
    }
  }

  /** Empties the send buffer, as a reset does. */
  discardUnsent(): void {
    this.#unsent.length = 0;
  }

  #transmit(arrive: () => void, queuedMillis: number): void {
    const sent = this.#link.time.monotonicMillis() + queuedMillis;
    const due = Math.max(this.#lastDue, sent + this.#link.latency);
    this.#lastDue = due;
    this.#segments.push({ due, arrive });
    if (this.#segments.length === 1) {
      this.#arm(due);
    }
  }

  /** The sender has given up: a segment that is delayed by a cut is never sent again. */
  abandonIfBlocked(): boolean {
    const isBlocked = this.#stuckTimer !== null;
    if (isBlocked) {
      this.#stuckTimer?.[Symbol.dispose]();
      this.#stuckTimer = null;
      this.#link.release(this);
    }
    return isBlocked;
  }

  /**
   * Drops the segments that a cut delays, as a reset empties the send queue. Later segments are
   * sent as usual.
   */
  discardBlocked(): void {
    if (this.abandonIfBlocked()) {
      this.#segments.length = 0;
    }
  }

  /** Retransmits the blocked segments after the link is restored. */
  retransmitBlocked(): void {
    this.#stuckTimer?.[Symbol.dispose]();
    this.#stuckTimer = null;
    this.#arm(this.#link.time.monotonicMillis() + this.#link.latency);
    this.#transmitUnsent();
  }

  #arm(due: number): void {
    const { time } = this.#link;
    time.after(due - time.monotonicMillis(), () => {
      if (this.#link.isCut) {
        this.#link.addBlocked(this);
        this.#stuckTimer = time.after(timeoutMillis, () => this.onStuck());
        return;
      }
      this.#segments[0]?.arrive();
      this.#segments.shift();
      const [next] = this.#segments;
      if (next !== undefined) {
        this.#arm(Math.max(next.due, time.monotonicMillis()));
      }
    });
  }
}
