// Requests one snapshot of a stream, and decodes it while it arrives.

import { utf8Text } from "../base/bytes.ts";
import { SequenceSet } from "../base/sequence-set.ts";
import { textOfBytes } from "../base/text.ts";
import {
  invalidSnapshot,
  maxSilenceMillis,
  SnapshotTransfer,
} from "../client/snapshot-transfer.ts";
import { type ArchiveEntry, ArchiveError } from "../formats/archive-reader.ts";
import { Fields, type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { eachEncodedRun } from "../formats/sequence-runs.ts";
import { headerBlock } from "../protocol/headers.ts";
import {
  archiveEntryNames,
  snapshotExtensionField,
  snapshotHeaders,
} from "../protocol/snapshot-extension.ts";
import type { BackupApi } from "./backup-api.ts";

/** All concurrent transfers together stay well below a server's default `max_pending`. */
const windowBytes: number = 4 * 1024 * 1024;
/** A tiered stream may wait this long for a download, and then reports the failure itself. */
const tieredSilenceMillis = 35_000;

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

/** Makes one attempt. Rejects with RequestError, or with the exception of `onMessage`. */
export async function downloadSnapshot(api: BackupApi, wanted: SnapshotRequest): Promise<Snapshot> {
  const { stream, hasConsumers, pause, onMessage } = wanted;
  const content = new SnapshotContent();
  using subscribed = new DisposableStack();
  const transfer = subscribed.use(
    new SnapshotTransfer(api.deps, api.login.client, (entry) => content.take(entry, onMessage)),
  );
  const { inbox } = transfer;
  const body = { ...transfer.requestFields(windowBytes), no_consumers: !hasConsumers };
  const reply = new Fields(await api.request(`STREAM.SNAPSHOT.${stream}`, body, headersOf(wanted)));
  const isExtended = reply.boolean(snapshotExtensionField, false);
  if (pause !== undefined && !isExtended) {
    // The server is sending all messages instead.
    return snapshotOf(inbox, reply, new SnapshotContent());
  }
  const isTiered = JSON.stringify(reply.object("config")).includes('"midge.tier.');
  const failure = await transfer.complete(isTiered ? tieredSilenceMillis : maxSilenceMillis);
  if (failure !== null) {
    throw api.failure({ code: null, description: failure.description }, failure.isTemporary);
  }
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
