// Implements a simple model of a pull consumer with maps, lists and linear scans. The real consumer
// must agree with it.

export interface ModelMessage {
  readonly sequence: number;
  readonly subject: string;
}

export interface ModelRules {
  readonly ackPolicy: "explicit" | "all" | "none";
  readonly waitMillis: number;
  readonly backoffMillis: readonly number[];
  readonly maxDeliver: number;
  readonly maxAckPending: number;
  readonly maxWaiting: number;
  /** Null matches all subjects. */
  readonly filter: string | null;
}

interface Waiting {
  readonly sequence: number;
  readonly consumer: number;
  deliveries: number;
  time: number;
  /** The position in the redelivery queue, or null if the message is not queued. */
  queued: number | null;
}

interface Request {
  readonly noWait: boolean;
  /** Infinity if the request never expires. */
  readonly expiresAt: number;
  left: number;
  delivered: number;
}

const grace = 1;

/** The delivered sequences, the ack floor and the pending messages. */
class Position {
  pending: readonly Waiting[] = [];
  deliveredConsumer = 0;
  deliveredStream = 0;
  floorConsumer = 0;
  floorStream = 0;

  /** Drops a pending message without moving the ack floor. */
  giveUp(sequence: number): void {
    this.pending = this.pending.filter((waiting) => waiting.sequence !== sequence);
  }

  acknowledge(sequence: number): void {
    const waiting = this.pending.find((other) => other.sequence === sequence);
    if (waiting === undefined) {
      return;
    }
    this.giveUp(sequence);
    const [next] = this.pending;
    if (next === undefined) {
      this.floorConsumer = this.deliveredConsumer;
      this.floorStream = this.deliveredStream;
    } else if (waiting.consumer === this.floorConsumer + 1 && next.sequence > sequence) {
      this.floorConsumer = next.consumer - 1;
      this.floorStream = next.sequence - 1;
    }
  }

  isAboveFloor(sequence: number, consumer: number): boolean {
    return consumer > this.floorConsumer && sequence > this.floorStream;
  }

  acknowledgeAll(sequence: number, consumer: number): void {
    if (this.isAboveFloor(sequence, consumer)) {
      this.pending = this.pending.filter((waiting) => waiting.sequence > sequence);
      this.floorConsumer = consumer;
      this.floorStream = sequence;
    }
  }
}

export class ConsumerModel {
  readonly rules: ModelRules;
  readonly messages: ModelMessage[] = [];
  now: number;
  lastSequence = 0;
  /** The messages sent to clients. */
  told: string[] = [];
  exceeded: number[] = [];
  requests: Request[] = [];
  #position: Position = new Position();
  /**
   * The position that a restart recovers. It includes a removal only once the stream has synced
   * that, so its ack floor can differ from the one in memory.
   */
  readonly #stored: Position = new Position();
  /** The pending messages that were removed since the stream's last sync. */
  #unsyncedRemovals: number[] = [];
  #queueTurn = 0;

  constructor(rules: ModelRules, now: number) {
    this.rules = rules;
    this.now = now;
  }

  store(subject: string): void {
    this.lastSequence++;
    this.messages.push({ sequence: this.lastSequence, subject });
  }

  sync(): void {
    for (const sequence of this.#unsyncedRemovals.splice(0)) {
      this.#stored.acknowledge(sequence);
    }
    this.serve();
  }

  pull(batch: number, noWait: boolean, expiresMillis: number): void {
    const there = this.left().length + this.#pending.filter(({ queued }) => queued !== null).length;
    if (noWait && there === 0 && expiresMillis === 0) {
      this.told.push("404 No Messages");
      return;
    }
    const wanted = this.requests.reduce((sum, { left }) => sum + left, 0);
    if (noWait && there > 0 && there < wanted) {
      this.told.push("408 Requests Pending");
      return;
    }
    if (this.requests.length >= this.rules.maxWaiting) {
      this.told.push("409 Exceeded MaxWaiting");
      return;
    }
    this.requests.push({
      noWait,
      expiresAt: expiresMillis === 0 ? Number.POSITIVE_INFINITY : this.now + expiresMillis,
      left: batch,
      delivered: 0,
    });
    this.serve();
  }

