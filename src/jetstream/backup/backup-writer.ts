// Produces a stream's backup on demand, compressed with S2: the state, the consumers, the messages
// and an end entry. An incremental backup has only the newer messages, and ends with a trailer.

import type { CopyBytes } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { utf8Bytes } from "../../base/text.ts";
import {
  type ArchiveHead,
  archiveHead,
  archiveMagic,
  writeArchiveHead,
} from "../../formats/archive-head.ts";
import { goJson } from "../../formats/go-json.ts";
import { S2StreamWriter } from "../../formats/s2-stream.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { S2Codec } from "../../ports/compression.ts";
import { replacesMessages } from "../../protocol/replaced-messages.ts";
import { archiveEntryNames } from "../../protocol/snapshot-extension.ts";
import { unreadableNow } from "../api-error.ts";
import { withStreamReplicas } from "../consumer/config/consumer-defaults.ts";
import type { SavableConsumer } from "../consumer/state/consumer-backup.ts";
import { readMessage, readNext } from "../store/message-reads.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { UnreadableError } from "../store/unreadable.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import { BackupError } from "./backup-error.ts";
import { BackupRounds } from "./backup-rounds.ts";
import { BackupTrailer, type IncrementRequest } from "./backup-trailer.ts";
import { consumerRecordParts } from "./consumer-record.ts";

interface BackedUpStream {
  readonly access: StreamAccess;
  consumers(): Iterable<SavableConsumer>;
}

const noName: Uint8Array = new Uint8Array(0);
const ending: ArchiveHead = { timeNanos: 0n, sequence: 0, headerLength: 0, bodyLength: 0 };

/** Bounds one step, because any number of similar messages may compress into one chunk. */
const maxPreparedRecords = 2048;
const maxPreparedTrailerEntries = 4;
/** The parts of a consumer's record are compressed in steps of about this size. */
const maxConsumerStepBytes: number = 256 * 1024;

export class BackupWriter {
  readonly #stream: BackedUpStream;
  readonly #store: MessageStore;
  readonly #rounds: BackupRounds;
  /** Null for a backup in the standard format. */
  readonly #trailer: BackupTrailer | null;
  /** Set once the end entry is written. */
  #trailerEntries: Iterator<readonly [string, Uint8Array]> | null = null;
  readonly #nowNanos: bigint;
  /** The compressed output. One buffer serves all chunks, so that they need no fresh pages. */
  readonly #ready: VarintWriter = new VarintWriter();
  /** The bytes at the start of `#ready` that `take` has returned. */
  #takenBytes = 0;
  readonly #out: S2StreamWriter;
  readonly #head: VarintWriter = new VarintWriter();
  readonly #view: MessageView = new MessageView("ahead");
  readonly #consumers: SavableConsumer[];
  /** Set while the record of a large consumer is being written. */
  #consumerSteps: Gradual<void> | null = null;
  /** The trailer of a standard backup, if its positions are later than those of `state.json`. */
  #laterOrigins: object | null = null;
  #next: number;
  #hasAllMessages: boolean;
  #hasEnded = false;

  /**
   * `state` is the stream's state when the backup was requested. Its consumer count is overwritten
   * here.
   */
  constructor(
    stream: BackedUpStream,
    state: object,
    hasConsumers: boolean,
    nowNanos: bigint,
    s2: S2Codec,
    increment: IncrementRequest | null = null,
    copy?: CopyBytes,
  ) {
    this.#out = new S2StreamWriter((bytes) => this.#addReady(bytes), s2, copy);
    this.#stream = stream;
    this.#nowNanos = nowNanos;
    this.#store = stream.access.store;
    this.#rounds = new BackupRounds(this.#store);
    this.#trailer = increment && new BackupTrailer(stream.access, increment);
    this.#next = (increment?.after ?? 0) + 1;
    this.#hasAllMessages = increment?.after === null;
    this.#beginRound();
    this.#consumers = hasConsumers
      ? [...stream.consumers()].filter(({ offlineReason }) => offlineReason === "")
      : [];
    this.#out.write(archiveMagic);
    const counted = {
      ...state,
      consumer_count: this.#consumers.length,
      midge_origins: stream.access.origins?.backedUp(true),
    };
    this.#writeText(archiveEntryNames.state, utf8Bytes(goJson(counted)));
  }

  /**
   * Produces part of the next `length` bytes. Returns true if `take` has no more to produce. Throws
   * UnreadableError or BackupError.
   */
  prepare(length: number): boolean {
    for (let left = maxPreparedRecords; this.#lacks(length); left--) {
      if (left === 0) {
        return false;
      }
      this.#makeMore();
      if (this.#consumerSteps !== null) {
        left = 1;
      } else if (this.#trailerEntries !== null && !this.#hasEnded) {
        left = Math.min(left, maxPreparedTrailerEntries);
      }
    }
    return true;
  }

  /**
   * Returns the next `length` bytes, producing them as needed. Fewer bytes mean the end of the
   * backup. They are valid until the next call of `prepare` or `take`. Throws UnreadableError, and
   * may then be called again.
   */
  take(length: number): Uint8Array {
    while (this.#lacks(length)) {
      this.#makeMore();
    }
    const taken = this.#ready.bytes.subarray(this.#takenBytes, this.#takenBytes + length);
    this.#takenBytes += taken.length;
    return taken;
  }

