// Requests one snapshot of a stream, and decodes it while it arrives.

import { utf8Text } from "../base/bytes.ts";
import { SequenceSet } from "../base/sequence-set.ts";
import { textOfBytes } from "../base/text.ts";
import { Timer } from "../base/timer.ts";
import type { ReceivedMessage } from "../client/client-connection.ts";
import { type ArchiveEntry, ArchiveError, ArchiveReader } from "../formats/archive-reader.ts";
import { Fields, type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { S2Error, S2StreamReader } from "../formats/s2-stream.ts";
import { eachEncodedRun } from "../formats/sequence-runs.ts";
import { headerBlock, statusOf } from "../protocol/headers.ts";
import {
  archiveEntryNames,
  snapshotExtensionField,
  snapshotHeaders,
} from "../protocol/snapshot-extension.ts";
import type { BackupApi } from "./backup-api.ts";

/** All concurrent transfers together stay well below a server's default `max_pending`. */
const windowBytes: number = 4 * 1024 * 1024;
const maxChunkBytes: number = 128 * 1024;
/** A tiered stream may wait this long for a download, and then reports the failure itself. */
const tieredSilenceMillis = 35_000;
const silenceMillis = 10_000;
const checkMillis = 250;
const invalidSnapshot =
  "the snapshot is invalid, or in the format of nats-server 2.14 or earlier, which is not supported";
const firstFailureStatus = 300;
const noBytes: Uint8Array = new Uint8Array(0);

export interface SnapshotRequest {
  readonly stream: string;
  /** The client has the messages up to this sequence. A server may send them nevertheless. */
  readonly after: number;
  readonly hasConsumers: boolean;
  /** Requests a retention pause instead of messages. It lasts while the stack is not disposed. */
  readonly pause?: DisposableStack;
  /** The `inbox` of the pause that this snapshot ends. */
  readonly resume?: string | undefined;
  readonly onMessage?: (message: ArchiveEntry) => void;
}

export interface Snapshot {
  readonly inbox: string;
  readonly config: JsonObject;
  readonly state: Fields;
  readonly origins: JsonObject | null;
  readonly consumers: readonly ArchiveEntry[];
  /** Null for a server without the extension, such as nats-server. */
  readonly trailer: Trailer | null;
}

export interface Trailer {
  readonly created: string;
  readonly anchor: string;
  readonly isExact: boolean;
  readonly wasPaused: boolean;
  readonly live: SequenceSet;
}

/** Sorts the entries of an archive. Throws ArchiveError. */
class SnapshotContent {
  state: JsonObject = {};
  capture: JsonObject | null = null;
  readonly consumers: ArchiveEntry[] = [];
  readonly live: SequenceSet = new SequenceSet();
  hasEnd = false;
  #lastSequence = 0;

  take(entry: ArchiveEntry, onMessage: SnapshotRequest["onMessage"]): void {
    if (entry.sequence > 0) {
      requireValid(entry.sequence > this.#lastSequence && !this.hasEnd);
      this.#lastSequence = entry.sequence;
      onMessage?.(entry);
      return;
    }
    const name = textOfBytes(entry.name);
    if (name === "") {
      this.hasEnd = true;
    } else if (name === archiveEntryNames.state) {
      this.state = objectIn(entry);
    } else if (name === archiveEntryNames.capture) {
      this.capture = objectIn(entry);
    } else if (name === archiveEntryNames.live) {
      requireValid(eachEncodedRun(entry.content, (first, last) => this.live.addRange(first, last)));
    } else if (name.startsWith(archiveEntryNames.consumerPrefix)) {
      this.consumers.push(entry);
    }
  }
}

/** Receives and acknowledges the chunks of one snapshot. */
class SnapshotTransfer implements Disposable {
  readonly content: SnapshotContent = new SnapshotContent();
  readonly #api: BackupApi;
  readonly #reader: S2StreamReader;
  readonly #timer = new Timer();
  /** Resolves with the failure, or with null. */
  readonly #ended: PromiseWithResolvers<unknown> = Promise.withResolvers();
  #hasEnded = false;
  #silentMillis = 0;

  constructor(api: BackupApi, { onMessage }: SnapshotRequest) {
    const archive = new ArchiveReader((entry) => this.content.take(entry, onMessage));
    this.#api = api;
    this.#reader = new S2StreamReader((bytes) => archive.write(bytes), api.deps.compression.s2);
  }

  [Symbol.dispose](): void {
    this.#end(null);
  }

  take({ payload, header, reply }: ReceivedMessage): void {
    this.#silentMillis = 0;
    if (payload.length === 0) {
      const { code, description } = statusOf(header);
      if (code < firstFailureStatus) {
        this.#end(null);
      } else {
        this.fail(`the transfer failed: ${description}`, true);
      }
    } else if (!this.#hasEnded) {
      this.#decode(payload);
      if (reply !== "") {
        this.#api.login.client.post({ subject: reply, payload: noBytes });
      }
    }
  }

  #decode(chunk: Uint8Array): void {
    try {
      this.#reader.write(chunk);
    } catch (failure) {
      if (failure instanceof S2Error || failure instanceof ArchiveError) {
        this.fail(invalidSnapshot, false);
      } else {
        this.#end(failure);
      }
    }
  }

  async complete(maxSilentMillis: number): Promise<void> {
    this.#timer.repeat(this.#api.deps.timers, checkMillis, () => {
      this.#silentMillis += checkMillis;
      if (this.#api.login.client.isClosed || this.#silentMillis > maxSilentMillis) {
        this.fail("the transfer has stalled", true);
      }
    });
    const failure = await this.#ended.promise;
    if (failure !== null) {
      throw failure;
    }
  }

  fail(description: string, isTemporary: boolean): void {
    this.#end(this.#api.failure({ code: null, description }, isTemporary));
  }

  #end(failure: unknown): void {
    this.#hasEnded = true;
    this.#timer.close();
    this.#ended.resolve(failure);
  }
}

