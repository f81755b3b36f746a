// Records what one stream has acknowledged and delivered, and checks later observations against
// that. Bodies are unique and begin with the message id, so that a message can be recognized
// anywhere.

import type { StreamRules } from "./stream-rules.ts";

/** An upper bound on a message's stored size beyond its body. */
const maxOverhead = 150;
const longestBody = 5100;
/** An expired message must be removed within this time. */
const timeoutMillis = 3000;

export interface Published {
  readonly subject: string;
  readonly body: string;
}

export interface Seen extends Published {
  readonly sequence: number;
}

interface Asked {
  /** The server run in which the message was first published, and the time. */
  readonly life: number;
  readonly millis: number;
  /** The time of the latest retry. */
  lastMillis: number;
}

export class StreamLedger {
  readonly #rules: StreamRules;
  /** The message at each sequence that was acknowledged or consumed. It must never change. */
  readonly #known: Map<number, Seen> = new Map();
  readonly #sequenceOf: Map<string, number> = new Map();
  readonly #asked: Map<string, Asked> = new Map();
  /** Maps each body in an atomic batch to the whole batch. */
  readonly #batches: Map<string, readonly Published[]> = new Map();
  readonly #now: () => number;
  /** Sequences whose removal was requested, including by an acknowledgement. */
  readonly #mayBeGone: Set<number> = new Set();
  /** Sequences that every consumer retaining them may have acknowledged. */
  readonly #mayBeDone: Set<number> = new Set();
  readonly #isGone: Set<number> = new Set();
  /** The number of the current server run. */
  life = 0;
  /** The latest server run in which the ids of removed messages may have been lost. */
  #forgetfulLife = 0;
  #purgeAskedBelow = 0;
  #purgedBelow = 0;
  #last = 0;

  constructor(rules: StreamRules, now: () => number) {
    this.#rules = rules;
    this.#now = now;
  }

  get last(): number {
    return this.#last;
  }

  get known(): ReadonlyMap<number, Seen> {
    return this.#known;
  }

  publishing(body: string): void {
    const asked = this.#asked.get(body);
    const now = this.#now();
    if (asked === undefined) {
      this.#asked.set(body, { life: this.life, millis: now, lastMillis: now });
    } else {
      asked.lastMillis = now;
    }
  }

  /** Registers a batch, whose messages must be stored consecutively or not at all. */
  publishingBatch(batch: readonly Published[]): void {
    for (const { body } of batch) {
      this.publishing(body);
      this.#batches.set(body, batch);
    }
  }

  /** Resets the ledger because the process ended and the stream was stored in memory. */
  forget(): void {
    this.mayForgetIds();
    this.#known.clear();
    this.#sequenceOf.clear();
    this.#mayBeGone.clear();
    this.#mayBeDone.clear();
    this.#isGone.clear();
    this.#purgeAskedBelow = 0;
    this.#purgedBelow = 0;
    this.#last = 0;
  }

  /** Called after a power loss, a disk failure or a large purge. */
  mayForgetIds(): void {
    this.#forgetfulLife = this.life;
  }

  /** Records a message that the stream acknowledged or that a consumer received. */
  promised(how: string, seen: Seen): void {
    for (const one of this.#batchAround(seen)) {
      this.#promised(how, one);
    }
  }