  /** Call it directly after `take` has thrown; see `MessageStore.whenReadable`. */
  whenReadable(onReadable: () => void): Disposable | null {
    return this.#trailer?.whenDurable(onReadable) ?? this.#store.whenReadable(onReadable);
  }

  #lacks(length: number): boolean {
    return this.#ready.length - this.#takenBytes < length && !this.#hasEnded;
  }

  #addReady(bytes: Uint8Array): void {
    const ready = this.#ready;
    if (this.#takenBytes > 0) {
      const rest = ready.bytes.subarray(this.#takenBytes);
      this.#takenBytes = 0;
      ready.clear();
      ready.append(rest);
    }
    ready.append(bytes);
  }

  #makeMore(): void {
    this.#trailer?.readAnchor();
    const beginsConsumer = this.#consumerSteps === null && this.#consumers.length > 0;
    const consumer = beginsConsumer ? this.#consumers.shift() : undefined;
    const steps = consumer === undefined ? this.#consumerSteps : this.#writeConsumer(consumer);
    if (steps !== null) {
      this.#consumerSteps = steps.next().done === true ? null : steps;
    } else if (this.#hasAllMessages) {
      this.#writeEnd();
    } else if (!this.#writeMessage()) {
      this.#endRound();
    }
  }

  #beginRound(): void {
    this.#rounds.begin(this.#next);
    this.#trailer?.capture();
  }

  /**
   * The standard format cannot say that the backup is inexact, or that a message was removed after
   * it was sent. Further rounds would thus take a queue beyond its limits.
   */
  #endRound(): void {
    const { config, store } = this.#stream.access;
    const rounds = this.#rounds;
    const isStandard = this.#trailer === null;
    if (store !== this.#store) {
      throw new BackupError("the stream was closed during the backup");
    }
    if (rounds.isExact || (isStandard && !replacesMessages(config, store.state))) {
      this.#hasAllMessages = true;
    } else if (!rounds.isStalled) {
      this.#next = rounds.lastSequence + 1;
      this.#beginRound();
      // A sourced message that is replaced before it is read leaves no header to restore its
      // position from.
      const origins = isStandard ? this.#stream.access.origins?.backedUp(true) : undefined;
      this.#laterOrigins = origins ? { last_seq: rounds.lastSequence, origins } : null;
    } else if (isStandard) {
      throw new BackupError("messages are replaced faster than the backup can be transferred");
    } else {
      this.#hasAllMessages = true;
    }
  }

  #writeEnd(): void {
    if (this.#trailerEntries === null) {
      this.#trailer?.requireDurable();
      this.#out.write(archiveHead(noName, ending));
      this.#trailerEntries =
        this.#trailer?.entries(this.#rounds.isExact) ?? this.#standardTrailer();
    }
    const entry = this.#trailerEntries.next();
    if (entry.done === true) {
      this.#out.flush();
      this.#hasEnded = true;
    } else {
      this.#writeText(entry.value[0], entry.value[1]);
    }
  }

  /** nats-server and the `nats` tool ignore what follows the end entry. */
  *#standardTrailer(): Generator<readonly [string, Uint8Array]> {
    if (this.#laterOrigins !== null) {
      yield [archiveEntryNames.origins, utf8Bytes(goJson(this.#laterOrigins))];
    }
  }

  /** The first step copies the consumer's state, and the others encode and compress that copy. */
  *#writeConsumer(consumer: SavableConsumer): Gradual<void> {
    const { name } = consumer;
    const stream = this.#stream.access.config;
    const config = withStreamReplicas(consumer.config, stream);
    const state = consumer.backup(this.#rounds.lastSequence);
    // The configuration of an ephemeral consumer may have no name.
    const named = config.name === "" ? { ...config, name } : config;
    // A job may be backed up between its acknowledgement and its removal.
    const isOfQueue = stream.retention === "workqueue";
    const parts = yield* consumerRecordParts({ config: named, state }, isOfQueue);
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    this.#writeHead(archiveEntryNames.consumerPrefix + name, length);
    let stepBytes = 0;
    for (const part of parts) {
      if (stepBytes >= maxConsumerStepBytes) {
        stepBytes = 0;
        yield;
      }
      this.#out.write(part);
      stepBytes += part.length;
    }
  }

  #writeText(name: string, content: Uint8Array): void {
    this.#writeHead(name, content.length);
    this.#out.write(content);
  }

  #writeHead(name: string, bodyLength: number): void {
    const head = { ...ending, timeNanos: this.#nowNanos, bodyLength };
    this.#out.write(archiveHead(utf8Bytes(name), head));
  }

  /**
   * Returns false if the round has no more messages. Throws UnreadableError if the next one cannot
   * be read.
   */
  #writeMessage(): boolean {
    const view = this.#view;
    const upTo = this.#rounds.lastSequence;
    // A message that directly follows the previous one needs no search.
    const direct = this.#next > upTo ? "absent" : readMessage(this.#store, this.#next, view);
    const result =
      direct === "absent"
        ? readNext(this.#store, SubjectFilter.all, this.#next, view, upTo)
        : direct;
    if (result === "unavailable") {
      throw new UnreadableError(unreadableNow);
    }
    if (result === "absent") {
      return false;
    }
    this.#next = view.sequence + 1;
    this.#rounds.onRead();
    this.#head.clear();
    writeArchiveHead(this.#head, view.subjectLength, view);
    this.#out.write(this.#head.bytes);
    this.#out.write(view.bytes, view.subjectStart, view.bodyStart + view.bodyLength);
    return true;
  }
}
