// Stages a consumer's delivery batch in WASM memory, delivers it with one call, and reads back the
// result.

import type { DeliveryBatch, SequenceRanges } from "../base/delivery-batch.ts";
import { textOfBytes } from "../base/text.ts";
import { type FieldGuard, refusedField } from "./field-guard.ts";
import type { FabricExports } from "./module.ts";
import type { Stage } from "./staged-text.ts";

/** A target is four words, laid out as in assembly/consumer/deliver-batch.ts. */
const targetWords = 4;
/** The module writes CRLF after each payload, and the last payload may end with the records. */
const lineEndBytes = 2;

export class WasmBatches {
  readonly #exports: FabricExports;
  readonly #stage: Stage;
  readonly #guard: FieldGuard;
  readonly #words: Int32Array;
  readonly #targets: number;
  readonly #ranges: SequenceRanges;

  constructor(
    exports: FabricExports,
    stage: Stage,
    words: Int32Array,
    ranges: SequenceRanges,
    guard: FieldGuard,
  ) {
    this.#exports = exports;
    this.#stage = stage;
    this.#guard = guard;
    this.#words = words;
    this.#targets = exports.targetsAddress() >>> 2;
    this.#ranges = ranges;
  }

  deliver(account: number, batch: DeliveryBatch): number {
    const { ackPrefix, filter, targets, targetCount } = batch;
    const stage = this.#stage;
    const words = this.#words;
    const recordsLength = batch.end - batch.start;
    let length = recordsLength + lineEndBytes + ackPrefix.length + filter.length;
    for (let target = 0; target < targetCount; target++) {
      length += targets[target]?.length ?? 0;
    }
    const records = stage.allocate(length);
    stage.copy(records, batch.bytes, batch.start, recordsLength);
    const prefix = records + recordsLength + lineEndBytes;
    let offset = stage.put(stage.put(prefix, ackPrefix), filter);
    for (let target = 0, at = this.#targets; target < targetCount; target++, at += targetWords) {
      const end = stage.put(offset, targets[target] ?? filter);
      words[at] = offset;
      words[at + 1] = end - offset;
      words[at + 2] = batch.allowances[target] ?? 0;
      words[at + 3] = 0;
      offset = end;
    }
    const sent = this.#exports.deliverBatch(
      account | 0,
      batch.layout,
      records | 0,
      recordsLength,
      prefix | 0,
      ackPrefix.length,
      filter.length,
      batch.firstSequence,
      batch.sequenceCount,
      batch.consumerSequence,
      batch.pending,
      batch.maxMessages,
      targetCount,
      batch.extraBytes,
    );
    for (let target = 0; target < targetCount; target++) {
      batch.usedBytes[target] = words[this.#targets + target * targetWords + 3] ?? 0;
    }
    this.#ranges.count = this.#exports.rangeCount();
    batch.sent = this.#ranges;
    stage.clear();
    if (sent === refusedField) {
      for (const field of [ackPrefix, ...targets.slice(0, targetCount)]) {
        this.#guard.admits(textOfBytes(field));
      }
      return 0;
    }
    return sent;
  }
}
