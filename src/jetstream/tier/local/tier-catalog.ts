// Reads and writes the catalog of a tiered store: its archive, its objects, the removals among
// their messages, and how much of the log has been deleted. With the objects' indexes, it describes
// all uploaded messages without the help of any segment.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { DiskError } from "../../../base/server-error.ts";
import { openedOrNull, type Sealer } from "../../../storage/crypto/sealing.ts";
import { type FoundJournal, MirroredJournal } from "../../../storage/file/mirrored-journal.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { tieredMarker } from "../../../storage/log/log-files.ts";
import {
  bytes,
  type Codec,
  decode,
  encode,
  list,
  nullable,
  number,
  record,
  text,
} from "../../codec.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";

/** The first entry of the catalog contains the whole state, and each later one adds to it. */
export interface CatalogEntry {
  readonly archive: Archive | null;
  readonly uploadedSequence: number;
  readonly firstLocalSequence: number;
  /** Segment files with a lower number are obsolete. */
  readonly firstSegment: number;
  /** All messages below this sequence have been removed. */
  readonly firstSequence: number;
  /** The names of the objects that leave the catalog, before `objects` are added. */
  readonly forgotten: readonly string[];
  readonly objects: readonly RemoteObject[];
  /** Sequences without a message, in addition to those of earlier entries. */
  readonly removed: SequenceSet;
  readonly pendingErasures: SequenceSet;
  /** See `StoreTier.lastErasedSequence`. Null if an earlier release wrote the entry. */
  readonly lastErasedSequence: number | null;
}

type EntryFields = Omit<CatalogEntry, "lastErasedSequence">;

/**
 * `lastErasedSequence` is stored as a forgotten name with this prefix. No object has such a name,
 * so earlier releases ignore it.
 */
const lastErasedPrefix = "erased:";

export const sequences: Codec<SequenceSet> = {
  write: (writer, set) => bytes.write(writer, set.dump()),
  read: (reader) => {
    const set = SequenceSet.load(reader.copy());
    reader.isBroken ||= set === null;
    return set ?? new SequenceSet();
  },
};

const fieldsCodec: Codec<EntryFields> = record<EntryFields>({
  archive: nullable(
    record<Archive>({ directory: text(), owner: text(), epoch: number, wrappedKey: bytes }),
  ),
  uploadedSequence: number,
  firstLocalSequence: number,
  firstSegment: number,
  firstSequence: number,
  forgotten: list(text()),
  objects: list(
    record<RemoteObject>({
      name: text(),
      firstSequence: number,
      lastSequence: number,
      firstTimeMicros: number,
      lastTimeMicros: number,
      messages: number,
      messageBytes: number,
      size: number,
      indexSize: number,
    }),
  ),
  removed: sequences,
  pendingErasures: sequences,
});

const entryCodec: Codec<CatalogEntry> = {
  write: (writer, entry) => {
    const { forgotten, lastErasedSequence: last } = entry;
    const names = last === null ? forgotten : [...forgotten, `${lastErasedPrefix}${last}`];
    fieldsCodec.write(writer, { ...entry, forgotten: names });
  },
  read: (reader) => {
    const fields = fieldsCodec.read(reader);
    const name = fields.forgotten.at(-1);
    return name?.startsWith(lastErasedPrefix)
      ? {
          ...fields,
          forgotten: fields.forgotten.slice(0, -1),
          lastErasedSequence: Number(name.slice(lastErasedPrefix.length)),
        }
      : { ...fields, lastErasedSequence: null };
  },
};

/** The directory of the catalog and the index files, given that of the segments. */
export function tierDirectory(messagesDirectory: string): string {
  return `${messagesDirectory}/tier`;
}

/** Whether the store has ever saved tier state. */
export function hasTier({ disk }: Pick<LogDeps, "disk">, messagesDirectory: string): boolean {
  return (
    disk.exists(tierDirectory(messagesDirectory)) ||
    disk.exists(`${messagesDirectory}/${tieredMarker}`)
  );
}

/**
 * Reads the catalog of a closed store. `sealer` is that of the stream's small files. Throws
 * DiskError.
 */
