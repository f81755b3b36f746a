// Applies the messages and records of a snapshot (stream-snapshot.ts) to a replica that may already
// have some of them. A message is dropped only where the snapshot says that it was removed. A
// sequence that the sender has lost, or does not mention, is kept if this replica has it, and is
// marked as lost otherwise.

import { VarintReader } from "../../../formats/varint-reader.ts";
import type { GroupSpace } from "../../../replication/group-space.ts";
import { MessageView } from "../../store/message-view.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { IdList } from "../../stream/publish/id-list.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import { idBytesOf } from "../../stream/publish/removed-ids.ts";
import type { Stream } from "../../stream/stream.ts";
import type { AdoptEntry } from "../../stream/stream-entry.ts";
import { keepUploadedIds } from "../../tier/upload/stream-tiering.ts";
import { readEntry } from "../log/entry-reader.ts";
import { recordKind, snapshotTag } from "./stream-snapshot.ts";

const admissionStepBytes = 256 * 1024;

type SnapshotSpace = Pick<GroupSpace, "admitSnapshot" | "shortage">;

export class SnapshotReceiver {
  /**
   * The log index that the snapshot's consumers reflect, if that is after the snapshot's index, and
   * otherwise 0.
   */
  consumersIndex = 0;
  /** True once a message did not fit on the disk. The removals before it have been applied. */
  isRefused = false;
  /** True if the local messages are not the sender's, so that the snapshot cannot continue them. */
  isContradicted = false;
  readonly #stream: Stream;
  readonly #space: SnapshotSpace | null;
  /** An earlier attempt at this copy was refused, and has stored most of the IDs. */
  readonly #isRetry: boolean;
  /** The size of the sender's messages, and their disk space. */
  #size = { bytes: 0, diskBytes: 0 };
  /** The bytes that may be stored before the disk budget is asked again. */
  #admittedBytes = 0;
  readonly #draft: MessageDraft = new MessageDraft();
  /** The first sequence that the snapshot has not described yet. */
  #next = 0;

  constructor(stream: Stream, space: SnapshotSpace | null = null) {
    this.#space = space;
    this.#isRetry = Boolean(space?.shortage);
    this.#stream = stream;
  }

  /** Returns false if the bytes cannot be understood, or if the snapshot is refused. */
  take(bytes: Uint8Array): boolean {
    if (bytes[0] === snapshotTag) {
      return this.#takeRecord(bytes[1], bytes.subarray(2));
    }
    const entry = readEntry(bytes, this.#draft);
    if (entry === null || entry.kind === "consumer") {
      return false;
    }
    if (entry.kind === "purge") {
      // If all of its messages are removed, this replica may have missed a complete purge.
      const erases = entry.below > this.#stream.store.state.lastSequence;
      this.#stream.replay({ ...entry, erases });
      this.#next = entry.below;
      return true;
    }
    if (entry.kind === "append") {
      if (entry.endSequence > this.#stream.store.state.lastSequence && !this.#admit(bytes.length)) {
        return false;
      }
      this.#reach(entry.sequence);
      this.#next = entry.endSequence + 1;
    } else if (entry.kind === "skip") {
      this.#reach(entry.next);
    } else if (entry.kind === "adopt") {
      this.#beforeObject(entry);
    }
    this.#stream.replay(entry);
    if (entry.kind === "tier") {
      // The epoch follows the messages. A snapshot does not say which of the absent ones were
      // erased.
      const { tier, state } = this.#stream.store;
      tier?.assumeErased(state.lastSequence);
    }
    return true;
  }

  /** The whole rest must fit, or a useless part of it would take the other streams' space. */
  #admit(entryBytes: number): boolean {
    this.#admittedBytes -= entryBytes;
    if (this.#admittedBytes < 0 && this.#space !== null) {
      const { bytes, diskBytes } = this.#size;
      const missingShare = bytes === 0 ? 0 : 1 - this.#stream.store.state.bytes / bytes;
      const neededBytes = Math.max(Math.ceil(missingShare * diskBytes), entryBytes);
      this.isRefused = !this.#space.admitSnapshot(neededBytes);
      this.#admittedBytes = admissionStepBytes;
    }
    return !this.isRefused;
  }

