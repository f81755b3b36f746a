// Which stream a mirror follows, and how its own sequences relate to those of that stream: they are the same until another
// stream, or a former state of it, takes the origin's place. Then what comes is put behind what is here.

import type { StreamCore } from "../stream-features.ts";
import type { OriginJournal } from "./origin-journal.ts";

interface Place {
  readonly identity: string;
  readonly offset: number;
  readonly isNear: boolean;
}

/** Of what is written down; null: nothing is known. */
function placeIn(state: readonly unknown[]): Place | null {
  // The first two are for sources, which a stream may have when it is a mirror no more.
  const [, , place] = state;
  const [identity, offset, near]: unknown[] = Array.isArray(place) ? place : [];
  return typeof identity === "string" && typeof offset === "number"
    ? { identity, offset, isNear: near === 1 }
    : null;
}

/** Whether the other replicas of a mirror may answer in its origin's place: it was close behind once, and has the same sequences. */
export function isCopyIn(state: readonly unknown[]): boolean {
  const place = placeIn(state);
  return place?.isNear === true && place.offset === 0;
}

export class MirrorPosition {
  readonly #core: StreamCore;
  readonly #journal: OriginJournal;
  #identity = "";
  #offset = 0;
  #isNear = false;

  constructor(core: StreamCore, journal: OriginJournal) {
    this.#core = core;
    this.#journal = journal;
    const place = placeIn(journal.state);
    if (place !== null) {
      this.#identity = place.identity;
      this.#offset = place.offset;
      this.#isNear = place.isNear;
    }
  }

  /** "" is not known. */
  get identity(): string {
    return this.#identity;
  }

  /** By so much a sequence here is above that of the origin. */
  get offset(): number {
    return this.#offset;
  }

  /** Since it began to follow this stream it was close behind once. */
  get isNear(): boolean {
    return this.#isNear;
  }

  /** The other replicas are to know it. */
  reached(): void {
    if (!this.#isNear) {
      this.#isNear = true;
      this.#write();
    }
  }

  identified(identity: string): void {
    if (identity !== this.#identity) {
      this.#identity = identity;
      this.#write();
    }
  }

  /** Written down before onDone: a restart between would take other messages for the next ones. */
  restart(offset: number, onDone: () => void): void {
    this.#identity = "";
    this.#offset = offset;
    this.#isNear = false;
    this.#write(onDone);
  }

  #write(onDone: () => void = (): void => {}): void {
    const near = this.#isNear ? [1] : [];
    const state = [0, [], [this.#identity, this.#offset, ...near]];
    this.#core.propose({ kind: "origins", state }, () => this.#journal.whenDurable(onDone));
  }
}