  ack(sequence: number, acknowledged: number): void {
    if (this.rules.ackPolicy === "none" || sequence > this.#position.deliveredStream) {
      return;
    }
    const later = this.#pending.filter((one) => one.sequence > sequence);
    const consumer =
      sequence === this.#position.deliveredStream
        ? this.#position.deliveredConsumer
        : (this.#find(sequence)?.consumer ??
          Math.min(acknowledged, ...later.map((one) => one.consumer - 1)));
    // The last open message takes the ack floor past the later ones, which have been removed.
    const isLastOpen =
      this.#pending.length === 1 &&
      this.#find(sequence) !== undefined &&
      this.exceeded.length === 0 &&
      sequence < this.#position.deliveredStream;
    if (this.rules.ackPolicy === "explicit" || isLastOpen) {
      this.exceeded = this.exceeded.filter((other) => other !== sequence);
      this.#letGo(sequence);
    } else if (this.#position.isAboveFloor(sequence, consumer)) {
      this.exceeded = this.exceeded.filter((other) => other > sequence);
      this.#record((position) => position.acknowledgeAll(sequence, consumer));
    } else {
      for (const waiting of this.#pending.filter((one) => one.sequence <= sequence)) {
        this.#letGo(waiting.sequence);
      }
    }
    this.serve();
  }

  nak(sequence: number, deliveries: number, delayMillis: number | null): void {
    const waiting = this.#find(sequence);
    const isLast = waiting?.deliveries === this.rules.maxDeliver;
    if (waiting === undefined || (isLast && deliveries < waiting.deliveries)) {
      return;
    }
    if (delayMillis === null || isLast) {
      this.#again(waiting);
    } else {
      waiting.queued = null;
      waiting.time = this.now + delayMillis - this.#waitOf(waiting);
    }
    this.serve();
  }

  progress(sequence: number): void {
    const waiting = this.#find(sequence);
    if (waiting !== undefined) {
      waiting.queued = null;
      waiting.time = this.now;
    }
  }

  remove(sequence: number): void {
    const at = this.messages.findIndex((other) => other.sequence === sequence);
    const [message] = at === -1 ? [] : this.messages.splice(at, 1);
    if (message !== undefined && this.#isWanted(message)) {
      this.exceeded = this.exceeded.filter((other) => other !== sequence);
      if (this.#find(sequence) !== undefined) {
        this.#position.acknowledge(sequence);
        this.#unsyncedRemovals.push(sequence);
      }
      this.serve();
    }
  }

  advance(millis: number): void {
    const until = this.now + millis;
    for (let next = this.#nextEvent(); next <= until; next = this.#nextEvent()) {
      this.now = Math.max(this.now, next);
      this.#happen();
    }
    this.now = until;
  }

