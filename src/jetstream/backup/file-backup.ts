// Reads a version 1 backup: a tar archive of nats-server's own files for the stream, its message
// blocks and its consumers. Blocks arrive in order; a message's tombstone may be in a later block.
// Removals without a tombstone are in `index.db`, which follows the blocks, or before 2.10 in the
// `<n>.idx` that precedes each block.

import { utf8Text } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { textOfBytes } from "../../base/text.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { decodeText, plainText, shape, timeNanos } from "../../formats/json-kinds.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { BackupError } from "./backup-error.ts";
import { readConsumerMeta, readConsumerState } from "./consumer-record.ts";
import { FieldReader } from "./field-reader.ts";
import { type BlockRecord, checkedContent, readMessageBlock } from "./message-block.ts";
import { keepingPassedMessages, startsAtLastMessage, stateStartingAt } from "./nats-consumers.ts";
import { decodeBlockIndex, decodeIndex, type NatsIndex, removedIn } from "./nats-index.ts";
import {
  type BackupRequest,
  type RestoredConsumer,
  RestoredMessages,
  type RestoreTarget,
} from "./restored-messages.ts";
import { TarReader } from "./tar-reader.ts";

const removalsPerStep = 256;
const streamMeta = "meta.inf";
const errorFile = "errors.txt";
const indexFile = "msgs/index.db";
const blockName = /^msgs\/(\d+)\.(blk|idx)$/;
const consumerFile = /^obs\/([^/]+)\/(meta\.inf|o\.dat)$/;
const metaKind = shape("server.FileStreamInfo", { created: timeNanos, name: plainText });

export class FileBackup {
  readonly #restore: RestoreTarget;
  readonly #wanted: BackupRequest;
  readonly #reader: TarReader = new TarReader((name, content) => this.#take(name, content));
  readonly #messages: RestoredMessages;
  /** Consumers whose configuration has been read and whose state has not. */
  readonly #consumers: Map<string, Omit<RestoredConsumer, "state" | "name">> = new Map();
  readonly #complete: RestoredConsumer[] = [];
  #blockIndex: NatsIndex | null = null;
  /** The content of `index.db`, which is applied at the end. */
  #index: Uint8Array | null = null;
  #hasMeta = false;

  constructor(restore: RestoreTarget, wanted: BackupRequest) {
    this.#restore = restore;
    this.#wanted = wanted;
    this.#messages = new RestoredMessages(restore, wanted.nowMicros);
    restore.store.skipTo(wanted.firstSequence);
  }

  write(bytes: Uint8Array): void {
    this.#reader.write(bytes);
  }

  *end(): Gradual<void> {
    if (!this.#reader.hasEnded || !this.#hasMeta) {
      throw new BackupError("unexpected EOF");
    }
    for (const name of this.#consumers.keys()) {
      throw new BackupError(`error restoring consumer ["${name}"]: its state is missing`);
    }
    if (this.#index !== null) {
      yield* this.#applyIndex(this.#index);
    }
    const { config, store } = this.#restore;
    store.skipTo(this.#wanted.lastSequence + 1);
    const complete = this.#complete;
    const isQueue = config.retention === "workqueue";
    for (const consumer of isQueue ? yield* keepingPassedMessages(complete, store) : complete) {
      this.#restore.addConsumer(consumer);
    }
  }

  #take(name: string, content: Uint8Array): void {
    const [, block, extension] = blockName.exec(name) ?? [];
    const [, consumer, part] = consumerFile.exec(name) ?? [];
    if (name === streamMeta) {
      this.#takeMeta(content);
    } else if (name === errorFile) {
      throw new BackupError(`the backup is incomplete: ${utf8Text(content)}`);
    } else if (name === indexFile) {
      this.#index = content;
    } else if (extension === "idx") {
      this.#blockIndex = decodedBlockIndex(content, Number(block));
    } else if (block !== undefined) {
      this.#takeBlock(block, content);
    } else if (consumer !== undefined && part === "meta.inf") {
      this.#consumers.set(consumer, readConsumerMeta(consumer, content));
    } else if (consumer !== undefined) {
      this.#takeState(consumer, content);
    }
  }

