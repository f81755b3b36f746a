// Sends a backup in the standard format to a server that has accepted a `STREAM.RESTORE` request.

import { ByteQueue } from "../base/byte-queue.ts";
import type { Result } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { archiveMagic, type WholeEntry, writeArchiveEntry } from "../formats/archive-head.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { S2StreamWriter } from "../formats/s2-stream.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import type { S2Codec } from "../ports/compression.ts";
import type { Timers } from "../ports/timers.ts";
import { archiveEntryNames } from "../protocol/snapshot-extension.ts";
import type { ApiFailure } from "./api-request.ts";
import { noRespondersError, type Request, timeoutError } from "./client-connection.ts";

/** The server stores a chunk in one turn, and waits five seconds for the next one. */
const maxChunkBytes: number = 128 * 1024;
const chunkTimeoutMillis = 30_000;
/** The server syncs the whole stream and starts its consumers before its last reply. */
const finishTimeoutMillis = 300_000;
const abandonTimeoutMillis = 2000;
const probeMillis = 2000;
const probeTimeoutMillis = 10_000;
/** A route may be reconnecting during fewer probes than this. */
const maxFailedProbes = 5;
const silenceErrors: readonly string[] = [timeoutError, noRespondersError];
const noBytes: Uint8Array = new Uint8Array(0);
const endEntry: WholeEntry = {
  name: noBytes,
  content: noBytes,
  sequence: 0,
  timeNanos: 0n,
  headerLength: 0,
  bodyLength: 0,
};

export interface ArchiveUploadDeps {
  /** Sends one request. An empty reply is a success. */
  readonly send: (request: Request) => Promise<Result<unknown, ApiFailure>>;
  readonly maxPayload: number;
  readonly s2: S2Codec;
  /** The `deliver_subject` of the server's reply. */
  readonly subject: string;
  /** The content of the archive's first entry. */
  readonly state: JsonObject;
  /** Returns the error with which a method rejects. */
  readonly errorOf: (failure: ApiFailure) => Error;
}

export interface RestoreProbe {
  /** See `restoreProbeField`. */
  readonly subject: string;
  readonly timers: Timers;
}

export class ArchiveUpload {
  readonly #deps: ArchiveUploadDeps;
  readonly #entries: VarintWriter = new VarintWriter();
  readonly #compressed: ByteQueue = new ByteQueue();
  readonly #s2: S2StreamWriter;

  constructor(deps: ArchiveUploadDeps) {
    this.#deps = deps;
    this.#s2 = new S2StreamWriter((bytes) => this.#compressed.add(bytes.slice()), deps.s2);
    const content = utf8Bytes(JSON.stringify(deps.state));
    const name = utf8Bytes(archiveEntryNames.state);
    this.#entries.append(archiveMagic);
    writeArchiveEntry(this.#entries, { ...endEntry, name, content, bodyLength: content.length });
  }

  /** The consumers come first, and then the messages in the order of their sequences. */
  async send(entries: Iterable<WholeEntry>): Promise<void> {
    for (const entry of entries) {
      writeArchiveEntry(this.#entries, entry);
    }
    this.#s2.write(this.#entries.bytes);
    this.#s2.flush();
    this.#entries.clear();
    const size = Math.min(maxChunkBytes, this.#deps.maxPayload);
    while (this.#compressed.length > 0) {
      const chunk = this.#compressed.take(Math.min(size, this.#compressed.length));
      await this.#request(chunk, chunkTimeoutMillis);
    }
  }

  /** Resolves when the stream exists. With a probe, it rejects soon after the server has died. */
  async finish(probe: RestoreProbe | null = null): Promise<void> {
    await this.send([endEntry]);
    const silence = Promise.withResolvers<never>();
    using _probes = probe && this.#startProbes(probe, silence.reject);
    await Promise.race([this.#request(noBytes, finishTimeoutMillis), silence.promise]);
  }

  #startProbes({ subject, timers }: RestoreProbe, onSilence: (error: Error) => void): Disposable {
    const { send, errorOf } = this.#deps;
    let failures = 0;
    const probe = async (): Promise<void> => {
      const reply = await send({ subject, payload: noBytes, timeoutMillis: probeTimeoutMillis });
      failures = reply.ok ? 0 : failures + 1;
      // A user who may not publish to the subject has to wait for the last reply.
      const isSilent = !reply.ok && silenceErrors.includes(reply.refusal.description);
      if (isSilent && failures >= maxFailedProbes) {
        onSilence(errorOf(reply.refusal));
      }
    };
    return timers.every(probeMillis, () => void probe());
  }

  /** Ends the archive without its end entry, so that the server discards it at once. */
  async abandon(): Promise<void> {
    await this.#request(noBytes, abandonTimeoutMillis).catch(() => undefined);
  }

  async #request(payload: Uint8Array, timeoutMillis: number): Promise<void> {
    const { send, subject, errorOf } = this.#deps;
    const reply = await send({ subject, payload, timeoutMillis });
    if (!reply.ok) {
      throw errorOf(reply.refusal);
    }
  }
}
