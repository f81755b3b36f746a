// Writes a stream's messages into blocks, and reads them back. A block is an archive in the format
// of `formats/archive-head.ts`, without an end entry.

import type { SequenceSet } from "../base/sequence-set.ts";
import { archiveMagic, writeArchiveEntry } from "../formats/archive-head.ts";
import { type ArchiveEntry, ArchiveReader } from "../formats/archive-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import { headerValue } from "../protocol/headers.ts";
import { anchorOf } from "../protocol/snapshot-extension.ts";
import { backupError } from "./backup-deps.ts";
import type { Blob, Block, SavedStream } from "./manifest.ts";
import type { Packs } from "./packs.ts";

/** A block ends with the message that reaches this size, before compression. */
export const maxBlockBytes: number = 1024 * 1024;

export class BlockWriter {
  readonly blocks: Block[] = [];
  readonly #packs: Packs;
  readonly #out: VarintWriter = new VarintWriter();
  #first = 0;
  #last = 0;
  #count = 0;

  constructor(packs: Packs) {
    this.#packs = packs;
  }

  /** Sequences must ascend. */
  add(message: ArchiveEntry): void {
    if (this.#count++ === 0) {
      this.#out.append(archiveMagic);
      this.#first = message.sequence;
    }
    this.#last = message.sequence;
    writeArchiveEntry(this.#out, message);
    if (this.#out.length >= maxBlockBytes) {
      this.flush();
    }
  }

  flush(): void {
    if (this.#count > 0) {
      const range = { first: this.#first, last: this.#last, count: this.#count };
      const blob = this.#packs.add("messages", this.#out.bytes);
      this.blocks.push({ ...blob, ...range, size: this.#out.length });
      this.#out.clear();
      this.#count = 0;
    }
  }
}

/** Throws DamagedFileError. */
export function readEntries(packs: Packs, blob: Blob): readonly ArchiveEntry[] {
  const entries: ArchiveEntry[] = [];
  new ArchiveReader((entry) => entries.push(entry)).write(packs.read(blob));
  return entries;
}

export function headerOf({ content, headerLength }: ArchiveEntry, key: string): string | null {
  return headerLength === 0 ? null : headerValue(content.subarray(0, headerLength), key);
}

/** Whether a snapshot's anchor is "" or that of a saved message. Throws DamagedFileError. */
export function hasAnchor(packs: Packs, saved: SavedStream, anchor: string): boolean {
  if (anchor === "" || anchor === saved.anchor) {
    return true;
  }
  const sequence = Number.parseInt(anchor, 10);
  const block = saved.blocks.find(({ first, last }) => first <= sequence && sequence <= last);
  const stored = block && readEntries(packs, block).find((one) => one.sequence === sequence);
  return stored !== undefined && anchorOf(stored) === anchor;
}

/** Yields the messages of each block. Throws ServerError if any of `live` cannot be read. */
export function* liveMessages(
  packs: Packs,
  { name, blocks }: SavedStream,
  live: SequenceSet,
): Generator<readonly ArchiveEntry[]> {
  let count = 0;
  for (const block of blocks) {
    const messages = readEntries(packs, block).filter(
      ({ sequence }) => sequence <= block.last && live.has(sequence),
    );
    count += messages.length;
    yield messages;
  }
  if (count !== live.size) {
    throw backupError(`the backup has ${count} of the ${live.size} messages of stream ${name}`);
  }
}