  #beforeObject({ object, removed }: AdoptEntry): void {
    const { lastSequence } = this.#stream.store.state;
    this.#reach(object.firstSequence);
    removed.eachRun((first, last) => {
      this.#remove(first, last + 1);
      return last < lastSequence;
    });
    this.#next = Math.max(this.#next, object.lastSequence + 1);
  }

  #takeLastId(reader: VarintReader): boolean {
    const { store, ids } = this.#stream;
    const [sequence, id] = [reader.number(), reader.text()];
    if (sequence === store.state.lastSequence) {
      ids.lastId.set(id);
    }
    keepUploadedIds(this.#stream, () => undefined);
    return !reader.isBroken;
  }

  /**
   * The messages of an unfinished snapshot are in no log, so terms cannot show that their sender
   * has been restored from an older copy since.
   */
  #takeResumed(reader: VarintReader): boolean {
    const [sequence, timeMicros] = [reader.number(), reader.number()];
    const view = new MessageView();
    this.isContradicted =
      !reader.isBroken &&
      attemptRead(() => this.#stream.store.describe(sequence, view)) === true &&
      view.timeMicros !== timeMicros;
    return !(reader.isBroken || this.isContradicted);
  }

  #takeRecord(kind: number | undefined, body: Uint8Array): boolean {
    if (kind === recordKind.ids) {
      this.#takeIds(body);
      return true;
    }
    const reader = new VarintReader(body);
    if (kind === recordKind.lastId) {
      return this.#takeLastId(reader);
    }
    const { store } = this.#stream;
    const [from, below] = [reader.number(), reader.number()];
    if (kind === recordKind.resumed) {
      return this.#takeResumed(reader);
    }
    if (kind === recordKind.lost) {
      const [, end] = [reader.number(), reader.number()];
      this.#reach(end);
    } else if (kind === recordKind.gap && !reader.isBroken) {
      this.#reach(from);
      this.#remove(from, below);
      this.#next = below;
    } else if (kind === recordKind.lostRemote && !reader.isBroken) {
      for (let at = store.index.nextAbsent(from); at < below;) {
        const end = Math.min(below, store.nextPresent(at));
        store.integrity?.markLost(at, end - 1);
        at = store.index.nextAbsent(end);
      }
    } else if (kind === recordKind.size) {
      this.#size = { bytes: reader.number(), diskBytes: reader.number() };
    } else if (kind === recordKind.consumersIndex) {
      this.consumersIndex = from;
    } else if (kind === recordKind.erased) {
      for (let sequence = from; sequence < below; sequence++) {
        attemptRead(() => store.eraseRemoved?.(sequence));
      }
    }
    return !reader.isBroken;
  }

  #takeIds(body: Uint8Array): void {
    const { duplicates, gone } = this.#stream.ids;
    const ids = new IdList([idBytesOf(body)]);
    const first = ids.sequence;
    const known = duplicates.size;
    while (!ids.isAtEnd) {
      ids.moveTo(duplicates);
    }
    if (!this.#isRetry || duplicates.size !== known) {
      gone?.learned(body, first);
    }
  }

  /**
   * The sender has none of the messages from the last described sequence up to this one, and has
   * not called them removed.
   */
  #reach(below: number): void {
    const { store } = this.#stream;
    const first = Math.max(this.#next, store.state.lastSequence + 1);
    this.#next = Math.max(this.#next, below);
    if (first < below) {
      this.#stream.replay({ kind: "skip", next: below });
      store.integrity?.markLost(first, below - 1);
    }
  }

  #remove(from: number, below: number): void {
    const { store } = this.#stream;
    let sequence = store.nextPresent(from);
    for (; sequence < below; sequence = store.nextPresent(sequence + 1)) {
      this.#stream.replay({ kind: "remove", sequence, erases: false, isAcknowledged: false });
    }
    store.integrity?.removeLost(from, below - 1);
  }
}
