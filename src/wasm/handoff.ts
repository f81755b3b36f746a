// Provides named accessors for the handoff rows and the pending operation that the WASM module
// leaves in memory for TypeScript.

import { maxBatchMessages, SequenceRanges } from "../base/delivery-batch.ts";
import type { HandoffRows } from "./fabric.ts";
import type { AccountIndex, SlotIndex, SubscriptionRef } from "./fabric-handles.ts";
import type { OpKind, ParseError, PendingOp } from "./fabric-ops.ts";
import type { FabricExports } from "./module.ts";

/** Log2 of the number of words per row. */
const rowBits = 4;

/** Each row is sixteen words, laid out as in assembly/delivery/handoff.ts. */
export class WasmRows implements HandoffRows {
  readonly #exports: FabricExports;
  readonly #words: Int32Array;
  readonly #base: number;
  readonly bytes: Uint8Array;
  readonly acknowledged: SequenceRanges;

  constructor(exports: FabricExports, bytes: Uint8Array, words: Int32Array) {
    this.#exports = exports;
    this.bytes = bytes;
    this.#words = words;
    this.#base = exports.rowsAddress() >>> 2;
    const ranges = new Float64Array(bytes.buffer, exports.rangesAddress(), 2 * maxBatchMessages);
    this.acknowledged = new SequenceRanges(ranges);
  }

  get count(): number {
    return this.#exports.rowCount();
  }

  plainRows(row: number, longest: number, max: number): number {
    return this.#exports.plainRows(row, longest, max);
  }

  plainGets(row: number, prefixLength: number, max: number): number {
    return this.#exports.plainGets(row, prefixLength, max);
  }

  readAcks(row: number, prefixLength: number, below: number): number {
    const count = this.#exports.readAcks(row, prefixLength, below);
    this.acknowledged.count = this.#exports.rangeCount();
    return count;
  }

  #word(row: number, column: number): number {
    return this.#words[((this.#base | 0) + (row << rowBits) + (column | 0)) | 0] ?? 0;
  }

  receiver(row: number): number {
    return this.#word(row, 0);
  }

  subscription(row: number): SubscriptionRef {
    return this.#word(row, 1) as SubscriptionRef;
  }

  origin(row: number): SlotIndex {
    return (this.#word(row, 2) & 0x7fffffff) as SlotIndex;
  }

  isOfFarLeaf(row: number): boolean {
    return this.#word(row, 2) >>> 31 === 1;
  }

  account(row: number): AccountIndex {
    return this.#word(row, 3) as AccountIndex;
  }

  subjectStart(row: number): number {
    return this.#word(row, 4);
  }

  subjectLength(row: number): number {
    return this.#word(row, 5);
  }

  replyStart(row: number): number {
    return this.#word(row, 6);
  }

  replyLength(row: number): number {
    return this.#word(row, 7);
  }

  headerStart(row: number): number {
    return this.#word(row, 8);
  }

  headerLength(row: number): number {
    return this.#word(row, 9);
  }

  bodyStart(row: number): number {
    return this.#word(row, 10);
  }

  bodyLength(row: number): number {
    return this.#word(row, 11);
  }

  displayStart(row: number): number {
    return this.#word(row, 12);
  }

  displayLength(row: number): number {
    return this.#word(row, 13);
  }

  idOffset(row: number): number {
    return this.#word(row, 14) & 0x7fffffff;
  }

  repeatsSubject(row: number): boolean {
    return this.#word(row, 14) < 0;
  }

  idLength(row: number): number {
    return this.#word(row, 15);
  }
}

/** Fourteen words, laid out as in assembly/protocol/op.ts. */
export class WasmOp implements PendingOp {
  readonly #words: Int32Array;
  readonly #base: number;
  readonly bytes: Uint8Array;

  constructor(exports: FabricExports, bytes: Uint8Array, words: Int32Array) {
    this.bytes = bytes;
    this.#words = words;
    this.#base = exports.opAddress() >>> 2;
  }

  #word(column: number): number {
    return this.#words[this.#base + column] ?? 0;
  }

  get kind(): OpKind {
    return this.#word(0) as OpKind;
  }

  get error(): ParseError | 0 {
    return this.#word(1) as ParseError | 0;
  }

  get subjectStart(): number {
    return this.#word(2);
  }

  get subjectLength(): number {
    return this.#word(3);
  }

  get replyStart(): number {
    return this.#word(4);
  }

  get replyLength(): number {
    return this.#word(5);
  }

  get queueStart(): number {
    return this.#word(6);
  }

  get queueLength(): number {
    return this.#word(7);
  }

  get sidStart(): number {
    return this.#word(8);
  }

  get sidLength(): number {
    return this.#word(9);
  }

  get headerLength(): number {
    return this.#word(10);
  }

  get bodyStart(): number {
    return this.#word(11);
  }

  get bodyLength(): number {
    return this.#word(12);
  }

  get headerStart(): number {
    return this.#word(13);
  }
}