  /** Returns the messages of its batch with their sequences. A single message is a batch of one. */
  #batchAround(seen: Seen): readonly Seen[] {
    const batch = this.#batches.get(seen.body) ?? [seen];
    const first = seen.sequence - batch.findIndex(({ body }) => body === seen.body);
    return batch.map(({ subject, body }, at) => ({ sequence: first + at, subject, body }));
  }

  #promised(how: string, seen: Seen): void {
    const { sequence, subject, body } = seen;
    const before = this.#known.get(sequence);
    if (before !== undefined && before.body !== body) {
      fail(`${how}: sequence ${sequence} was ${idOf(before.body)} and is ${idOf(body)}`);
    }
    const other = this.#sequenceOf.get(body);
    const askedIn = this.#asked.get(body)?.life ?? 0;
    const isForgotten =
      other !== undefined &&
      (this.#isOld(body) || (askedIn <= this.#forgetfulLife && this.mayBeMissing(other)));
    if (other !== undefined && other !== sequence && !isForgotten) {
      fail(`${how}: ${idOf(body)} is at ${sequence}, and was at ${other}`);
    }
    if (!this.#asked.has(body)) {
      fail(`${how}: nobody published ${body.slice(0, 40)} on ${subject}`);
    }
    this.#known.set(sequence, seen);
    this.#sequenceOf.set(body, sequence);
    this.#last = Math.max(this.#last, sequence);
  }

  removing(sequence: number): void {
    this.#mayBeGone.add(sequence);
  }

  done(sequence: number): void {
    this.#mayBeDone.add(sequence);
  }

  removed(sequence: number): void {
    this.#isGone.add(sequence);
  }

  purging(below: number): void {
    this.#purgeAskedBelow = Math.max(this.#purgeAskedBelow, below);
  }

  purged(below: number): void {
    this.#purgedBelow = Math.max(this.#purgedBelow, below);
  }

  /**
   * A snapshot to check a later read against. Messages acknowledged after the snapshot need not
   * appear in that read.
   */
  get expected(): readonly Seen[] {
    return [...this.#known.values()].filter(
      ({ sequence }) => !(this.#maybeRemoved(sequence) || this.#mayBeDone.has(sequence)),
    );
  }

  get gone(): ReadonlySet<number> {
    return new Set(this.#isGone);
  }

  get goneBelow(): number {
    return this.#purgedBelow;
  }

  /**
   * Checks the stream's contents against the messages that were acknowledged when the read began.
   */
  check(
    contents: readonly Seen[],
    before: Pick<StreamLedger, "expected" | "gone" | "goneBelow">,
  ): void {
    const found = new Map(contents.map((seen) => [seen.sequence, seen]));
    const bodies = new Set<string>();
    for (const { sequence, body } of contents) {
      const known = this.#known.get(sequence);
      if (known !== undefined && known.body !== body) {
        fail(`sequence ${sequence} was promised to be ${idOf(known.body)}, and is ${idOf(body)}`);
      }
      if (bodies.has(body)) {
        fail(`${idOf(body)} is stored twice`);
      }
      if (!this.#asked.has(body)) {
        fail(`sequence ${sequence} holds what nobody published: ${body.slice(0, 40)}`);
      }
      if (before.gone.has(sequence) || sequence < before.goneBelow) {
        fail(`sequence ${sequence} was removed, and is back`);
      }
      bodies.add(body);
      this.#last = Math.max(this.#last, sequence);
    }
    this.#checkBatches(contents, found);
    for (const { sequence, body } of before.expected) {
      if (!(found.has(sequence) || this.mayBeMissing(sequence))) {
        fail(`sequence ${sequence} is lost: ${idOf(body)} of ${this.#last}`);
      }
    }
  }

  /** Checks that each batch is complete, except for messages that may have been removed. */
  #checkBatches(contents: readonly Seen[], found: ReadonlyMap<number, Seen>): void {
    for (const seen of contents) {
      for (const one of this.#batchAround(seen)) {
        const other = found.get(one.sequence);
        if (other === undefined ? !this.#mayMiss(one) : other.body !== one.body) {
          fail(`${idOf(seen.body)} is at ${seen.sequence} without ${idOf(one.body)} of its batch`);
        }
      }
    }
  }

  /** Whether the message may have been deleted, acknowledged or displaced by newer ones. */
  mayBeMissing(sequence: number): boolean {
    return this.#mayMiss(this.#known.get(sequence) ?? { sequence, subject: "", body: "" });
  }

  #mayMiss(seen: Seen): boolean {
    return this.#mayBeDone.has(seen.sequence) || this.#maySkip(seen);
  }

  /**
   * Like `mayBeMissing`, except that acknowledgements by other consumers do not allow a consumer to
   * skip the message.
   */
  mayBeSkipped(sequence: number): boolean {
    return this.#maySkip(this.#known.get(sequence) ?? { sequence, subject: "", body: "" });
  }

  #maySkip({ sequence, subject, body }: Seen): boolean {
    const { maxMessages, maxPerSubject, maxBytes, discard } = this.#rules;
    if (this.#maybeRemoved(sequence) || this.#isOld(body)) {
      return true;
    }
    if (discard === "new") {
      return false;
    }
    if (maxBytes > 0 && this.#bytesFrom(sequence) > maxBytes) {
      return true;
    }
    if (maxMessages > 0 && this.#last - sequence >= maxMessages) {
      return true;
    }
    return maxPerSubject > 0 && this.#newerOnSubject(sequence, subject) >= maxPerSubject;
  }

  #isOld(body: string): boolean {
    const { maxAgeMillis } = this.#rules;
    const asked = this.#asked.get(body)?.millis ?? Number.POSITIVE_INFINITY;
    return maxAgeMillis > 0 && this.#now() - asked >= maxAgeMillis;
  }

  #isTooOld(body: string): boolean {
    const { maxAgeMillis } = this.#rules;
    const asked = this.#asked.get(body)?.lastMillis ?? Number.POSITIVE_INFINITY;
    return maxAgeMillis > 0 && this.#now() - asked >= maxAgeMillis + timeoutMillis;
  }

  /** An upper bound, because the contents of some sequences are unknown. */
  #bytesFrom(sequence: number): number {
    let bytes = (this.#last - sequence + 1) * (longestBody + maxOverhead);
    for (const other of this.#known.values()) {
      bytes -= other.sequence >= sequence ? longestBody - other.body.length : 0;
    }
    return bytes;
  }

  #maybeRemoved(sequence: number): boolean {
    return this.#mayBeGone.has(sequence) || sequence < this.#purgeAskedBelow;
  }

  /** An upper bound, because the contents of some sequences are unknown. */
  #newerOnSubject(sequence: number, subject: string): number {
    let newer = this.#last - sequence;
    for (const other of this.#known.values()) {
      newer -= other.sequence > sequence && other.subject !== subject ? 1 : 0;
    }
    return newer;
  }

  /** Valid only if nothing was stored while the contents were read. */
  checkLimits(contents: readonly Seen[]): void {
    const { maxMessages, maxPerSubject, maxBytes } = this.#rules;
    const bytes = contents.reduce((sum, { body }) => sum + body.length, 0);
    if (maxBytes > 0 && bytes > maxBytes) {
      fail(`bodies of ${bytes} bytes are kept, ${maxBytes} are allowed`);
    }
    const tooOld = contents.find(({ body }) => this.#isTooOld(body));
    if (tooOld !== undefined) {
      fail(`sequence ${tooOld.sequence} is too old, and there`);
    }
    if (maxMessages > 0 && contents.length > maxMessages) {
      fail(`${contents.length} messages are kept, ${maxMessages} are allowed`);
    }
    const counts = new Map<string, number>();
    for (const { subject } of contents) {
      counts.set(subject, (counts.get(subject) ?? 0) + 1);
    }
    if (maxPerSubject > 0 && Math.max(0, ...counts.values()) > maxPerSubject) {
      fail(`more than ${maxPerSubject} messages are kept on a subject`);
    }
  }
}

/** Returns the message id with which a body begins. */
export function idOf(body: string): string {
  return body.split(" ")[0] ?? "";
}

export class BrokenPromise extends Error {}

export function fail(text: string): never {
  throw new BrokenPromise(text);
}