  #takeMeta(content: Uint8Array): void {
    const meta = decodeText(utf8Text(content), metaKind);
    if (!meta.ok) {
      throw new BackupError(meta.refusal);
    }
    if (meta.value.name !== this.#restore.config.name) {
      throw new BackupError("stream names do not match");
    }
    this.#hasMeta = true;
    this.#restore.createdNanos = meta.value.created;
  }

  #takeBlock(number: string, content: Uint8Array): void {
    const { config, store } = this.#restore;
    const hash = this.#restore.natsHashOf(`${config.name}-${Number(number)}`);
    const listed = this.#blockIndex?.blocks.get(Number(number));
    const isRemoved = listed && removedIn(listed);
    const torn = readMessageBlock(content, hash, {
      message: (record) => isRemoved?.(record.sequence) || this.#takeMessage(record),
      deleted: (sequence) => {
        if (sequence > store.state.lastSequence) {
          store.skipTo(sequence + 1);
        } else {
          store.remove(sequence, false);
        }
      },
    });
    if (torn > 0) {
      throw new BackupError(
        `message block ${number} is damaged: its last ${torn} bytes are invalid`,
      );
    }
  }

  /**
   * nats-server writes the index after it has sent the blocks. If the stream took messages
   * meanwhile, a removed message may have been replaced by one that the backup lacks, so it is kept
   * if its subject still exists.
   */
  *#applyIndex(file: Uint8Array): Gradual<void> {
    const { config, store } = this.#restore;
    const content = checkedContent(file, this.#restore.natsHashOf(config.name));
    const index = content && (yield* decodedIndex(content));
    if (content === null || index === null) {
      return;
    }
    const subjects = new Set<string>();
    const replaces = config.maxMessagesPerSubject > 0 || config.allowRollup;
    if (replaces && index.lastSequence > store.state.lastSequence) {
      yield* decodedIndex(content, (bytes) => subjects.add(textOfBytes(bytes)));
    }
    const view = new MessageView();
    let visited = 0;
    for (const [first, last] of removedRanges(index)) {
      // A range without stored messages costs one lookup, and so counts as one visit.
      let at = first - 1;
      do {
        if (++visited % removalsPerStep === 0) {
          yield;
        }
        at = store.nextPresent(at + 1);
        const isKept =
          at > last || (subjects.size > 0 && store.read(at, view) && subjects.has(view.subject));
        if (!isKept) {
          store.remove(at, false);
        }
      } while (at < last);
    }
  }

  #takeMessage(record: BlockRecord): void {
    const { store } = this.#restore;
    if (record.sequence > store.state.lastSequence) {
      const { bytes, subjectStart, subjectLength } = record;
      this.#messages.add(bytes.subarray(subjectStart, subjectStart + subjectLength), record);
    }
  }

  #takeState(name: string, content: Uint8Array): void {
    const description = this.#consumers.get(name);
    if (description === undefined) {
      throw new BackupError(`error restoring consumer ["${name}"]: its configuration is missing`);
    }
    this.#consumers.delete(name);
    const corrupt = (): Error =>
      new BackupError(`error restoring consumer ["${name}"]: corrupt state`);
    const { config, createdNanos } = description;
    const stored = readConsumerState(new FieldReader(content, corrupt));
    // A missing position is backed up as zeros, which would deliver every message.
    const isMissing = stored.deliveredStream === 0 && startsAtLastMessage(config);
    const state =
      isMissing && createdNanos !== null ? stateStartingAt(this.#lastBefore(createdNanos)) : stored;
    this.#complete.push({ name, ...description, state });
  }

  /** The sequence of the last message that was stored before this time, or 0. */
  #lastBefore(nanos: bigint): number {
    const { store } = this.#restore;
    const view = new MessageView();
    const end = store.sequenceAt(Number(nanos / bigNanosPerMicro)) - 1;
    return store.previous(SubjectFilter.all, end, view) ? view.sequence : 0;
  }
}

/** The ranges of sequences up to the index's last one that have no message. */
function* removedRanges(index: NatsIndex): Generator<readonly [first: number, last: number]> {
  let next = 1;
  for (const block of [...index.blocks.values()].filter(({ bytes }) => bytes > 0)) {
    yield [next, block.firstSequence - 1];
    const deleted = block.deleted();
    // After 2.10 has encrypted a store, a block's set may include the messages of earlier blocks.
    for (let first = deleted.nextPresent(block.firstSequence); first >= 0;) {
      const end = deleted.nextAbsent(first);
      yield [first, Math.min(end - 1, block.lastSequence)];
      first = deleted.nextPresent(end);
    }
    next = Math.max(next, block.lastSequence + 1);
  }
  yield [next, index.lastSequence];
}

function* decodedIndex(
  bytes: Uint8Array,
  onSubject?: (subject: Uint8Array) => void,
): Gradual<NatsIndex | null> {
  try {
    return yield* decodeIndex(indexReader(bytes), onSubject);
  } catch (failure) {
    return nullIfMalformed(failure);
  }
}

function decodedBlockIndex(bytes: Uint8Array, block: number): NatsIndex | null {
  try {
    return decodeBlockIndex(indexReader(bytes), block);
  } catch (failure) {
    return nullIfMalformed(failure);
  }
}

function indexReader(bytes: Uint8Array): FieldReader {
  return new FieldReader(bytes, () => new BackupError("malformed index"));
}

/** nats-server ignores a malformed index too. */
function nullIfMalformed(failure: unknown): null {
  if (failure instanceof BackupError) {
    return null;
  }
  throw failure;
}