/** Makes one attempt. Rejects with RequestError, or with the exception of `onMessage`. */
export async function downloadSnapshot(api: BackupApi, wanted: SnapshotRequest): Promise<Snapshot> {
  const { client } = api.login;
  const inbox = client.newInbox();
  using transfer = new SnapshotTransfer(api, wanted);
  using subscribed = new DisposableStack();
  subscribed.use(
    client.subscribe(inbox, {
      onMessage: (message) => transfer.take(message),
      onError: (text) => transfer.fail(text, false),
    }),
  );
  const { stream, hasConsumers, pause } = wanted;
  const body = {
    deliver_subject: inbox,
    no_consumers: !hasConsumers,
    // The client's server would close the link of a leaf node that sends it a larger chunk.
    chunk_size: Math.min(maxChunkBytes, client.maxPayload),
    window_size: windowBytes,
  };
  const reply = new Fields(await api.request(`STREAM.SNAPSHOT.${stream}`, body, headersOf(wanted)));
  const isExtended = reply.boolean(snapshotExtensionField, false);
  if (pause !== undefined && !isExtended) {
    // The server is sending all messages instead.
    return snapshotOf(inbox, reply, new SnapshotContent());
  }
  const isTiered = JSON.stringify(reply.object("config")).includes('"midge.tier.');
  await transfer.complete(isTiered ? tieredSilenceMillis : silenceMillis);
  const { content } = transfer;
  if (!content.hasEnd || isExtended !== (content.capture !== null)) {
    throw api.failure({ code: null, description: "the snapshot is truncated" }, true);
  }
  pause?.use(subscribed.move());
  return snapshotOf(inbox, reply, content);
}

function headersOf({ after, pause, resume }: SnapshotRequest): Uint8Array {
  return headerBlock([
    pause === undefined ? [snapshotHeaders.after, String(after)] : [snapshotHeaders.pause, "true"],
    ...(resume === undefined ? [] : [[snapshotHeaders.resume, resume] as const]),
  ]);
}

function snapshotOf(inbox: string, reply: Fields, content: SnapshotContent): Snapshot {
  const { state, capture, consumers, live } = content;
  if (capture === null) {
    const declared = new Fields(state);
    const origins = declared.object("midge_origins");
    const config = reply.object("config") ?? {};
    return { inbox, config, state: declared, origins, consumers, trailer: null };
  }
  const fields = new Fields(capture);
  return {
    inbox,
    config: fields.object("config") ?? {},
    state: new Fields(fields.object("state") ?? {}),
    origins: fields.object("origins"),
    consumers,
    trailer: {
      created: fields.string("created", ""),
      anchor: fields.string("anchor", ""),
      isExact: fields.boolean("exact", false),
      wasPaused: fields.boolean("paused", false),
      live,
    },
  };
}

function objectIn({ content }: ArchiveEntry): JsonObject {
  const parsed = parseRelayedObject(utf8Text(content));
  requireValid(parsed.ok);
  return parsed.value;
}

function requireValid(isValid: boolean): asserts isValid {
  if (!isValid) {
    throw new ArchiveError(invalidSnapshot);
  }
}
