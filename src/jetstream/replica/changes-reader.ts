// Reads the changes in a log entry of kind `changes` (entry-layout.ts) one after another. Messages are not copied, and the objects
// that describe messages and removals are reused. Malformed input ends the reading and never throws.

import { byteTextAt } from "../../base/byte-text.ts";
import { VarintReader } from "../../base/varint-reader.ts";
import { emptyMessage, messageTag, type NewMessage } from "../store/message-store.ts";
import type { IdHash } from "../stream/publish/id-hash.ts";
import type { LoggedRun, PurgeEntry, RemoveEntry } from "../stream/stream-entry.ts";
import { changeKind, consumerChange, entryKind, entryVersion, runFlag } from "./entry-layout.ts";
import type { ConsumerEntry } from "./entry-reader.ts";

export type Change = LoggedRun | RemoveEntry | PurgeEntry | ConsumerEntry;

const noBytes: Uint8Array = new Uint8Array(0);
const headBytes = 3;
/** The numbers kept for each message of a run, and their positions. */
const columns = 6;
const column = {
  idStart: 0,
  idLength: 1,
  header: 2,
  headerLength: 3,
  body: 4,
  bodyLength: 5,
} as const;

export function isChanges(entry: Uint8Array): boolean {
  return entry[1] === entryKind.changes && entry[0] === entryVersion;
}

/** Whether a `changes` entry has a change of a consumer. */
export function hasConsumerChanges(entry: Uint8Array): boolean {
  return entry[2] === 1;
}

export class ChangesReader {
  readonly #reader: VarintReader = new VarintReader(noBytes);
  readonly #run: EncodedRun = new EncodedRun();
  readonly #removal: RemoveEntry = removal(false);
  readonly #acknowledged: RemoveEntry = removal(true);

  /** True if the last `next` stopped at malformed input. */
  get isBroken(): boolean {
    return this.#reader.isBroken;
  }

  open(entry: Uint8Array): this {
    this.#reader.open(entry);
    this.#reader.skip(headBytes);
    this.#run.open(entry);
    return this;
  }

  /** The result is valid until the next call. Returns null at the end of the entry. */
  next(): Change | null {
    const reader = this.#reader;
    const change = reader.isAtEnd ? null : this.#read(reader);
    if (change === null && !reader.isBroken) {
      // An idle stream must not keep its last entry in memory.
      reader.open(noBytes);
      this.#run.open(noBytes);
    }
    return reader.isBroken ? null : change;
  }

  #read(reader: VarintReader): Change | null {
    switch (reader.byte()) {
      case changeKind.run:
        this.#run.read(reader);
        return this.#run;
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
        return {
          kind: "consumer",
          name: reader.text(),
          change: consumerChange.ledger,
          bytes: reader.copy(),
        };
      default:
        reader.isBroken = true;
        return null;
    }
  }
}

function removal(isAcknowledged: boolean): RemoveEntry {
  return { kind: "remove", sequence: 0, erases: false, isAcknowledged };
}

class EncodedRun implements LoggedRun {
  readonly kind = "logged" as const;
  count = 0;
  subject = "";
  firstSequence = 0;
  firstMicros = 0;
  contentBytes = 0;
  hasHeaders = false;
  hasIds = false;
  replaces = false;
  isFollowed = false;
  #bytes: Uint8Array = noBytes;
  /** Holds `columns` numbers for each message. */
  readonly #rows: number[] = [];
  readonly #message: NewMessage = emptyMessage();

  open(entry: Uint8Array): void {
    this.#bytes = entry;
    this.#message.headerBytes = entry;
    this.#message.bodyBytes = entry;
    this.firstSequence = 0;
    this.count = 0;
  }

  read(reader: VarintReader): void {
    const flags = reader.byte();
    const follows = (flags & runFlag.follows) !== 0;
    this.firstSequence = follows ? this.firstSequence + this.count : reader.number();
    this.firstMicros = follows ? this.firstMicros + this.count : reader.number();
    this.subject = reader.text(this.subject);
    this.count = reader.size();
    this.hasHeaders = (flags & runFlag.hasHeaders) !== 0;
    this.hasIds = (flags & runFlag.hasIds) !== 0;
    this.replaces = (flags & runFlag.replaces) !== 0;
    this.contentBytes = this.subject.length * this.count;
    if (this.count === 0 || this.firstSequence === 0) {
      reader.isBroken = true;
    }
    for (let index = 0; index < this.count && !reader.isBroken; index++) {
      this.#readMessage(reader, index * columns);
    }
    this.isFollowed = !reader.isAtEnd && this.#bytes[reader.offset] === changeKind.run;
    this.#message.subject = this.subject;
    this.#message.tags = this.hasIds ? messageTag.messageId : 0;
  }

  select(index: number): NewMessage {
    const message = this.#message;
    const rows = this.#rows;
    const at = index * columns;
    message.sequence = this.firstSequence + index;
    message.timeMicros = this.firstMicros + index;
    message.headerStart = rows[at + column.header] ?? 0;
    message.headerLength = rows[at + column.headerLength] ?? 0;
    message.bodyStart = rows[at + column.body] ?? 0;
    message.bodyLength = rows[at + column.bodyLength] ?? 0;
    return message;
  }

  hashId(index: number, into: IdHash): void {
    const at = index * columns;
    into.ofBytes(this.#bytes, this.#rows[at] ?? 0, this.#rows[at + column.idLength] ?? 0);
  }

  get lastMessageId(): string {
    const at = (this.count - 1) * columns;
    return this.hasIds
      ? byteTextAt(this.#bytes, this.#rows[at] ?? 0, this.#rows[at + column.idLength] ?? 0)
      : "";
  }

  #readMessage(reader: VarintReader, at: number): void {
    const idOffset = this.hasIds ? reader.size() : 0;
    const idLength = this.hasIds ? reader.size() : 0;
    const headerLength = this.hasHeaders ? reader.size() : 0;
    const header = reader.skip(headerLength);
    const bodyLength = reader.size();
    const body = reader.skip(bodyLength);
    if (idOffset + idLength > headerLength || (this.hasHeaders && headerLength === 0)) {
      reader.isBroken = true;
    }
    const rows = this.#rows;
    rows[at + column.idStart] = header + idOffset;
    rows[at + column.idLength] = idLength;
    rows[at + column.header] = header;
    rows[at + column.headerLength] = headerLength;
    rows[at + column.body] = body;
    rows[at + column.bodyLength] = bodyLength;
    this.contentBytes += headerLength + bodyLength;
  }
}