export function readCatalog(
  deps: LogDeps,
  messagesDirectory: string,
  sealer: Sealer | null,
): CatalogEntry | null {
  return new TierCatalog(deps, messagesDirectory, sealer).read();
}

/**
 * Both files of the catalog are missing, damaged or outdated, so the store does not know all of its
 * objects.
 */
export class LostCatalogError extends DiskError {}

export class TierCatalog {
  /** Set by `read` if one of the two files must be restored from the other. */
  needsRepair = false;
  readonly #deps: LogDeps;
  readonly #messagesDirectory: string;
  readonly #sealer: Sealer | null;
  readonly #journal: MirroredJournal;

  constructor(deps: LogDeps, messagesDirectory: string, sealer: Sealer | null) {
    this.#deps = deps;
    this.#messagesDirectory = messagesDirectory;
    this.#sealer = sealer;
    this.#journal = new MirroredJournal(deps, tierDirectory(messagesDirectory), "catalog");
  }

  /** True if the next entry must contain the whole state. */
  get wantsSnapshot(): boolean {
    return this.#journal.wantsSnapshot;
  }

  /** Returns the whole state, or null if none was ever saved. Throws DiskError if it is lost. */
  read(): CatalogEntry | null {
    const found = this.#readJournal();
    const path = `${tierDirectory(this.#messagesDirectory)}/catalog`;
    if (found === null && this.#deps.disk.exists(this.#markerPath)) {
      throw new LostCatalogError("ENOENT", `${path} and its copy are missing`);
    }
    this.needsRepair = found?.needsRepair === true;
    const objects = new Map<string, RemoteObject>();
    let state: CatalogEntry | null = null;
    for (const sealed of found?.entries ?? []) {
      const opened = openedOrNull(this.#sealer, sealed);
      const entry = opened && decode(entryCodec, opened);
      if (entry === null) {
        throw new DiskError("DAMAGED", `${path} has another key, or a newer release wrote it`);
      }
      for (const name of entry.forgotten) {
        objects.delete(name);
      }
      for (const object of entry.objects) {
        objects.set(object.name, object);
      }
      state = {
        ...entry,
        removed: state === null ? entry.removed : united(state.removed, entry.removed),
      };
    }
    const sorted = [...objects.values()].sort((a, b) => a.firstSequence - b.firstSequence);
    return state && { ...state, forgotten: [], objects: sorted };
  }

  /** Blocks until the state is durable. Throws DiskError. */
  replaceNow(state: CatalogEntry): void {
    this.#journal.replaceNow(this.#encode(state));
  }

  /** Resolves when the entry is durable. Rejects with DiskError. */
  async write(entry: CatalogEntry, isSnapshot: boolean): Promise<void> {
    const { disk, directories } = this.#deps;
    await this.#journal.write(this.#encode(entry), isSnapshot);
    if (isSnapshot && !disk.exists(this.#markerPath)) {
      directories.make(this.#markerPath);
      await this.syncSegmentDirectory();
    }
  }

  /** Rejects with DiskError. */
  syncSegmentDirectory(): Promise<void> {
    return new Promise((resolve, reject) =>
      this.#deps.directories.sync(this.#messagesDirectory, (failure) =>
        failure === null ? resolve() : reject(failure),
      ),
    );
  }

  #readJournal(): FoundJournal | null {
    try {
      return this.#journal.read();
    } catch (failure) {
      const isLost = failure instanceof DiskError && failure.code === "DAMAGED";
      throw isLost ? new LostCatalogError(failure.code, failure.message) : failure;
    }
  }

  get #markerPath(): string {
    return `${this.#messagesDirectory}/${tieredMarker}`;
  }

  #encode(entry: CatalogEntry): Uint8Array {
    const encoded = encode(entryCodec, entry);
    return this.#sealer?.seal(encoded) ?? encoded;
  }
}

function united(set: SequenceSet, added: SequenceSet): SequenceSet {
  added.eachRun((first, last) => {
    set.addRange(first, last);
    return true;
  });
  return set;
}
