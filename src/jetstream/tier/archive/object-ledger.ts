// Tracks what becomes of each object of one uploader's stream. An object is in use while the store
// or the newest archived state lists it, is then retired for `deletion_delay`, and is finally
// deleted. One that may contain an erased message is never retired.

import { SequenceSet } from "../../../base/sequence-set.ts";
import type { SequenceView } from "../../store/store-integrity.ts";
import type { RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { positionOf } from "../local/remote-messages.ts";
import type { RetiredObject } from "./manifest.ts";
import { RetiredObjects } from "./retired-objects.ts";

export type Span = Pick<RemoteObject, "name" | "firstSequence" | "lastSequence">;
type TierView = Pick<StoreTier, "objects" | "pendingErasures" | "lastErasedSequence">;

export class ObjectLedger {
  readonly retired: RetiredObjects = new RetiredObjects();
  /** Objects to delete unless they are in use or retired. */
  readonly suspects: Set<string> = new Set();
  /** The condemned objects that wait for their deletion. No deleted copy may keep them. */
  readonly urgent: Set<string> = new Set();
  /** The object that is being written. */
  uploading: string | null = null;
  readonly #tier: TierView;
  /** The committed objects that were in use at the last review, or were committed since. */
  readonly #used: Map<string, Span> = new Map();
  /**
   * The objects in `#used` that must leave the manifest and the bucket as soon as the store has
   * dropped them.
   */
  readonly #condemned: Map<string, Span> = new Map();
  /** The erased messages that have not been compared with the objects yet. */
  readonly #erased: SequenceSet = new SequenceSet();

  constructor(tier: TierView) {
    this.#tier = tier;
    this.#use(tier.objects);
    const pending = tier.pendingErasures;
    for (let at = pending.nextPresent(0); at >= 0; at = pending.nextPresent(at + 1)) {
      this.#erased.add(at);
    }
  }

  /**
   * The number of objects that the store has dropped, and that are neither retired nor known to be
   * deleted.
   */
  get pendingDeletions(): number {
    const unknown = this.suspects.values().filter((name) => !this.isKept(name));
    return unknown.reduce((count) => count + 1, this.#used.size - this.#tier.objects.length);
  }

  /** Whether one of these objects is condemned, and the store has dropped it. */
  hasCondemned(objects: readonly RemoteObject[]): boolean {
    this.#compareErasures();
    const isListed = ({ name, firstSequence }: Span): boolean =>
      objects[positionOf(objects, firstSequence)]?.name === name;
    return this.#condemned.values().some((object) => isListed(object) && !this.#isInStore(object));
  }

  isKept(name: string): boolean {
    return this.#used.has(name) || this.retired.has(name) || name === this.uploading;
  }

  erased(sequence: number): void {
    this.#erased.add(sequence);
  }

  condemn(object: Span): void {
    if (this.#used.has(object.name)) {
      this.#condemned.set(object.name, object);
    }
  }

  /** Ends an upload. `committed` is null if the stream does not have the object, and never will. */
  settle(committed: RemoteObject | null): void {
    if (committed !== null) {
      this.#use([committed]);
    } else if (this.uploading !== null) {
      this.suspects.add(this.uploading);
    }
    this.uploading = null;
    this.#compareErasures();
  }

  /**
   * Takes over the objects of an earlier uploader's manifest. If an erasure may be the reason why
   * the store has dropped one of them since, that object is deleted without a delay, and so are the
   * retired objects in its range.
   */
  inherit(listed: readonly RemoteObject[], retired: readonly RetiredObject[]): void {
    const { lastErasedSequence } = this.#tier;
    const dropped = listed.filter(
      (object) => object.firstSequence <= lastErasedSequence && !this.#isInStore(object),
    );
    this.#use(listed);
    for (const object of dropped) {
      this.condemn(object);
    }
    // A store that was put back from a copy may use retired objects again.
    for (const object of retired.filter(({ name }) => !this.#used.has(name))) {
      const next = dropped[positionOf(dropped, object.firstSequence)];
      if (next === undefined || next.firstSequence > object.lastSequence) {
        this.retired.add(object);
      } else {
        this.#discard([object.name]);
      }
    }
  }

  /**
   * Retires the objects that neither the store nor one of these lists has, and ends the retirement
   * of those that are due. Returns the objects that may be deleted once a root with this outcome is
   * written.
   */
  review(
    lists: readonly (readonly RemoteObject[])[],
    nowMillis: number,
    delayMillis: number,
  ): readonly string[] {
    this.#compareErasures();
    const inUse = new Set<string>();
    for (const objects of [this.#tier.objects, ...lists]) {
      for (const { name } of objects) {
        inUse.add(name);
      }
    }
    this.#use(this.#tier.objects);
    // The store uses a dropped object again if it finds that the object's messages were lost, not
    // removed.
    if (this.#tier.objects.some(({ name }) => this.retired.has(name))) {
      this.retired.take(({ name }) => inUse.has(name));
    }
    for (const { name, firstSequence, lastSequence } of this.#used.values()) {
      if (inUse.has(name)) {
        continue;
      }
      this.#used.delete(name);
      if (this.#condemned.delete(name)) {
        this.#discard([name]);
      } else {
        this.retired.add({ name, firstSequence, lastSequence, retiredMillis: nowMillis });
      }
    }
    this.#suspect(this.retired.takeExpired(nowMillis - delayMillis));
    for (const name of this.suspects) {
      if (this.isKept(name) && name !== this.uploading) {
        this.suspects.delete(name);
        this.urgent.delete(name);
      }
    }
    return [...this.suspects].filter((name) => name !== this.uploading && !inUse.has(name));
  }

  #use(objects: readonly Span[]): void {
    for (const object of objects) {
      this.#used.set(object.name, object);
    }
  }

  #suspect(names: readonly string[]): void {
    for (const name of names) {
      this.suspects.add(name);
    }
  }

  #discard(names: readonly string[]): void {
    this.#suspect(names);
    for (const name of names) {
      this.urgent.add(name);
    }
  }

  #isInStore({ name, firstSequence }: Span): boolean {
    const { objects } = this.#tier;
    return objects[positionOf(objects, firstSequence)]?.name === name;
  }

  #compareErasures(): void {
    const erased = this.#erased;
    if (erased.size === 0) {
      return;
    }
    for (const object of this.#used.values()) {
      // An object that the store still uses may already be the rewritten one.
      if (
        overlaps(erased, object) &&
        (!this.#isInStore(object) || overlaps(this.#tier.pendingErasures, object))
      ) {
        this.condemn(object);
      }
    }
    this.#discard(this.retired.take((object) => overlaps(erased, object)));
    // The object that is being written may contain one of the messages.
    if (this.uploading === null) {
      erased.clear();
    }
  }
}

export function overlaps(sequences: SequenceView, { firstSequence, lastSequence }: Span): boolean {
  const next = sequences.nextPresent(firstSequence);
  return next >= 0 && next <= lastSequence;
}
