// Computes checksums over the messages of a stream. The import uses them to verify its copy, and to
// compare the replicas of a cluster, including replicas that end at different sequences.

import { plural } from "../../base/plural.ts";
import type { BlockRecord } from "../backup/message-block.ts";

/**
 * Checkpoints are kept at the last `checkpointsPerLevel` multiples of 1, of 16, of 256 and so on.
 */
const levelFactor = 16;
const levels = 13;
const checkpointsPerLevel = 32;

/** The number of messages up to a sequence, and the sum of their checksums. */
export interface Checkpoint {
  readonly sequence: number;
  readonly messages: number;
  readonly sum: number;
}

/**
 * Whether two replicas have equally many messages in some range of sequences, but not the same
 * ones. A replica that is behind, or that has removed more messages, does not contradict another.
 */
export function contradict(one: readonly Checkpoint[], other: readonly Checkpoint[]): boolean {
  const others = new Map(other.map((checkpoint) => [checkpoint.sequence, checkpoint]));
  // Two checkpoints enclose equally many messages if the surplus of messages is the same at both.
  const sumBySurplus = new Map([[0, 0]]);
  return one.some(({ sequence, messages, sum }) => {
    const match = others.get(sequence);
    if (match === undefined) {
      return false;
    }
    const [surplus, difference] = [messages - match.messages, (sum - match.sum) | 0];
    const earlier = sumBySurplus.get(surplus) ?? difference;
    sumBySurplus.set(surplus, difference);
    return earlier !== difference;
  });
}

/**
 * Computes one checksum over the sequences, times, subjects, headers and bodies of consecutive
 * messages, whichever format they are stored in. It allocates nothing per message.
 */
export class MessageDigest {
  #count = 0;
  #sum = 0;
  /** The checksum of the current message. */
  #value = 0;
  #sequence = 0;
  /** One ring for each level. */
  readonly #counts: Float64Array = new Float64Array(levels * checkpointsPerLevel);
  readonly #sums: Uint32Array = new Uint32Array(levels * checkpointsPerLevel);
  #bytes: Uint8Array = new Uint8Array(0);
  #view: DataView = new DataView(this.#bytes.buffer);

  /** Only the low 32 bits of `nanos`, the message's time, count. */
  add(message: Omit<BlockRecord, "timeNanos">, nanos: number): void {
    const { bytes } = message;
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    this.#saveCheckpoints(message.sequence - 1);
    this.#sequence = message.sequence;
    this.#count++;
    this.#value = mix(mix(1, message.sequence), nanos);
    this.#addRange(message.subjectStart, message.subjectLength);
    this.#addRange(message.headerStart, message.headerLength);
    this.#addRange(message.bodyStart, message.bodyLength);
    this.#sum = (this.#sum + this.#value) | 0;
  }

  /** In ascending order. They become denser towards `lastSequence`, at which the last one is. */
  checkpoints(lastSequence: number): readonly Checkpoint[] {
    this.#saveCheckpoints(lastSequence);
    const found = new Map<number, Checkpoint>();
    for (let level = 0, step = 1; level < levels; level++, step *= levelFactor) {
      const last = Math.floor(lastSequence / step);
      for (let at = Math.max(1, last - checkpointsPerLevel + 1); at <= last; at++) {
        const slot = level * checkpointsPerLevel + (at % checkpointsPerLevel);
        const [messages = 0, sum = 0] = [this.#counts[slot], this.#sums[slot]];
        found.set(at * step, { sequence: at * step, messages, sum });
      }
    }
    return [...found.values()].sort((one, other) => one.sequence - other.sequence);
  }

  /** Saves the current totals for the sequences from that of the last message up to `end`. */
  #saveCheckpoints(end: number): void {
    for (let level = 0, step = 1; level < levels; level++, step *= levelFactor) {
      const last = Math.floor(end / step);
      const first = Math.max(Math.ceil(this.#sequence / step), last - checkpointsPerLevel + 1);
      if (first > last) {
        return;
      }
      for (let at = first; at <= last; at++) {
        const slot = level * checkpointsPerLevel + (at % checkpointsPerLevel);
        this.#counts[slot] = this.#count;
        this.#sums[slot] = this.#sum;
      }
    }
  }

  /** Two independent lanes let the CPU overlap their multiplications. */
  #addRange(start: number, length: number): void {
    const view = this.#view;
    const end = start + length;
    let even = this.#value;
    let odd = length;
    let at = start;
    for (; at + 8 <= end; at += 8) {
      even = mix(even, view.getInt32(at, true));
      odd = mix(odd, view.getInt32(at + 4, true));
    }
    for (; at < end; at++) {
      even = mix(even, view.getUint8(at));
    }
    this.#value = mix(mix(even, 0), odd);
  }

  toString(): string {
    return `${plural(this.#count, "message")} with checksum ${(this.#sum >>> 0).toString(16)}`;
  }
}

function mix(value: number, word: number): number {
  const product = Math.imul(value ^ word, 0x2545_f491);
  return (product << 13) | (product >>> 19);
}