  /** A restart drops pull requests and puts the pending redeliveries in order. */
  restart(): void {
    const position = Object.assign(new Position(), this.#stored);
    this.#position = position;
    this.#unsyncedRemovals = [];
    // The removed messages at the stream's start are passed again at every restart.
    const first = this.messages[0]?.sequence ?? this.lastSequence + 1;
    for (const { sequence } of position.pending) {
      if (sequence < first) {
        position.acknowledge(sequence);
      } else if (!this.messages.some((message) => message.sequence === sequence)) {
        this.#letGo(sequence);
      }
    }
    if (position.deliveredStream < first - 1) {
      position.deliveredStream = first - 1;
      position.floorStream = first - 1;
      position.floorConsumer = position.deliveredConsumer;
    }
    this.requests = [];
    for (const waiting of this.#pending) {
      waiting.queued = null;
    }
    this.#happen();
  }

  left(): readonly ModelMessage[] {
    return this.messages.filter(
      (message) => message.sequence > this.#position.deliveredStream && this.#isWanted(message),
    );
  }

  get status(): string {
    const redelivered =
      this.rules.maxDeliver === 1
        ? 0
        : this.exceeded.length + this.#pending.filter(({ deliveries }) => deliveries > 1).length;
    return JSON.stringify({
      delivered: [this.#position.deliveredConsumer, this.#position.deliveredStream],
      floor: [this.#position.floorConsumer, this.#position.floorStream],
      ackPending: this.#pending.length,
      redelivered,
      pending: this.left().length,
      waiting: this.requests.length,
    });
  }

  serve(): void {
    for (;;) {
      const [request] = this.requests;
      if (request === undefined) {
        return;
      }
      const [again] = this.#pending
        .filter(({ queued }) => queued !== null)
        .sort((one, other) => (one.queued ?? 0) - (other.queued ?? 0));
      const [fresh] = this.left();
      if (again !== undefined) {
        again.deliveries++;
        again.time = this.now;
        again.queued = null;
        this.#tell(again.sequence, again.deliveries, this.left().length);
      } else if (this.#isFull) {
        return;
      } else if (fresh === undefined) {
        this.#ranDry();
        return;
      } else {
        this.#deliver(fresh);
      }
      this.#served(request);
    }
  }

  get #pending(): readonly Waiting[] {
    return this.#position.pending;
  }

  get #isFull(): boolean {
    const { maxAckPending } = this.rules;
    return maxAckPending > 0 && this.#pending.length >= maxAckPending;
  }

  /** Applies a change in memory and to the stored position. */
  #record(change: (position: Position) => void): void {
    change(this.#position);
    change(this.#stored);
  }

  #deliver({ sequence }: ModelMessage): void {
    this.#record((position) => {
      position.deliveredStream = sequence;
    });
    this.#tell(sequence, 1, this.left().length);
    const consumer = this.#position.deliveredConsumer;
    const waiting = { sequence, consumer, deliveries: 1, time: this.now, queued: null };
    this.#record((position) => {
      if (this.rules.ackPolicy === "none") {
        position.floorConsumer = consumer;
        position.floorStream = sequence;
      } else {
        position.pending = [...position.pending, waiting];
      }
    });
  }

  #tell(sequence: number, deliveries: number, pending: number): void {
    this.#record((position) => position.deliveredConsumer++);
    this.told.push(`${deliveries}.${sequence}.${this.#position.deliveredConsumer}.${pending}`);
  }

  #served(request: Request): void {
    request.left--;
    request.delivered++;
    this.requests.shift();
    if (request.left > 0) {
      this.requests.push(request);
    }
  }

  #ranDry(): void {
    for (const request of [...this.requests]) {
      const isEnded = request.expiresAt === Number.POSITIVE_INFINITY || request.delivered > 0;
      if (request.noWait && isEnded) {
        this.told.push("404 No Messages");
        this.requests = this.requests.filter((other) => other !== request);
      }
    }
  }

  #letGo(sequence: number): void {
    if (this.#find(sequence) !== undefined) {
      this.#record((position) => position.acknowledge(sequence));
    }
  }

  #again(waiting: Waiting): void {
    const { maxDeliver } = this.rules;
    if (maxDeliver > 0 && waiting.deliveries >= maxDeliver) {
      this.exceeded.push(waiting.sequence);
      this.#record((position) => position.giveUp(waiting.sequence));
    } else if (waiting.queued === null) {
      this.#queueTurn++;
      waiting.queued = this.#queueTurn;
      waiting.time = Math.min(waiting.time, this.now - this.#waitOf(waiting));
    }
  }

  #waitOf({ deliveries }: Waiting): number {
    const { backoffMillis, waitMillis } = this.rules;
    const step = Math.min(deliveries, backoffMillis.length) - 1;
    return (backoffMillis[step] ?? waitMillis) + grace;
  }

  #dueOf(waiting: Waiting): number {
    return waiting.queued === null
      ? waiting.time + this.#waitOf(waiting)
      : Number.POSITIVE_INFINITY;
  }

  #nextEvent(): number {
    return Math.min(
      ...this.requests.map(({ expiresAt }) => expiresAt),
      ...this.#pending.map((waiting) => this.#dueOf(waiting)),
    );
  }

  #happen(): void {
    for (const request of [...this.requests]) {
      if (request.expiresAt <= this.now) {
        this.told.push(`408 Request Timeout ${request.left}`);
        this.requests = this.requests.filter((other) => other !== request);
      }
    }
    for (const waiting of [...this.#pending]) {
      if (this.#dueOf(waiting) <= this.now) {
        this.#again(waiting);
      }
    }
    this.serve();
  }

  #find(sequence: number): Waiting | undefined {
    return this.#pending.find((waiting) => waiting.sequence === sequence);
  }

  #isWanted({ subject }: ModelMessage): boolean {
    return this.rules.filter === null || subject === this.rules.filter;
  }
}
