// Writes and opens the parts of a remote object. A block is a sealed run of records in the layout
// of the file store, and its checksum is in the index. The index's own checksum covers the object's
// name, so no part of one object can pass for a part of another.
//
//   block | block | ... | sealed index | checksum (u64) | "MIDGEOB" | version (u8)

import { concatBytes, equalBytes } from "../../../base/bytes.ts";
import type { RecordRange } from "../../../base/delivery-batch.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { S2Codec } from "../../../ports/compression.ts";
import { sealedBlockBytes } from "../../../storage/block/block.ts";
import { openUnencrypted } from "../../../storage/crypto/asset-sealer.ts";
import { SealError, type Sealer } from "../../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import {
  checksumBytes,
  fieldOffset,
  isPlausible,
  readUint64,
  recordKind,
} from "../../../storage/log/record.ts";
import { fillView } from "../../store/index/record-view.ts";
import { messageCost } from "../../store/message-cost.ts";
import { MessageView } from "../../store/message-view.ts";
import type { RemoteObject } from "../../store/store-tier.ts";
import { type BlockTable, IndexWriter, ObjectIndex, objectVersion } from "./object-index.ts";

/**
 * An object ends with the message that reaches one of these limits. The first one counts records
 * before they are sealed.
 */
export const maxObjectBytes: number = 32 * 1024 * 1024;
export const maxObjectMessages: number = 64 * 1024;
export const maxObjectIndexBytes: number = 1024 * 1024;

const magic: Uint8Array = Uint8Array.of(...utf8Bytes("MIDGEOB"), objectVersion);
const trailerBytes: number = checksumBytes + magic.length;
/** The first byte of a sealer's frame whose content is neither compressed nor encrypted. */
const plainFrame = 0;
/**
 * Records are copied this many bytes at a time. A record that is not a message makes the rest of
 * such a copy useless.
 */
const copyAheadBytes = 8 * 1024;
const noBytes: Uint8Array = new Uint8Array(0);

export type ObjectFormatDeps = Pick<LogDeps, "checksum" | "copyBytes" | "s2">;

export interface WrittenObject {
  readonly object: RemoteObject;
  /** The content to upload. It is valid until the writer's next `begin`. */
  readonly bytes: Uint8Array;
  /** The encoded index, not sealed. */
  readonly index: Uint8Array;
}

/**
 * Builds one object at a time from messages in ascending order. Each call seals at most the blocks
 * that it fills.
 */
export class ObjectWriter {
  /** The sequence of the last message that was added, or 0. */
  lastSequence = 0;
  /** The size of the added records, before sealing. */
  recordBytes = 0;
  readonly #deps: ObjectFormatDeps;
  readonly #traitsOf: (message: MessageView) => number;
  readonly #message: MessageView = new MessageView();
  #index: IndexWriter = new IndexWriter();
  #sealer: Sealer | null = null;
  #maxBytes = maxObjectBytes;
  #out: Uint8Array = noBytes;
  #size = 0;
  #block: Uint8Array = noBytes;
  #blockView: DataView = new DataView(noBytes.buffer);
  #blockUsed = 0;
  #messageBytes = 0;
  #firstTimeMicros = 0;

  /**
   * `traitsOf` computes the value that `MessageView.headerTraits` has once the message is remote.
   */
  constructor(deps: ObjectFormatDeps, traitsOf: (message: MessageView) => number = () => 0) {
    this.#deps = deps;
    this.#traitsOf = traitsOf;
  }

  get messages(): number {
    return this.#index.messages;
  }

  get isFull(): boolean {
    const index = this.#index;
    return (
      this.recordBytes >= this.#maxBytes ||
      index.messages >= maxObjectMessages ||
      index.size >= maxObjectIndexBytes
    );
  }

  /**
   * Starts an object, and discards an unfinished one. The sealer comes from
   * `TieredStorage.sealerOf`.
   */
  begin(sealer: Sealer | null, maxBytes: number = maxObjectBytes): void {
    this.#index = new IndexWriter();
    this.#sealer = sealer;
    this.#maxBytes = maxBytes;
    this.#size = 0;
    this.#blockUsed = 0;
    this.#messageBytes = 0;
    this.lastSequence = 0;
    this.recordBytes = 0;
  }

  /**
   * Frees the buffers, which are otherwise kept for the next object. The result of `finish` stays
   * valid.
   */
  release(): void {
    this.#out = noBytes;
    this.#useBlock(noBytes);
  }

