// Keeps the session log short. When the log is several times as large as the state, a server writes a snapshot into it and purges
// the messages before. If two servers do that at once, only the first head is stored.

import type { Clock } from "../../ports/clock.ts";
import type { LogReader } from "./log-reader.ts";
import { encode } from "./record-codec.ts";
import { headCodec, type SnapshotHead, snapshotChunks } from "./snapshot.ts";
import type { StreamClient } from "./stream-client.ts";
import { logStream } from "./streams.ts";

/** A snapshot is written when the log exceeds this size plus `growthFactor` times the size of the state. */
export const minCompactionBytes: number = 8 * 1024 * 1024;
const growthFactor = 3;
/** No snapshot is begun for this long after a chunk was seen or an attempt failed. */
const pauseMillis = 2000;
/** Gives the other servers time to read the entries, which is cheaper for them than loading the snapshot. */
const purgeDelayMillis = 5000;

export interface LogCompactionDeps {
  readonly streams: StreamClient;
  readonly reader: LogReader;
  readonly clock: Clock;
  readonly server: string;
  readonly isShared: boolean;
  /** Called with the sequence of a new head. */
  onWritten(sequence: number): void;
}

export class LogCompaction {
  readonly #deps: LogCompactionDeps;
  #notBeforeMillis = 0;
  #isWriting = false;
  #attempts = 0;

  constructor(deps: LogCompactionDeps) {
    this.#deps = deps;
  }

  postpone(): void {
    this.#notBeforeMillis = this.#deps.clock.monotonicMillis() + pauseMillis;
  }

  /** Begins a snapshot if one is due. */
  consider(): void {
    const { reader, clock, server } = this.#deps;
    const isDue = reader.logBytes > minCompactionBytes + growthFactor * reader.state.bytes;
    if (isDue && !this.#isWriting && clock.monotonicMillis() >= this.#notBeforeMillis) {
      this.#isWriting = true;
      this.#attempts += 1;
      const subject = `${reader.headSubject}.${server}.${this.#attempts}`;
      const head = { format: 1, upTo: reader.applied, subject, chunks: 0, bytes: 0 } as const;
      this.#write(snapshotChunks(reader.state), head, reader.headSequence);
    }
  }

  #write(chunks: Iterator<Uint8Array, undefined>, head: SnapshotHead, formerHead: number): void {
    const { streams, reader } = this.#deps;
    const chunk = chunks.next().value;
    if (chunk === undefined) {
      const condition = `Nats-Expected-Last-Subject-Sequence: ${formerHead}\r\n`;
      streams.publish(reader.headSubject, encode(headCodec, head), condition, (reply) => {
        this.#finish();
        if (reply.kind === "ok") {
          this.#deps.onWritten(Number(reply.body["seq"]));
          const purge = (): void =>
            streams.api(`STREAM.PURGE.${logStream}`, { seq: head.upTo + 1 }, () => undefined);
          streams.after(this.#deps.isShared ? purgeDelayMillis : 0, purge);
        }
      });
      return;
    }
    streams.publish(head.subject, chunk, "", (reply) => {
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

  #finish(): void {
    this.#isWriting = false;
    this.postpone();
  }
}
