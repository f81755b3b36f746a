// Queues messages for receivers inside the server, laid out in one buffer as the fabric's interface
// requires.

import { assert } from "../../src/base/assert.ts";
import type { SequenceRanges } from "../../src/base/delivery-batch.ts";
import type { HandoffRows } from "../../src/wasm/fabric.ts";
import type { AccountIndex, SlotIndex, SubscriptionRef } from "../../src/wasm/fabric-handles.ts";
import { plainAcks, rangesOf } from "./plain-batches.ts";
import { bytesOf } from "./plain-bytes.ts";

export interface PlainRow {
  readonly receiver: number;
  readonly subscription: SubscriptionRef;
  readonly origin: SlotIndex;
  readonly isOfFarLeaf?: boolean;
  readonly account: AccountIndex;
  readonly subject: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
  /** The subject that external subscribers see instead of the real one. */
  readonly displaySubject?: string;
}

const idLine = /\nNats-Msg-Id: ([^ \n][^\n]*)\r(?=\n)/d;

const wildcardToken = /(?:^|\.)[*>](?:\.|$)/;

function arePlain(headers: string): boolean {
  const isWellFormed = /^NATS\/1\.0\r\n(?:[^\n]*\r\n)*$/.test(headers);
  const interpreted = headers.match(/\n(?:Nats|KV-O|Nmqt|Midg)/g)?.length ?? 0;
  return headers === "" || (isWellFormed && interpreted === (idLine.test(headers) ? 1 : 0));
}

export class PlainRows implements HandoffRows {
  readonly #rows: { readonly row: PlainRow; readonly start: number }[] = [];
  /**
   * The first row never starts at offset 0, so that a caller that ignores the start offset fails
   * its tests.
   */
  #bytes: Uint8Array = new Uint8Array(1024);
  #length = 5;
  acknowledged: SequenceRanges = rangesOf([]);

  get count(): number {
    return this.#rows.length;
  }

  get bytes(): Uint8Array {
    return this.#bytes;
  }

  add(row: PlainRow): void {
    const added = bytesOf(
      row.subject + row.reply + row.headers + row.body + (row.displaySubject ?? ""),
    );
    const end = this.#length + added.length;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(end * 2);
      grown.set(this.#bytes);
      this.#bytes = grown;
    }
    this.#bytes.set(added, this.#length);
    this.#rows.push({ row, start: this.#length });
    this.#length = end;
  }

  clear(): void {
    this.#rows.length = 0;
    this.#length = 5;
    // Overwrite the old rows, so that a caller that kept a view of them reads garbage.
    this.#bytes.fill(0x3f);
  }

  row(index: number): PlainRow {
    return this.#at(index).row;
  }

  receiver(row: number): number {
    return this.row(row).receiver;
  }

  subscription(row: number): SubscriptionRef {
    return this.row(row).subscription;
  }

  isOfFarLeaf(row: number): boolean {
    return this.row(row).isOfFarLeaf === true;
  }

  origin(row: number): SlotIndex {
    return this.row(row).origin;
  }

  account(row: number): AccountIndex {
    return this.row(row).account;
  }

  subjectStart(row: number): number {
    return this.#at(row).start;
  }

  subjectLength(row: number): number {
    return this.row(row).subject.length;
  }

  replyStart(row: number): number {
    return this.subjectStart(row) + this.subjectLength(row);
  }

  replyLength(row: number): number {
    return this.row(row).reply.length;
  }

  headerStart(row: number): number {
    return this.replyStart(row) + this.replyLength(row);
  }

  headerLength(row: number): number {
    return this.row(row).headers.length;
  }

  bodyStart(row: number): number {
    return this.headerStart(row) + this.headerLength(row);
  }

  bodyLength(row: number): number {
    return this.row(row).body.length;
  }

  displayStart(row: number): number {
    return this.bodyStart(row) + this.bodyLength(row);
  }

  displayLength(row: number): number {
    return this.row(row).displaySubject?.length ?? 0;
  }

  plainRows(row: number, longest: number, max: number): number {
    const first = this.row(row);
    const candidates = this.#rows.slice(row, row + max).map((one) => one.row);
    const other = candidates.findIndex(
      ({ subscription, subject, headers, body, reply }) =>
        wildcardToken.test(subject) ||
        subscription !== first.subscription ||
        !arePlain(headers) ||
        (headers === "") !== (first.headers === "") ||
        idLine.test(headers) !== idLine.test(first.headers) ||
        headers.length + body.length > longest ||
        /.\.\$FI$/s.test(reply),
    );
    return other < 0 ? candidates.length : other;
  }

  repeatsSubject(row: number): boolean {
    return this.row(row).subject === this.row(row - 1).subject;
  }

  plainGets(row: number, prefixLength: number, max: number): number {
    const first = this.row(row);
    const candidates = this.#rows.slice(row, row + max).map((one) => one.row);
    const other = candidates.findIndex(
      (one) =>
        one.subscription !== first.subscription ||
        one.receiver !== first.receiver ||
        one.origin !== first.origin ||
        Boolean(one.isOfFarLeaf) !== Boolean(first.isOfFarLeaf) ||
        one.reply === "" ||
        one.headers + one.body !== "" ||
        one.subject.length <= prefixLength ||
        wildcardToken.test(one.subject.slice(prefixLength)),
    );
    return other < 0 ? candidates.length : other;
  }

  idOffset(row: number): number {
    return idLine.exec(this.row(row).headers)?.indices?.[1]?.[0] ?? 0;
  }

  idLength(row: number): number {
    return idLine.exec(this.row(row).headers)?.[1]?.length ?? 0;
  }

  readAcks(row: number, prefixLength: number, below: number): number {
    const sequences = plainAcks(
      this.#rows.slice(row).map((one) => one.row),
      prefixLength,
      below,
    );
    this.acknowledged = rangesOf(sequences);
    return sequences.length;
  }

  #at(index: number): { readonly row: PlainRow; readonly start: number } {
    const found = this.#rows[index];
    assert(found !== undefined, `row ${index} exists`);
    return found;
  }
}
