// Reads the changes in a log entry of kind `changes` (entry-layout.ts) one after another. Messages
// are not copied, and the objects that describe messages and removals are reused. Malformed input
// ends the reading and never throws.

import { assert } from "../../../base/assert.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageDraft, maxRunMessages } from "../../stream/publish/message-draft.ts";
import type { PurgeEntry, RemoveEntry } from "../../stream/stream-entry.ts";
import { changeKind, consumerChange, entryKind, entryVersion, runFlag } from "./entry-layout.ts";
import { type ConsumerEntry, readGroup } from "./entry-reader.ts";

export type Change = MessageDraft | RemoveEntry | PurgeEntry | ConsumerEntry;

const noBytes: Uint8Array = new Uint8Array(0);
const headBytes = 3;
/**
 * One array of each short length, which all readers share. A view or a copy of a few bytes would be
 * several times their size.
 */
const shortLedgers: readonly Uint8Array[] = Array.from({ length: 64 }, (_, length) => {
  return new Uint8Array(length);
});

export function isChanges(entry: Uint8Array): boolean {
  return isChangesAt(entry, 0);
}

export function isChangesAt(bytes: Uint8Array, start: number): boolean {
  return bytes[start + 1] === entryKind.changes && bytes[start] === entryVersion;
}

/** Whether a `changes` entry has a change of a consumer. */
export function hasConsumerChanges(entry: Uint8Array): boolean {
  return entry[2] === 1;
}

/** Whether an entry of any kind stores messages. */
export function hasMessages(entry: Uint8Array): boolean {
  if (!isChanges(entry)) {
    return entry[1] === entryKind.messages || entry[1] === entryKind.run;
  }
  const reader = new ChangesReader().open(entry);
  let change = reader.nextOfStream();
  while (change !== null && change.kind !== "append") {
    change = reader.nextOfStream();
  }
  return change !== null;
}

export class ChangesReader {
  readonly #reader: VarintReader = new VarintReader(noBytes);
  #entry: Uint8Array = noBytes;
  readonly #ledger: { -readonly [Key in keyof ConsumerEntry]: ConsumerEntry[Key] } = {
    kind: "consumer",
    name: "",
    change: consumerChange.ledger,
    bytes: noBytes,
  };
  readonly #run: MessageDraft = new MessageDraft();
  readonly #removal: RemoveEntry = removal(false);
  readonly #acknowledged: RemoveEntry = removal(true);

  /** True if the last `next` stopped at malformed input. */
  get isBroken(): boolean {
    return this.#reader.isBroken;
  }

  open(entry: Uint8Array): this {
    this.#reader.open(entry);
    this.#reader.skip(headBytes);
    this.#entry = entry;
    this.#run.begin(entry);
    return this;
  }

  /**
   * The result is valid until the next call, and a ledger until that of any reader. Returns null at
   * the end of the entry.
   */
  next(): Change | null {
    const reader = this.#reader;
    const change = reader.isAtEnd ? null : this.#read(reader);
    if (change === null && !reader.isBroken) {
      // An idle stream must not keep its last entry in memory.
      reader.open(noBytes);
      this.#entry = noBytes;
      this.#ledger.bytes = noBytes;
      this.#run.release();
    }
    return reader.isBroken ? null : change;
  }

  /** Like `next`, but skips the changes of consumers without decoding them. */
  nextOfStream(): Exclude<Change, ConsumerEntry> | null {
    const reader = this.#reader;
    while (!reader.isAtEnd && this.#entry[reader.offset] === changeKind.ledger) {
      reader.skip(1);
      reader.skip(reader.size());
      reader.skip(reader.size());
    }
    const change = this.next();
    assert(change?.kind !== "consumer", "a consumer's change was not skipped");
    return change;
  }

  #read(reader: VarintReader): Change | null {
    switch (reader.byte()) {
      case changeKind.run:
        return this.#readRun(reader);
      case changeKind.remove:
        this.#removal.sequence = reader.number();
        return this.#removal;
      case changeKind.acknowledged:
        this.#acknowledged.sequence = reader.number();
        return this.#acknowledged;
      case changeKind.evict:
        return {
          kind: "purge",
          filter: reader.text(),
          below: reader.number(),
          isFew: true,
          isEviction: true,
        };
      case changeKind.ledger:
        this.#ledger.name = reader.text(this.#ledger.name);
        this.#ledger.bytes = this.#readLedger(reader);
        return this.#ledger;
      default:
        reader.isBroken = true;
        return null;
    }
  }

  #readLedger(reader: VarintReader): Uint8Array {
    const start = reader.skip(reader.size());
    const short = shortLedgers[reader.offset - start];
    if (short === undefined) {
      return this.#entry.slice(start, reader.offset);
    }
    for (let at = 0; at < short.length; at++) {
      short[at] = this.#entry[start + at] ?? 0;
    }
    return short;
  }

  /**
   * Reads a change of kind `run`, and those directly after it that continue it with other subjects.
   */
  #readRun(reader: VarintReader): MessageDraft {
    const run = this.#run;
    const entry = this.#entry;
    const flags = reader.byte();
    const follows = (flags & runFlag.follows) !== 0;
    const sequence = follows ? run.sequence + run.total : reader.number();
    const timeMicros = follows ? run.timeMicros + run.total : reader.number();
    run.begin(entry);
    run.sequence = sequence;
    run.timeMicros = timeMicros;
    run.tags = (flags & runFlag.hasIds) === 0 ? 0 : messageTag.messageId;
    run.replaces = (flags & runFlag.replaces) !== 0;
    reader.isBroken ||= sequence === 0;
    readGroup(reader, run, flags);
    while (
      run.total < maxRunMessages &&
      !reader.isAtEnd &&
      entry[reader.offset] === changeKind.run &&
      entry[reader.offset + 1] === (flags | runFlag.follows)
    ) {
      reader.skip(2);
      readGroup(reader, run, flags);
    }
    return run;
  }
}

function removal(isAcknowledged: boolean): RemoveEntry {
  return { kind: "remove", sequence: 0, erases: false, isAcknowledged };
}
