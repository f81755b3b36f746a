// Saves one stream: only its new messages if it continues an earlier copy, and otherwise all of
// them.

import { utf8Text } from "../base/bytes.ts";
import { SequenceSet } from "../base/sequence-set.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { archiveMagic, writeArchiveEntry } from "../formats/archive-head.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import { anchorOf } from "../protocol/snapshot-extension.ts";
import { type BackupApi, type ListedStream, RequestError } from "./backup-api.ts";
import { DamagedFileError } from "./backup-deps.ts";
import { readLiveSet, without, writeLiveSet } from "./live-sets.ts";
import { type Blob, blobsOf, type SavedStream, savedStateOf } from "./manifest.ts";
import { BlockWriter, hasAnchor } from "./message-blocks.ts";
import type { Packs } from "./packs.ts";
import { downloadSnapshot, type Snapshot } from "./snapshot-download.ts";

const chainIdBytes = 8;
const progressMillis = 500;

export interface CopyRequest {
  readonly listed: ListedStream;
  readonly base: SavedStream | null;
  /** An earlier snapshot whose consumers are saved, and whose retention pause ends. */
  readonly positions: Snapshot | null;
}

export interface StreamCopy {
  readonly saved: SavedStream;
  /** The stream has every message that its consumers had not acknowledged in `positions`. */
  readonly fitsPositions: boolean;
}

/** A snapshot, with the messages that arrived. */
interface Received {
  readonly snapshot: Snapshot;
  readonly sequences: SequenceSet;
  readonly blocks: BlockWriter;
  /** Identifies the stream's newest message up to the base's last sequence; "" if there is none. */
  readonly anchor: string;
  /** The same for all messages. */
  readonly newest: string;
  readonly lastSequence: number;
}

export class StreamCopier {
  readonly #api: BackupApi;
  readonly #packs: Packs;

  constructor(api: BackupApi, packs: Packs) {
    this.#api = api;
    this.#packs = packs;
  }

  /** Returns null if the stream's info or the directory already rules out an increment. */
  usableBase({ name, info }: ListedStream, base: SavedStream | null): SavedStream | null {
    if (base === null) {
      return null;
    }
    if (!blobsOf(base).every((blob) => this.#packs.has(blob))) {
      this.#api.deps.warn(
        `stream ${name} is copied again, because a file of its backup is missing`,
      );
      return null;
    }
    const isSame =
      info.string("created", base.created) === base.created &&
      fieldsIn(info, "state").number("last_seq", base.state.last_seq) >= base.state.last_seq;
    return isSame ? base : this.#changed(name);
  }

  /** Rejects with RequestError, or with another ServerError if no stream can be saved any more. */
  async copy(request: CopyRequest): Promise<StreamCopy> {
    const { name } = request.listed;
    const received = await this.#api.retrying(() => this.#receive(request));
    let copy: StreamCopy | null = null;
    try {
      copy = this.#save(request, received) ?? this.#changed(name);
    } catch (failure) {
      if (!(failure instanceof DamagedFileError)) {
        throw failure;
      }
      this.#api.deps.warn(`stream ${name} is copied again, because ${failure.message}`);
    }
    return copy ?? this.copy({ ...request, base: null, positions: null });
  }

