// Numbers the subjects of an object in the order of their first message, and sums up each one's
// messages. It creates no strings.

import { fnvOfBytes } from "../../../base/fnv.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { MessageView } from "../../store/message-view.ts";

/** The positions of the numbers that are kept for each subject. */
const field = { start: 0, length: 1, hash: 2, messages: 3, cost: 4, first: 5, last: 6 } as const;
const fieldCount = 7;
const firstCapacity = 64;
/** The typical encoded size of a subject's totals. */
const totalsBytes = 6;

export class SubjectDictionary {
  #count = 0;
  #rows: Float64Array = new Float64Array(firstCapacity * fieldCount);
  /** An open-addressed table of IDs plus one, which is at most half full. */
  #slots: Int32Array = new Int32Array(firstCapacity * 2);
  #names: Uint8Array = new Uint8Array(firstCapacity);
  #namesLength = 0;
  #latest = -1;

  /** The approximate encoded size. */
  get size(): number {
    return this.#namesLength + this.#count * totalsBytes;
  }

  /** Counts a message, and returns the ID of its subject. */
  add(message: MessageView, cost: number): number {
    const id =
      this.#latest >= 0 && this.#is(this.#latest, message) ? this.#latest : this.#idOf(message);
    const rows = this.#rows;
    const row = id * fieldCount;
    rows[row + field.messages] = (rows[row + field.messages] ?? 0) + 1;
    rows[row + field.cost] = (rows[row + field.cost] ?? 0) + cost;
    rows[row + field.last] = message.sequence;
    this.#latest = id;
    return id;
  }

  encode(): Uint8Array {
    const out = new VarintWriter();
    out.number(this.#count);
    for (let id = 0, previous = 0; id < this.#count; id++) {
      const first = this.#get(id, field.first);
      out.range(this.#names, this.#get(id, field.start), this.#get(id, field.length));
      out.number(this.#get(id, field.messages));
      out.number(this.#get(id, field.cost));
      out.number(first - previous);
      out.number(this.#get(id, field.last) - first);
      previous = first;
    }
    return out.bytes;
  }

  #get(id: number, position: number): number {
    return this.#rows[id * fieldCount + position] ?? 0;
  }

  #is(id: number, { bytes, subjectStart, subjectLength }: MessageView): boolean {
    const names = this.#names;
    const start = this.#get(id, field.start) | 0;
    let left = this.#get(id, field.length) === subjectLength ? subjectLength : -1;
    while (left > 0 && names[start + left - 1] === bytes[subjectStart + left - 1]) {
      left--;
    }
    return left === 0;
  }

  #idOf(message: MessageView): number {
    const { bytes, subjectStart, subjectLength } = message;
    const hash = hashOf(bytes, subjectStart, subjectLength);
    const slots = this.#slots;
    const mask = slots.length - 1;
    for (let slot = hash & mask; slots[slot] !== 0; slot = (slot + 1) & mask) {
      const id = (slots[slot] ?? 0) - 1;
      if (this.#get(id, field.hash) === hash && this.#is(id, message)) {
        return id;
      }
    }
    return this.#insert(message, hash);
  }

  #insert({ bytes, subjectStart, subjectLength, sequence }: MessageView, hash: number): number {
    this.#reserve(subjectLength);
    const id = this.#count++;
    const row = id * fieldCount;
    this.#rows[row + field.start] = this.#namesLength;
    this.#rows[row + field.length] = subjectLength;
    this.#rows[row + field.hash] = hash;
    this.#rows[row + field.first] = sequence;
    for (let at = 0; at < subjectLength; at++) {
      this.#names[this.#namesLength++] = bytes[subjectStart + at] ?? 0;
    }
    this.#link(id);
    return id;
  }

  #link(id: number): void {
    const mask = this.#slots.length - 1;
    let slot = this.#get(id, field.hash) & mask;
    while (this.#slots[slot] !== 0) {
      slot = (slot + 1) & mask;
    }
    this.#slots[slot] = id + 1;
  }

  #reserve(nameLength: number): void {
    if (this.#namesLength + nameLength > this.#names.length) {
      const names = new Uint8Array((this.#namesLength + nameLength) * 2);
      names.set(this.#names);
      this.#names = names;
    }
    if (this.#count * fieldCount === this.#rows.length) {
      const rows = new Float64Array(this.#rows.length * 2);
      rows.set(this.#rows);
      this.#rows = rows;
      this.#slots = new Int32Array(this.#slots.length * 2);
      for (let id = 0; id < this.#count; id++) {
        this.#link(id);
      }
    }
  }
}

/** FNV-1a, whose high bits are then mixed into the low ones. */
export function hashOf(bytes: Uint8Array, start: number, length: number): number {
  const hash = fnvOfBytes(bytes, start, length);
  return hash ^ (hash >>> 15);
}
