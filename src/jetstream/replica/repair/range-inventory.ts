// Lists what a replica has in a range of sequences, and decides which side is right where replicas
// differ.

import { fnvOffsetBasis, fnvPrime } from "../../../base/fnv.ts";
import { firstWhere } from "../../../base/lists.ts";
import { MessageView } from "../../store/message-view.ts";
import { runAt, type SequenceState, type StoreIntegrity } from "../../store/store-integrity.ts";
import { addRun, eachRun, type Inventory, type Runs } from "./repair-message.ts";

/** An inventory ends early at any of these limits, so that taking it is one short step. */
const maxRuns = 2000;
const maxHashedMessages = 2000;
const maxHashedBytes = 512 * 1024;
/**
 * A deep inventory usually reads less than this, including removed records and the overhead of the
 * others.
 */
export const deepInventoryBytes: number = 3 * maxHashedBytes;

/**
 * Stands for the hash of an uploaded message, which is not compared: all replicas share one copy of
 * it.
 */
const notHashed = 0;

export interface TakenInventory extends Inventory {
  readonly readBytes: number;
}

/**
 * Returns null if a message could not be read. `below` must not be above the store's next sequence.
 */
export function takeInventory(
  integrity: StoreIntegrity,
  from: number,
  below: number,
  isDeep: boolean,
  uploadedSequence = 0,
): TakenInventory | null {
  const runs = { present: [] as number[], lost: [] as number[], removed: [] as number[] };
  const hashes: number[] = [];
  const view = new MessageView();
  const pass = integrity.beginPeeks();
  let readBytes = 0;
  let next = from;
  const hasRoom = (): boolean => hashes.length < maxHashedMessages && readBytes < maxHashedBytes;
  for (let count = 0; next < below && count < maxRuns && hasRoom(); count++) {
    const { state, last } = runAt(integrity, next);
    const first = next;
    const end = Math.min(below, last + 1);
    next = isDeep && state === "present" ? first : end;
    for (; next < end && hasRoom(); next++) {
      if (next <= uploadedSequence) {
        hashes.push(notHashed);
        continue;
      }
      if (!(pass.describe(next, view) || integrity.peek(next, view))) {
        return null;
      }
      hashes.push(integrity.hashOf(view));
      readBytes += view.subjectLength + view.headerLength + view.bodyLength;
    }
    addRun(runs[state], first, next - 1);
  }
  return { below: next, present: runs.present, lost: runs.lost, hashes, readBytes };
}

/**
 * A 52-bit digest, from two multiplicative hashes. It guards against accidents, not against
 * attackers.
 */
export function digestOf({ below, present, lost, hashes }: Inventory): number {
  let [one, two] = [fnvOffsetBasis, 0x9e3779b9];
  for (const list of [[below, present.length, lost.length], present, lost, hashes]) {
    for (const value of list) {
      const word = value ^ Math.imul(value / 2 ** 32, 0x27d4eb2f);
      one = Math.imul(one ^ word, fnvPrime);
      one ^= one >>> 15;
      two = Math.imul(two + word, 0x85ebca6b);
      two ^= two >>> 13;
    }
  }
  return (two >>> 12) * 2 ** 32 + (one >>> 0);
}

/**
 * Cuts [from, below) into ranges in which no replica's state changes. A missing inventory has the
 * state "lost" throughout.
 */
export function* uniformRanges(
  inventories: readonly Inventory[],
  from: number,
  below: number,
): Generator<{ first: number; last: number; states: readonly SequenceState[] }> {
  const starts = new Set([from, below]);
  for (const { present, lost } of inventories) {
    for (const [first, last] of [...eachRun(present), ...eachRun(lost)]) {
      starts.add(first).add(last + 1);
    }
  }
  const sorted = Float64Array.from(starts)
    .filter((at) => at >= from && at <= below)
    .sort();
  for (let at = 0; at + 1 < sorted.length; at++) {
    const first = sorted[at] ?? 0;
    const states = inventories.map((one) => stateIn(one, first));
    yield { first, last: (sorted[at + 1] ?? 0) - 1, states };
  }
}

function stateIn(inventory: Inventory, sequence: number): SequenceState {
  if (includes(inventory.lost, sequence)) {
    return "lost";
  }
  return includes(inventory.present, sequence) ? "present" : "removed";
}

function includes(runs: Runs, sequence: number): boolean {
  const low = firstWhere(0, runs.length / 2, (run) => (runs[run * 2 + 1] ?? 0) >= sequence);
  return (runs[low * 2] ?? Number.POSITIVE_INFINITY) <= sequence;
}

/** Looks up the hashes of a deep inventory, in the order of their sequences. */
export class HashCursor {
  readonly #inventory: Inventory;
  /** The position of the current run in `present`, and that of its first hash. */
  #run = 0;
  #hash = 0;

  constructor(inventory: Inventory) {
    this.#inventory = inventory;
  }

  /** Returns undefined if the message is not present or was not hashed. */
  hashOf(sequence: number): number | undefined {
    const { present, hashes } = this.#inventory;
    for (; this.#run < present.length; this.#run += 2) {
      const first = present[this.#run] ?? 0;
      const last = present[this.#run + 1] ?? 0;
      if (sequence <= last) {
        const hash = sequence < first ? notHashed : hashes[this.#hash + sequence - first];
        return hash === notHashed ? undefined : hash;
      }
      this.#hash += last + 1 - first;
    }
    return undefined;
  }
}

/** Visits the messages of a deep inventory that have a hash. */
export function eachHash(
  { present, hashes }: Inventory,
  visit: (sequence: number, hash: number) => void,
): void {
  let at = 0;
  for (const [first, last] of eachRun(present)) {
    for (let sequence = first; sequence <= last && at < hashes.length; sequence++) {
      const hash = hashes[at++] ?? notHashed;
      if (hash !== notHashed) {
        visit(sequence, hash);
      }
    }
  }
}

/**
 * Decides about a message that some replicas have and others consider removed. Every replica
 * reaches the same result.
 *
 * Damage that only one side has seen shows which side is in error. Without such evidence, a
 * majority keeps the message, and it is removed only if a single replica has it. A tie changes
 * nothing: either choice could lose a message or bring back a removed one.
 */
export function decide(
  states: readonly SequenceState[],
  hasSeenDamage: readonly boolean[],
): "keep" | "remove" | "undecided" {
  const keepers = hasSeenDamage.filter((_, at) => states[at] === "present");
  const removers = hasSeenDamage.filter((_, at) => states[at] === "removed");
  const areKeepersDamaged = !keepers.includes(false) && !removers.includes(true);
  const isRemoverDamaged = removers.includes(true) && !keepers.includes(true);
  if (isRemoverDamaged || keepers.length > removers.length) {
    return "keep";
  }
  const isOutvoted = keepers.length === 1 && removers.length > 1;
  return (areKeepersDamaged || isOutvoted) && !states.includes("lost") ? "remove" : "undecided";
}