  #changed(name: string): null {
    this.#api.deps.warn(`stream ${name} is copied again, because it was recreated or set back`);
    return null;
  }

  async #receive({ listed: { name }, base, positions }: CopyRequest): Promise<Received> {
    const after = base?.state.last_seq ?? 0;
    const sequences = new SequenceSet();
    const blocks = new BlockWriter(this.#packs);
    const last: { old?: ArchiveEntry; any?: ArchiveEntry } = {};
    const activity = `saving ${name}`;
    let bytes = 0;
    const onMessage = (message: ArchiveEntry): void => {
      sequences.add(message.sequence);
      last.any = message;
      if (message.sequence > after) {
        blocks.add(message);
      } else {
        last.old = message;
      }
      bytes += message.name.length + message.content.length;
    };
    using _progress = this.#api.deps.timers.every(progressMillis, () =>
      this.#api.deps.progress(activity, bytes),
    );
    const snapshot = await downloadSnapshot(this.#api, {
      stream: name,
      after,
      hasConsumers: positions === null,
      resume: positions?.inbox,
      onMessage,
    });
    blocks.flush();
    this.#api.deps.progress(activity, bytes);
    const anchor = last.old ? anchorOf(last.old) : (snapshot.trailer?.anchor ?? "");
    const newest = last.any ? anchorOf(last.any) : anchor;
    const declared = snapshot.state.integer("last_seq", 0);
    if (snapshot.state.problem !== null) {
      throw new RequestError({ code: null, description: "its sequences are above 2^53" }, false);
    }
    const lastSequence = Math.max(declared, last.any?.sequence ?? 0);
    return { snapshot, sequences, blocks, anchor, newest, lastSequence };
  }

  /** Returns null if the stream does not continue the base. Throws DamagedFileError. */
  #save({ listed, base, positions }: CopyRequest, received: Received): StreamCopy | null {
    const { snapshot, sequences, lastSequence } = received;
    const { trailer } = snapshot;
    const after = base?.state.last_seq ?? 0;
    const created = trailer?.created ?? listed.info.string("created", "");
    const declared = savedStateOf(snapshot.state);
    const unsent = without(trailer?.live ?? sequences, sequences);
    unsent.removeRange(0, after);
    const live = without(trailer?.live ?? sequences, unsent);
    const former = readLiveSet(this.#packs, base?.live ?? []);
    const change = { removed: without(former, live), added: without(live, former) };
    const continues =
      base === null ||
      (created === base.created &&
        lastSequence >= after &&
        change.added.countBetween(0, after) === 0 &&
        hasAnchor(this.#packs, base, received.anchor));
    // The consumers of a stream that was recreated meanwhile do not fit its messages.
    if (!continues || (positions !== null && positions.trailer?.created !== created)) {
      return null;
    }
    const saved: SavedStream = {
      name: listed.name,
      chain: base?.chain ?? this.#api.deps.random.bytes(chainIdBytes).toHex(),
      created,
      config: JSON.stringify(snapshot.config),
      state: { ...declared, messages: live.size, last_seq: lastSequence },
      origins: snapshot.origins,
      exact: live.size === declared.messages && trailer?.isExact !== false,
      unread: Math.max(0, declared.messages - live.size),
      incremental: trailer !== null,
      anchor: received.newest,
      consumers: this.#saveConsumers(positions ?? snapshot, base),
      live: writeLiveSet(this.#packs, base?.live ?? [], live, change),
      blocks: [...(base?.blocks ?? []), ...received.blocks.blocks].filter(
        ({ first, last }) => live.countBetween(first, last) > 0,
      ),
    };
    const keepsMessages = snapshot.config["retention"] === "limits" || trailer?.wasPaused === true;
    const hasEarlyConsumers = positions !== null || !snapshot.consumers.some(isDurable);
    return { saved, fitsPositions: trailer !== null && keepsMessages && hasEarlyConsumers };
  }

  #saveConsumers({ consumers }: Snapshot, base: SavedStream | null): Blob | null {
    if (consumers.length === 0) {
      return null;
    }
    const out = new VarintWriter();
    out.append(archiveMagic);
    for (const record of consumers) {
      // Without the time of the snapshot, the records of idle consumers need no new blob.
      writeArchiveEntry(out, { ...record, timeNanos: 0n });
    }
    return this.#packs.add("state", out.bytes, base?.consumers);
  }
}

/** Other consumers, such as those of watchers, come and go too often to start again for them. */
function isDurable({ content }: ArchiveEntry): boolean {
  return utf8Text(content).includes('"durable_name":');
}