  /** Adds a message that a file store has just read, with its headers and body. */
  add({ bytes, recordStart, bodyStart, bodyLength }: MessageView): void {
    const length = bodyStart + bodyLength + checksumBytes - recordStart;
    this.#copyToBlock(bytes, recordStart, length, length);
    this.#acceptRecord(length);
  }

  /**
   * Adds the messages in the result of a file store's `readRecords`, up to `upTo` or until the
   * object is full. The caller passes the end of a run of present messages. It stops at a gap, so
   * continue after `lastSequence`. A first record that is cut off is not added.
   */
  addRecords({ bytes, start, end }: RecordRange, upTo: number): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    let isFirst = true;
    // The records from `at` up to this offset are already in the block, after its accepted ones.
    let copiedEnd = 0;
    for (let at = start; !this.isFull && isPlausible(view, at, end - at);) {
      const length = view.getInt32(at, true);
      const sequence = readUint64(view, at + fieldOffset.sequence);
      const isMessage = bytes[at + fieldOffset.kind] === recordKind.message;
      if (isMessage && (sequence > upTo || !(isFirst || sequence === this.lastSequence + 1))) {
        return;
      }
      isFirst &&= !isMessage;
      // A caller may have added the first message by itself.
      if (isMessage && sequence > this.lastSequence) {
        if (at + length > copiedEnd) {
          copiedEnd = at + this.#copyToBlock(bytes, at, length, Math.min(end - at, copyAheadBytes));
        }
        this.#acceptRecord(length);
      } else {
        copiedEnd = 0;
      }
      at += length;
    }
  }

  /**
   * Completes an object that has at least one message. It covers the given sequences, which must
   * include all its messages.
   */
  finish(name: string, firstSequence: number, lastSequence: number): WrittenObject {
    this.#endBlock();
    const index = concatBytes(this.#index.finish());
    const indexStart = this.#size;
    const sealed = this.#appendSealed(index);
    const checksum = indexChecksum(this.#deps, name, sealed);
    const trailer = this.#extend(trailerBytes);
    new DataView(trailer.buffer, trailer.byteOffset).setBigUint64(0, checksum, true);
    trailer.set(magic, checksumBytes);
    const object = {
      name,
      firstSequence,
      lastSequence,
      firstTimeMicros: this.#firstTimeMicros,
      lastTimeMicros: this.#message.timeMicros,
      messages: this.messages,
      messageBytes: this.#messageBytes,
      size: this.#size,
      indexSize: this.#size - indexStart,
    };
    return { object, bytes: this.#out.subarray(0, this.#size), index };
  }

  /**
   * Copies a record of `length` bytes to the end of a block, and more up to `wanted` bytes if they
   * fit. Returns the copied size.
   */
  #copyToBlock(bytes: Uint8Array, start: number, length: number, wanted: number): number {
    if (this.#blockUsed + length > sealedBlockBytes) {
      this.#endBlock();
    }
    if (length > this.#block.length) {
      this.#useBlock(new Uint8Array(Math.max(length, sealedBlockBytes)));
    }
    const size = Math.max(length, Math.min(wanted, sealedBlockBytes - this.#blockUsed));
    this.#deps.copyBytes(bytes, start, start + size, this.#block, this.#blockUsed);
    return size;
  }

  /** Indexes the record that was copied to the end of the block. */
  #acceptRecord(length: number): void {
    const at = this.#blockUsed;
    const view = this.#blockView;
    const message = this.#message;
    // The record's checksum depends on the salt of one replica's log. The block's checksum replaces
    // it.
    view.setInt32(at + length - checksumBytes, 0);
    view.setInt32(at + length - checksumBytes / 2, 0);
    fillView(message, this.#block, view, at);
    const cost = messageCost(
      "file",
      message.subjectLength,
      message.headerLength,
      message.bodyLength,
    );
    if (this.messages === 0) {
      this.#firstTimeMicros = message.timeMicros;
    }
    const back = view.getUint32(at + fieldOffset.back, true);
    const tags = view.getUint8(at + fieldOffset.tags);
    this.#index.addMessage(message, tags, this.#traitsOf(message), back, cost);
    this.#blockUsed += length;
    this.#messageBytes += cost;
    this.recordBytes += length;
    this.lastSequence = message.sequence;
  }

  #useBlock(block: Uint8Array): void {
    this.#block = block;
    this.#blockView = new DataView(block.buffer);
  }

  #endBlock(): void {
    const used = this.#blockUsed;
    if (used > 0) {
      const sealed = this.#appendSealed(this.#block.subarray(0, used));
      const first = readUint64(this.#blockView, fieldOffset.sequence);
      this.#index.addBlock(first, sealed.length, used, this.#deps.checksum.of(sealed));
      this.#blockUsed = 0;
    }
  }

  /** Returns the frame, as a part of the object. */
  #appendSealed(content: Uint8Array): Uint8Array {
    const sealed = this.#sealer?.seal(content) ?? null;
    const frame = this.#extend(sealed?.length ?? content.length + 1);
    frame[0] = plainFrame;
    frame.set(sealed ?? content, sealed === null ? 1 : 0);
    return frame;
  }

  #extend(length: number): Uint8Array {
    const start = this.#size;
    this.#size += length;
    if (this.#size > this.#out.length) {
      // Pages that are never written cost no memory, so a large object gets its full size at once
      // instead of being copied repeatedly.
      const full = this.#maxBytes + (this.#maxBytes >> 4);
      const isSmall = this.#size < sealedBlockBytes * 4;
      const out = new Uint8Array(Math.max(isSmall ? 0 : full, this.#size + (this.#size >> 1)));
      out.set(this.#out.subarray(0, start));
      this.#out = out;
    }
    return this.#out.subarray(start, this.#size);
  }
}

function indexChecksum(
  { checksum }: Pick<LogDeps, "checksum">,
  name: string,
  sealed: Uint8Array,
): bigint {
  return checksum.ofParts([utf8Bytes(name), sealed]);
}

/**
 * Throws SealError. A frame says how it was sealed, so it can be opened after the stream's
 * compression has changed.
 */
function openFrame(sealer: Sealer | null, frame: Uint8Array, s2: S2Codec): Uint8Array {
  return sealer === null ? openUnencrypted(frame, s2) : sealer.open(frame);
}

function damaged(what: string): SealError {
  return new SealError("DAMAGED", what);
}

/**
 * Takes the last `indexSize` bytes of an object, and returns its encoded index after checking all
 * of it. Throws SealError.
 */
export function openIndex(
  deps: Pick<LogDeps, "checksum" | "s2">,
  sealer: Sealer | null,
  object: RemoteObject,
  tail: Uint8Array,
): Uint8Array {
  const end = tail.length - trailerBytes;
  if (end < 1 || !equalBytes(tail.subarray(-magic.length, -1), magic.subarray(0, -1))) {
    throw damaged("it is not an object of a stream");
  }
  if (tail.at(-1) !== objectVersion) {
    throw damaged(`its format version ${tail.at(-1)} is not supported`);
  }
  const sealed = tail.subarray(0, end);
  const stored = new DataView(tail.buffer, tail.byteOffset).getBigUint64(end, true);
  if (stored !== indexChecksum(deps, object.name, sealed)) {
    throw damaged("its index has a wrong checksum");
  }
  const bytes = openFrame(sealer, sealed, deps.s2).slice();
  if (!isIndexOf(object, ObjectIndex.decode(bytes))) {
    throw damaged("its index is malformed");
  }
  return bytes;
}

/** Whether an index is sound and agrees with the description of its object. */
export function isIndexOf(object: RemoteObject, index: ObjectIndex | null): boolean {
  return (
    index?.messages === object.messages &&
    object.messages <= maxObjectMessages &&
    index.blocks.offsets.at(-1) === object.size - object.indexSize &&
    index.isSound() &&
    index.sequenceAt(0) >= object.firstSequence &&
    index.sequenceAt(index.messages - 1) <= object.lastSequence
  );
}

/**
 * Verifies a downloaded block and returns its records, which may be a part of `stored`. Throws
 * SealError.
 */
export function openBlock(
  deps: Pick<LogDeps, "checksum" | "s2">,
  sealer: Sealer | null,
  blocks: BlockTable,
  block: number,
  stored: Uint8Array,
): Uint8Array {
  if (deps.checksum.of(stored) !== blocks.checksums[block]) {
    throw damaged(`block ${block} has a wrong checksum`);
  }
  const records = openFrame(sealer, stored, deps.s2);
  const view = new DataView(records.buffer, records.byteOffset, records.length);
  let at = 0;
  while (isPlausible(view, at, records.length - at)) {
    at += view.getInt32(at, true);
  }
  if (at !== records.length || at !== blocks.recordBytes[block]) {
    throw damaged(`block ${block} is malformed`);
  }
  return records;
}
