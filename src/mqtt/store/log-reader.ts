// Follows the session log: it loads the last snapshot, and applies the entries after it in order.
// If entries that it still needs were purged, it starts again from the newer snapshot.

import { type Entry, entryCodec } from "./operations.ts";
import { decode } from "./record-codec.ts";
import { SessionState } from "./session-state.ts";
import { headCodec, type SnapshotHead, SnapshotReader } from "./snapshot.ts";
import { retryMillis, type StreamClient, type StreamMessage } from "./stream-client.ts";
import { logPrefix, logStream } from "./streams.ts";

/**
 * A lost read or append is repeated after this time. Repeating either is harmless, so it is shorter
 * than the API timeout.
 */
export const logTimeoutMillis = 2000;

export interface LogReaderDeps {
  readonly streams: StreamClient;
  readonly logId: string;
  /** The state was replaced by one from a snapshot. */
  onReplaced(): void;
  /** A request got no reply, which also happens if the stream was deleted. */
  onTrouble(): void;
  /** A server is writing a snapshot. */
  onChunk(): void;
  warn(text: string): void;
}

export class LogReader {
  readonly entrySubject: string;
  readonly headSubject: string;
  state: SessionState = new SessionState();
  /** The sequence of the last message that was applied or skipped. */
  applied = 0;
  /** The sequence of the last snapshot head, or 0. */
  headSequence = 0;
  /** The size of the last snapshot and of the entries after it. */
  logBytes = 0;
  /** The state has recovered messages that the last snapshot may lack. */
  needsSnapshot = false;
  readonly #deps: LogReaderDeps;
  /** The `upTo` of the snapshot that the state was loaded from. */
  #loadedUpTo = 0;
  #hasLoggedRecovery = false;

  constructor(deps: LogReaderDeps) {
    this.#deps = deps;
    this.entrySubject = `${logPrefix(deps.logId)}entry`;
    this.headSubject = `${logPrefix(deps.logId)}snapshot`;
  }

  /** Applies an entry of this server without reading it back, if it is the next one. */
  applyOwn(entry: Entry, sequence: number, bytes: number): boolean {
    const isNext = sequence === this.applied + 1;
    if (isNext) {
      this.applied = sequence;
      this.logBytes += bytes;
      this.state.apply(entry, sequence);
      this.#logProblems();
    }
    return isNext;
  }

  /**
   * Reads to the end of the log or, if `target` is not 0, at least to that sequence. Without
   * `onFailed`, it retries until it succeeds.
   */
  catchUp(target: number, onDone: () => void, onFailed?: () => void): void {
    const { streams, logId } = this.#deps;
    const again = (): void => this.catchUp(target, onDone, onFailed);
    let afterGap = 0;
    const onMessage = (message: StreamMessage): void => {
      if (afterGap === 0 && message.sequence === this.applied + 1) {
        this.#apply(message);
      } else if (message.sequence > this.applied) {
        afterGap ||= message.sequence;
      }
    };
    streams.read(
      logStream,
      `${logPrefix(logId)}>`,
      this.applied + 1,
      onMessage,
      (end) => {
        this.#logProblems();
        if (afterGap !== 0) {
          this.#bridge(afterGap, again);
        } else if (target === 0 ? end === "complete" : this.applied >= target) {
          onDone();
        } else if (end === "more") {
          streams.soon(again);
        } else {
          this.#retry(onFailed ?? again);
        }
      },
      logTimeoutMillis,
    );
  }

