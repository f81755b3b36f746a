// Finds out which saved messages a live stream still has, as originals or as replayed copies. If
// the stream continues the saved one, only the messages that are newer than the point are read.

import { firstWhere } from "../base/lists.ts";
import { SequenceSet } from "../base/sequence-set.ts";
import { textOfBytes, utf8Bytes } from "../base/text.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import type { BackupApi } from "./backup-api.ts";
import type { BackupDeps } from "./backup-deps.ts";
import type { SavedStream } from "./manifest.ts";
import { hasAnchor, headerOf } from "./message-blocks.ts";
import type { Packs } from "./packs.ts";
import { type Identities, identitiesOf } from "./replay-marks.ts";
import { downloadSnapshot } from "./snapshot-download.ts";

const firstCapacity = 1024;

export interface Census {
  /** The highest sequence whose message was removed, or 0. */
  readonly lastRemoved: number;
  /** The saved messages that the stream is known to have under the same sequence. */
  readonly shared: SequenceSet;
  /** Returns the form in which the stream has any other saved message, or null. */
  find(identities: Identities): "original" | "copy" | null;
  /**
   * Whether the subject has a schedule that may be newer than the point. A schedule removes the
   * earlier messages of its subject, so a schedule in the point has no saved message before it.
   */
  hasSchedule(subject: string): boolean;
}

/** Keeps 8 bytes for each text. No text can be added after the first lookup. */
class DigestSet {
  readonly #xxh64: BackupDeps["xxh64"];
  #digests: BigUint64Array = new BigUint64Array(firstCapacity);
  #size = 0;
  #isSorted = false;

  constructor({ xxh64 }: BackupDeps) {
    this.#xxh64 = xxh64;
  }

  add(text: string): void {
    if (this.#size === this.#digests.length) {
      const larger = new BigUint64Array(this.#size * 2);
      larger.set(this.#digests);
      this.#digests = larger;
    }
    this.#digests[this.#size++] = this.#xxh64(utf8Bytes(text));
  }

  has(text: string): boolean {
    if (this.#size === 0) {
      return false;
    }
    if (!this.#isSorted) {
      this.#digests = this.#digests.subarray(0, this.#size).sort();
      this.#isSorted = true;
    }
    const wanted = this.#xxh64(utf8Bytes(text));
    const digests = this.#digests;
    return digests[firstWhere(0, digests.length, (at) => (digests[at] ?? 0n) >= wanted)] === wanted;
  }
}

/** Rejects with ServerError. */
export async function takeCensus(
  api: BackupApi,
  packs: Packs,
  saved: SavedStream,
  stream: string,
): Promise<Census> {
  const increment = await api.retrying(() => readAfter(api, stream, saved.state.last_seq));
  return hasAnchor(packs, saved, increment.anchor)
    ? increment
    : await api.retrying(() => readAfter(api, stream, 0));
}

/** The result is valid only if its anchor is that of a saved message, or "". */
async function readAfter(
  api: BackupApi,
  stream: string,
  after: number,
): Promise<Census & { readonly anchor: string }> {
  const { deps } = api;
  const sequences = new SequenceSet();
  const messages = new DigestSet(deps);
  const copied = new DigestSet(deps);
  const scheduled = new DigestSet(deps);
  const activity = `reading ${stream}`;
  let bytes = 0;
  const onMessage = (message: ArchiveEntry): void => {
    const { own, original } = identitiesOf(deps, message);
    sequences.add(message.sequence);
    messages.add(own);
    if (original !== null) {
      copied.add(original);
    }
    if (headerOf(message, "Nats-Schedule") !== null) {
      scheduled.add(textOfBytes(message.name));
    }
    bytes += message.name.length + message.content.length;
    deps.progress(activity, bytes);
  };
  const wanted = { stream, after, hasConsumers: false, onMessage };
  const { state, trailer } = await downloadSnapshot(api, wanted);
  // A server that sends no trailer has sent all messages.
  const shared = trailer !== null && after > 0 ? trailer.live : new SequenceSet();
  return {
    anchor: trailer?.anchor ?? "",
    lastRemoved: (trailer?.live ?? sequences).previousAbsent(state.integer("last_seq", 0)),
    shared,
    hasSchedule: (subject) => scheduled.has(subject),
    find: ({ own, original }) => {
      if (messages.has(own) || (original !== null && messages.has(original))) {
        return "original";
      }
      return copied.has(original ?? own) ? "copy" : null;
    },
  };
}
