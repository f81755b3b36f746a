// Reads a backup of either version, incrementally, into a stream that is being restored.

import { ByteQueue } from "../../base/byte-queue.ts";
import { equalBytes, utf8Text } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { archiveMagic } from "../../formats/archive-head.ts";
import { type ArchiveEntry, ArchiveError, ArchiveReader } from "../../formats/archive-reader.ts";
import {
  decodeText,
  flag,
  integer,
  maybe,
  sequence,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import { S2Error, S2StreamReader } from "../../formats/s2-stream.ts";
import type { S2Codec } from "../../ports/compression.ts";
import { archiveEntryNames } from "../../protocol/snapshot-extension.ts";
import {
  type BackedUpOrigins,
  backedUpOriginsKind,
  restoredOrigins,
} from "../stream/source/carried-positions.ts";
import { encodeOrigins } from "../stream/source/origin-journal.ts";
import { BackupError } from "./backup-error.ts";
import { type ConsumerRecord, readConsumerRecord } from "./consumer-record.ts";
import { FileBackup } from "./file-backup.ts";
import { keepingPassedMessages } from "./nats-consumers.ts";
import {
  type BackupRequest,
  type RestoredConsumer,
  RestoredMessages,
  type RestoreTarget,
} from "./restored-messages.ts";

const stateName = "state.json";
const consumerPrefix = "consumers/";

/** The interface of the readers for both backup versions. */
interface FormatReader {
  /** Whether the backup records the stream's positions in its mirror or sources. */
  readonly hasPositions?: boolean;
  /** The recorded time of the stream's last message, which may have been removed. */
  readonly lastMicros?: number;
  write(bytes: Uint8Array): void;
  /** Throws BackupError if the backup is incomplete. */
  end(): Gradual<void>;
}

export class BackupReader {
  readonly #restore: RestoreTarget;
  readonly #wanted: BackupRequest;
  readonly #stream: S2StreamReader;
  readonly #opening: ByteQueue = new ByteQueue();
  #format: FormatReader | null = null;

  constructor(restore: RestoreTarget, wanted: BackupRequest, s2: S2Codec) {
    this.#stream = new S2StreamReader((bytes) => this.#take(bytes), s2);
    this.#restore = restore;
    this.#wanted = wanted;
  }

  /** The bytes are retained, not copied. Throws BackupError. */
  write(bytes: Uint8Array): void {
    this.#check();
    asBackupError(() => this.#stream.write(bytes));
    this.#check();
  }

  /** Called after the last chunk. Throws BackupError if the backup is incomplete. */
  *end(): Gradual<void> {
    this.#check();
    asBackupError(() => this.#stream.end());
    if (this.#format === null) {
      throw new BackupError("unexpected EOF");
    }
    for (const _ of this.#format.end()) {
      yield;
      this.#check();
    }
    const { hasPositions = false, lastMicros = 0 } = this.#format;
    if (!hasPositions) {
      const { lastTimeMicros } = this.#restore.store.state;
      this.#restore.sourcesStartMicros = Math.max(lastMicros, lastTimeMicros);
    }
  }

  #check(): void {
    const refusal = this.#restore.refusal();
    if (refusal !== null) {
      throw new BackupError(refusal.description);
    }
  }

  #take(bytes: Uint8Array): void {
    if (this.#format !== null) {
      this.#format.write(bytes);
      return;
    }
    this.#opening.add(bytes);
    if (this.#opening.length >= archiveMagic.length) {
      this.#format = equalBytes(this.#opening.peek(archiveMagic.length), archiveMagic)
        ? new ArchiveBackup(this.#restore, this.#wanted)
        : new FileBackup(this.#restore, this.#wanted);
      this.#format.write(this.#opening.take(this.#opening.length));
    }
  }
}

function asBackupError(action: () => void): void {
  try {
    action();
  } catch (failure) {
    throw failure instanceof S2Error || failure instanceof ArchiveError
      ? new BackupError(failure.message, { cause: failure })
      : failure;
  }
}

const stateKind = shape("server.StreamState", {
  first_seq: sequence,
  last_seq: sequence,
  last_ts: timeNanos,
  consumer_count: integer,
  midge_passed_acked: flag,
  midge_origins: maybe(backedUpOriginsKind),
});

const trailerKind = shape("BackupTrailer", { last_seq: sequence, origins: backedUpOriginsKind });

/**
 * Releases before 1.10 set `midge_passed_acked` for a work queue, to state that the jobs which its
 * consumers have passed were acknowledged. That cannot hold for a consumer with another start, or
 * one that has delivered nothing since its reset.
 */
function withPassedAcknowledged({ config, state }: ConsumerRecord): ConsumerRecord["state"] {
  const hasSkipped = config.deliverPolicy !== "all" || state.deliveredConsumer === 0;
  return { ...state, trackedFrom: hasSkipped ? state.floorStream + 1 : 1 };
}

/** Reads a version 2 backup: the stream state, the consumers, the messages and an end entry. */
class ArchiveBackup implements FormatReader {
  hasPositions = false;
  lastMicros = 0;
  readonly #restore: RestoreTarget;
  readonly #reader: ArchiveReader = new ArchiveReader((entry) => this.#take(entry));
  readonly #messages: RestoredMessages;
  readonly #consumers: RestoredConsumer[] = [];
  /** Null until the state entry has been read. */
  #consumersLeft: number | null = null;
  #lastSequence = 0;
  #passedAreAcked = false;
  #hasEnded = false;

  constructor(restore: RestoreTarget, wanted: BackupRequest) {
    this.#restore = restore;
    this.#messages = new RestoredMessages(restore, wanted.nowMicros);
  }

  write(bytes: Uint8Array): void {
    this.#reader.write(bytes);
  }

  *end(): Gradual<void> {
    if (!this.#hasEnded) {
      throw new BackupError("backup was truncated");
    }
    const { config, store } = this.#restore;
    store.skipTo(this.#lastSequence + 1);
    const stored = this.#consumers;
    const keepsPassed =
      config.retention === "workqueue" && stored.some(({ state }) => !state.trackedFrom);
    for (const consumer of keepsPassed ? yield* keepingPassedMessages(stored, store) : stored) {
      this.#restore.addConsumer(consumer);
    }
  }

  #take(entry: ArchiveEntry): void {
    if (this.#hasEnded) {
      this.#takeTrailer(entry);
    } else if (this.#consumersLeft === null) {
      this.#takeState(entry);
    } else if (this.#consumersLeft > 0) {
      this.#takeConsumer(entry);
      this.#consumersLeft--;
    } else if (entry.sequence > 0) {
      this.#takeMessage(entry);
    } else if (entry.timeNanos === 0n && entry.content.length === 0) {
      this.#hasEnded = true;
    } else {
      throw new BackupError("expected message sequence");
    }
  }

  #takeState(entry: ArchiveEntry): void {
    if (utf8Text(entry.name) !== stateName) {
      throw new BackupError(`expected ${stateName} first`);
    }
    const state = decodeText(utf8Text(entry.content), stateKind);
    if (!state.ok) {
      throw new BackupError(`error in ${stateName}: ${state.refusal}`);
    }
    this.#consumersLeft = Math.max(0, state.value.consumer_count);
    this.#lastSequence = state.value.last_seq;
    this.#passedAreAcked = state.value.midge_passed_acked;
    this.lastMicros = Number((state.value.last_ts ?? 0n) / bigNanosPerMicro);
    if (state.value.midge_origins !== null) {
      this.#takePositions(state.value.midge_origins);
    }
    this.#restore.store.skipTo(state.value.first_seq);
  }

  /** Ignores any other entry after the end. */
  #takeTrailer({ name, content }: ArchiveEntry): void {
    if (utf8Text(name) === archiveEntryNames.origins) {
      const trailer = decodeText(utf8Text(content), trailerKind);
      if (!trailer.ok) {
        throw new BackupError(`error in ${archiveEntryNames.origins}: ${trailer.refusal}`);
      }
      this.#lastSequence = Math.max(this.#lastSequence, trailer.value.last_seq);
      this.#takePositions(trailer.value.origins);
    }
  }

  #takePositions(carried: BackedUpOrigins): void {
    this.hasPositions = true;
    const origins = restoredOrigins(carried, this.#restore.config, this.#lastSequence);
    if (origins !== null) {
      this.#restore.origins = encodeOrigins(origins);
    }
  }

  #takeConsumer(entry: ArchiveEntry): void {
    const path = utf8Text(entry.name);
    if (!path.startsWith(consumerPrefix)) {
      throw new BackupError(`expected consumer, found "${path}"`);
    }
    const name = path.slice(consumerPrefix.length);
    const record = readConsumerRecord(name, entry.content);
    const state = this.#passedAreAcked ? withPassedAcknowledged(record) : record.state;
    this.#consumers.push({ name, createdNanos: null, config: record.config, state });
  }

  #takeMessage(entry: ArchiveEntry): void {
    const { sequence: at, headerLength, bodyLength, name, content } = entry;
    const { config, store } = this.#restore;
    // A stream keeps its messages when `max_msg_size` is lowered, and the server adds headers to
    // some, so neither is checked here.
    if (bodyLength > this.#restore.maxPayload) {
      throw new BackupError(`message sequence ${at} exceeds maximum payload size`);
    }
    if (at <= store.state.lastSequence) {
      throw new BackupError(`message sequence ${at} out of order`);
    }
    this.#messages.add(name, {
      sequence: at,
      timeNanos: entry.timeNanos,
      bytes: content,
      headerStart: 0,
      headerLength,
      bodyStart: headerLength,
      bodyLength,
    });
    // The message was published during the backup. The one that it replaced must not count towards
    // the other limits, which would discard the oldest keys of a bucket.
    if (at > this.#lastSequence && config.maxMessagesPerSubject > 0) {
      this.#messages.removeReplaced(name, config.maxMessagesPerSubject);
    }
  }
}