  #retry(action: () => void): void {
    this.#deps.onTrouble();
    this.#deps.streams.after(retryMillis, action);
  }

  #apply({ sequence, subject, body }: StreamMessage): void {
    this.applied = sequence;
    if (subject === this.entrySubject) {
      this.logBytes += body.length;
      const entry = decode(entryCodec, body);
      if (entry === null) {
        this.#logSkipped(sequence, "entry");
      } else {
        this.state.apply(entry, sequence);
      }
    } else if (subject === this.headSubject) {
      this.headSequence = sequence;
      this.#onHead(decode(headCodec, body));
    } else {
      this.#deps.onChunk();
    }
  }

  #onHead(head: SnapshotHead | null): void {
    const { recovery } = this.state;
    if (head === null) {
      this.#logSkipped(this.headSequence, "snapshot");
      return;
    }
    this.logBytes = head.bytes;
    this.needsSnapshot = !head.hasExactText && recovery.count > 0 && head.upTo > this.#loadedUpTo;
    if (head.hasExactText) {
      recovery.forgetDifferences();
    }
  }

  #logSkipped(sequence: number, kind: string): void {
    this.#deps.warn(
      `message ${sequence} of stream ${logStream} is not a valid ${kind} and was skipped`,
    );
  }

  #logProblems(): void {
    const { state } = this;
    if (state.skipped > 0) {
      this.#deps.warn(
        `stream ${logStream} has invalid records up to message ${this.applied}, so sessions may be incomplete; skipped records: ${state.skipped}`,
      );
      state.skipped = 0;
    }
    if (state.recovery.count > 0 && !this.#hasLoggedRecovery) {
      this.#hasLoggedRecovery = true;
      this.#deps.warn(
        "recovered messages with non-ASCII text that release 1.7 stored incorrectly; sessions may receive them late",
      );
    }
  }

  /** Deals with missing messages before the sequence `next`. */
  #bridge(next: number, onDone: () => void): void {
    const { streams, warn } = this.#deps;
    streams.readLast(logStream, this.headSubject, (found) => {
      const head = typeof found === "string" ? null : decode(headCodec, found.body);
      if (found === "failed") {
        this.#retry(onDone);
      } else if (head !== null && head.upTo > this.applied) {
        this.#load(head, new SnapshotReader(head.hasExactText === true), head.upTo + 1, onDone);
      } else {
        warn(
          `messages ${this.applied + 1} to ${next - 1} of stream ${logStream} are missing, so sessions may be incomplete`,
        );
        this.applied = next - 1;
        streams.soon(onDone);
      }
    });
  }

  #load(head: SnapshotHead, reader: SnapshotReader, from: number, onDone: () => void): void {
    const { streams } = this.#deps;
    let next = from;
    const onMessage = ({ sequence, body }: StreamMessage): void => {
      next = sequence + 1;
      reader.add(body);
    };
    streams.read(
      logStream,
      head.subject,
      from,
      onMessage,
      (end) => {
        const loadMore = (): void => this.#load(head, reader, next, onDone);
        if (end === "more") {
          streams.soon(loadMore);
        } else if (end === "failed") {
          this.#retry(loadMore);
        } else if (reader.chunks === head.chunks) {
          this.#adopt(head, reader, onDone);
        } else {
          this.#adoptIncomplete(head, reader, onDone);
        }
      },
      logTimeoutMillis,
    );
  }

  /**
   * Chunks are missing because a newer snapshot has replaced this one meanwhile, or else because
   * they are lost.
   */
  #adoptIncomplete(head: SnapshotHead, reader: SnapshotReader, onDone: () => void): void {
    const { streams, warn } = this.#deps;
    streams.readLast(logStream, this.headSubject, (found) => {
      if (typeof found === "string" || decode(headCodec, found.body)?.upTo !== head.upTo) {
        this.#retry(onDone);
      } else {
        warn(
          `the snapshot in stream ${logStream} has ${reader.chunks} of ${head.chunks} chunks, so sessions may be incomplete`,
        );
        this.#adopt(head, reader, onDone);
      }
    });
  }

  #adopt(head: SnapshotHead, reader: SnapshotReader, onDone: () => void): void {
    this.state.listener = null;
    this.state = reader.state;
    this.applied = head.upTo;
    this.#loadedUpTo = head.upTo;
    this.logBytes = head.bytes;
    this.#deps.onReplaced();
    this.#deps.streams.soon(onDone);
  }
}
