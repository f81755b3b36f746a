// Decides which gates take one message, and which subscriptions must then not receive it.

import { holdRole, leafHoldKey, minLeafHoldKey, moveHoldKey } from "../../src/base/holds.ts";
import { interestSource } from "../../src/wasm/fabric.ts";
import { type LinkOptions, linkKind } from "../../src/wasm/fabric-links.ts";
import type { PlainSubscription } from "./plain-interest.ts";

const prefix = "$HELD.";
const maxKeys = 16;

const isOfMove = (key: number): boolean => key >= moveHoldKey(0);
const isOfLeaf = (key: number): boolean => key >= minLeafHoldKey && !isOfMove(key);

export function isHoldName(name: string): boolean {
  return name.length > prefix.length && name.startsWith(prefix);
}

/** The keys among the queue group names of a frame. */
export function heldKeysIn(names: readonly string[]): readonly number[] {
  const valid = names.filter((name) => /^\$HELD\.\d{1,10}$/.test(name));
  const keys = valid.map((name) => Number(name.slice(prefix.length)));
  return [...new Set(keys.filter((key) => key < 3 * minLeafHoldKey))].slice(0, maxKeys);
}

export class HeldMessage {
  readonly #keys: Set<number>;
  readonly #sourceKind: number;
  readonly #isFromSharedLink: boolean;
  readonly #offer: (subscription: PlainSubscription) => boolean;
  #isRetaken = false;

  constructor(
    keys: readonly number[],
    sourceKind: number,
    isFromSharedLink: boolean,
    offer: (subscription: PlainSubscription) => boolean,
  ) {
    this.#keys = new Set(keys);
    this.#sourceKind = sourceKind;
    this.#isFromSharedLink = isFromSharedLink;
    this.#offer = offer;
  }

  get isReleased(): boolean {
    return this.#keys.has(0);
  }

  /** The names of the keys that a frame on this link carries. */
  namesFor(link: LinkOptions | null): readonly string[] {
    const keys = [...this.#keys];
    if (link === null || (this.#isRetaken && keys.some(isOfMove))) {
      return [];
    }
    if (link.kind === linkKind.route || link.kind === linkKind.gateway) {
      return keys.map((key) => prefix + key);
    }
    const crosses = (key: number): boolean | undefined =>
      isOfMove(key)
        ? link.takesMoves
        : isOfLeaf(key) && link.kind === linkKind.leaf && link.takesHolds;
    return keys.some(crosses)
      ? keys
          .filter((key) => key === 0 || crosses(key))
          .map((key) => prefix + (isOfLeaf(key) ? leafHoldKey(key, link.cluster) : key))
      : [];
  }

  #has(key: number): boolean {
    return this.#keys.values().some((one) => (one - key) % moveHoldKey(0) === 0);
  }

  get #entersHere(): boolean {
    return this.#sourceKind === 0 || this.#sourceKind === linkKind.leaf;
  }

  /** Whether the message entered at this server, and no gate has a copy of it. */
  get isForwarded(): boolean {
    return this.#keys.size === 0 || this.isReleased;
  }

  get isForwardedFromHere(): boolean {
    return this.#entersHere && this.isForwarded;
  }

  /** Returns how many gates took the message. */
  offerToGates(plain: readonly PlainSubscription[]): number {
    let taken = 0;
    const rank = ({ hold }: PlainSubscription): number => (isOfMove(hold?.key ?? 0) ? 0 : 1);
    for (const one of plain.toSorted((first, second) => rank(first) - rank(second))) {
      if (one.hold?.role === holdRole.gate && this.#wants(one, one.hold.key) && this.#offer(one)) {
        this.#isRetaken = this.isReleased;
        if (!this.isReleased) {
          this.#keys.add(one.hold.key);
        }
        taken += 1;
      }
    }
    return taken;
  }

  #wants({ source }: PlainSubscription, key: number): boolean {
    if (source === interestSource.route && !this.#entersHere) {
      return false;
    }
    const isMoving = this.#keys.values().some(isOfMove);
    if (isOfMove(key) ? this.isReleased || this.#isFromSharedLink : isOfLeaf(key) && isMoving) {
      return false;
    }
    return this.isReleased
      ? (this.#sourceKind !== 0 || isMoving) && !this.#isRetaken && this.#has(key)
      : this.#keys.size < maxKeys && !this.#has(key);
  }

  /** Whether a subscription of this server may receive the message in the ordinary way. */
  allows({ hold }: PlainSubscription): boolean {
    if (hold === undefined) {
      return !this.isReleased;
    }
    const isOfKey = this.#has(hold.key);
    return (
      hold.role === holdRole.stream && (this.isReleased ? isOfKey && !this.#isRetaken : !isOfKey)
    );
  }
}
