// Keeps the session log short. When the log is several times as large as the state, a server writes
// a snapshot into it and purges the messages before. If two servers do that at once, only the first
// head is stored.

import { assert } from "../../base/assert.ts";
import type { LogWriterDeps } from "./log-writer.ts";
import { encode } from "./record-codec.ts";
import { headCodec, type SnapshotHead, snapshotChunks } from "./snapshot.ts";
import { overdraftLine } from "./stream-client.ts";
import { logStream } from "./streams.ts";

/**
 * A snapshot is written when the log exceeds this size plus `growthFactor` times the size of the
 * state.
 */
export const minCompactionBytes: number = 8 * 1024 * 1024;
const growthFactor = 3;
/** No snapshot is begun for this long after a chunk was seen or an attempt failed. */
const pauseMillis = 2000;
/**
 * Gives the other servers time to read the entries, which is cheaper for them than loading the
 * snapshot.
 */
const purgeDelayMillis = 5000;
const urgentPurgeDelayMillis = 200;
/**
 * When storage is full, a state up to this size is written beyond the limit, if that frees at least
 * `minGainBytes`.
 */
export const maxUrgentSnapshotBytes: number = 32 * 1024 * 1024;
const minGainBytes = 4096;
/** Covers the snapshot and the entries that were written beyond the limit before it. */
const urgentLine: string = overdraftLine(2 * maxUrgentSnapshotBytes);

export interface LogCompactionDeps
  extends Pick<LogWriterDeps, "streams" | "reader" | "clock" | "server" | "isShared"> {
  /** Called with the sequence of a new head. */
  onWritten(sequence: number): void;
}

export class LogCompaction {
  readonly #deps: LogCompactionDeps;
  #notBeforeMillis = 0;
  #isWriting = false;
  #attempts = 0;
  /** JetStream has rejected an entry for lack of space, and no snapshot has been begun since. */
  #isFull = false;
  /** The current snapshot is written beyond the storage limit. */
  #isUrgent = false;
  /** Called when the current snapshot has failed, or the log before it has been purged. */
  #onSettled: (() => void) | null = null;

  constructor(deps: LogCompactionDeps) {
    this.#deps = deps;
  }

  postpone(): void {
    this.#notBeforeMillis = this.#deps.clock.monotonicMillis() + pauseMillis;
  }

  /** Compacts the log now if that frees space, and then calls back. */
  makeSpace(onDone: () => void): void {
    this.#isFull = true;
    this.consider();
    if (this.#isUrgent) {
      this.#onSettled = onDone;
    } else {
      onDone();
    }
  }

  /** Begins a snapshot if one is due. */
  consider(): void {
    const { reader, clock, server } = this.#deps;
    const { bytes } = reader.state;
    const isUrgent =
      this.#isFull && bytes <= maxUrgentSnapshotBytes && reader.logBytes > minGainBytes + 2 * bytes;
    const isDue =
      reader.logBytes > minCompactionBytes + growthFactor * bytes &&
      clock.monotonicMillis() >= this.#notBeforeMillis;
    if ((isDue || isUrgent || reader.needsSnapshot) && !this.#isWriting) {
      assert(this.#onSettled === null, "no caller still waits for an earlier snapshot");
      this.#isWriting = true;
      this.#isUrgent = isUrgent;
      this.#isFull = false;
      reader.needsSnapshot = false;
      this.#attempts += 1;
      const subject = `${reader.headSubject}.${server}.${this.#attempts}`;
      const head = {
        format: 1,
        upTo: reader.applied,
        subject,
        chunks: 0,
        bytes: 0,
        hasExactText: true,
      } as const;
      this.#write(snapshotChunks(reader.state), head, reader.headSequence);
    }
  }

  #write(chunks: Iterator<Uint8Array, undefined>, head: SnapshotHead, formerHead: number): void {
    const { streams, reader } = this.#deps;
    const chunk = chunks.next().value;
    const lines = this.#isUrgent ? urgentLine : "";
    if (chunk === undefined) {
      const condition = `Nats-Expected-Last-Subject-Sequence: ${formerHead}\r\n`;
      streams.publish(reader.headSubject, encode(headCodec, head), lines + condition, (reply) => {
        if (reply.kind === "ok") {
          assert(head.chunks > 0, "the log is purged only after a whole snapshot is stored");
          this.#deps.onWritten(Number(reply.body["seq"]));
          this.#purge(head.upTo);
        } else {
          this.#finish();
        }
      });
      return;
    }
    streams.publish(head.subject, chunk, lines, (reply) => {
      if (reply.kind === "ok") {
        streams.soon(() =>
          this.#write(
            chunks,
            { ...head, chunks: head.chunks + 1, bytes: head.bytes + chunk.length },
            formerHead,
          ),
        );
      } else {
        this.#finish();
      }
    });
  }

  #purge(upTo: number): void {
    const { streams, isShared } = this.#deps;
    const isUrgent = this.#isUrgent;
    const delayMillis = isUrgent ? urgentPurgeDelayMillis : purgeDelayMillis;
    streams.after(isShared ? delayMillis : 0, () =>
      streams.api(`STREAM.PURGE.${logStream}`, { seq: upTo + 1 }, () => {
        if (isUrgent) {
          this.#finish();
        }
      }),
    );
    if (!isUrgent) {
      this.#finish();
    }
  }

  #finish(): void {
    const onSettled = this.#onSettled;
    this.#isWriting = false;
    this.#isUrgent = false;
    this.#onSettled = null;
    this.postpone();
    onSettled?.();
  }
}
