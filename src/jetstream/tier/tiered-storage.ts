// Keeps what all tiered streams of a server share: the bucket, its settings, and the keys that seal
// objects. It also defines the layout of the bucket. A server without a `tiered_storage` block has
// no instance.

import { bytesAsLatin1, textOfLatin1 } from "../../base/latin1-text.ts";
import { MemoryBudget } from "../../base/memory-budget.ts";
import type { ObjectStore } from "../../ports/object-store.ts";
import { AssetSealer } from "../../storage/crypto/asset-sealer.ts";
import { KeyedSealers, type KeyedSealersOptions } from "../../storage/crypto/keyed-sealers.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { Archive } from "../store/store-tier.ts";
import type { ObjectFormatDeps } from "./format/object-format.ts";
import { Inquiries } from "./inquiries.ts";
import { UploadSlots } from "./upload-slots.ts";

export interface StreamName {
  readonly account: string;
  readonly stream: string;
}

export interface TierSettings {
  /** The limit on downloaded data that the server keeps for readers. */
  readonly cacheBytes: number;
  /** The longest time that a message waits for its upload. */
  readonly maxUploadDelayMillis: number;
  /** How long an object stays in the bucket after its last use. */
  readonly deletionDelayMillis: number;
  /** The limit on the size of all streams' objects. Null means no limit. */
  readonly maxRemoteBytes: number | null;
}

export interface TieredStorageDeps {
  /** If omitted, memory is unlimited. */
  readonly budget?: MemoryBudget;
  readonly bucket: ObjectStore;
  readonly url: string;
  readonly settings: () => TierSettings;
  readonly sealing: KeyedSealersOptions;
  readonly formatDeps: ObjectFormatDeps;
}

const idBytes = 8;
/**
 * The IDs of owners that have diverged from one another begin with the same digits. A successor's
 * begins with the rest.
 */
const lineageDigits = 8;
/** No account has this key, because a dot in a name is escaped. */
const unusedKey = "midge.probe";
const noKey = new Uint8Array(0);

export class TieredStorage {
  readonly budget: MemoryBudget;
  readonly bucket: ObjectStore;
  /** `s3://bucket/prefix`, for logs and status. */
  readonly url: string;
  readonly formatDeps: ObjectFormatDeps;
  readonly uploads: UploadSlots = new UploadSlots();
  readonly inquiries: Inquiries;
  readonly #deps: TieredStorageDeps;
  readonly #sealers: KeyedSealers;

  constructor(deps: TieredStorageDeps) {
    this.bucket = deps.bucket;
    this.budget = deps.budget ?? new MemoryBudget();
    this.url = deps.url;
    this.formatDeps = deps.formatDeps;
    this.inquiries = new Inquiries(deps.bucket);
    this.#deps = deps;
    this.#sealers = new KeyedSealers(deps.sealing);
  }

  /** A reload may change them. */
  get settings(): TierSettings {
    return this.#deps.settings();
  }

  /** See `KeyedSealers.keyIds`. */
  get keyIds(): readonly string[] {
    return this.#sealers.keyIds;
  }

  /**
   * Returns the archive for a stream's next "epoch" change: a new one if the stream has none, or
   * else the current one with the next epoch. Its key is wrapped with the server's current key.
   * Throws SealError if the server cannot unwrap it.
   */
  nextArchive(location: StreamName, current: Archive | null): Archive {
    const directory = current?.directory ?? `${streamPrefix(location)}${this.newId()}/`;
    let wrappedKey = current?.wrappedKey ?? noKey;
    this.#sealers.sealerFor({
      context: directory,
      compression: "none",
      savedKey: wrappedKey.length === 0 ? null : wrappedKey,
      saveKey: (key) => {
        wrappedKey = key;
      },
    });
    const owner = current?.owner ?? this.newId();
    return { directory, owner, epoch: (current?.epoch ?? 0) + 1, wrappedKey };
  }

  /** Resolves to whether the bucket serves this server. It changes nothing in the bucket. */
  async probe(): Promise<boolean> {
    const found = await this.bucket.head(unusedKey);
    return !("failure" in found) || found.failure === "missing";
  }

  /** Returns a random ID for an archive or an owner. */
  newId(): string {
    return this.#deps.sealing.random.bytes(idBytes).toHex();
  }

  /**
   * Returns the ID under which a stream continues after it has diverged from its copy in the
   * bucket. See `isForkOf`.
   */
  forkedOwner(owner: string): string {
    return owner.slice(0, lineageDigits) + this.newId().slice(lineageDigits);
  }

  /**
   * Returns the ID under which a stream continues from a copy whose server is lost. See
   * `isSuccessorOf`.
   */
  succeedingOwner(owner: string): string {
    return owner.slice(lineageDigits) + this.newId().slice(lineageDigits);
  }

  /**
   * Returns the sealer of an archive's data. It opens whatever was sealed for this archive, with or
   * without compression, and also before the archive had a key. Throws SealError if the server
   * cannot unwrap the key.
   */
  sealerOf(
    { directory, wrappedKey }: Pick<Archive, "directory" | "wrappedKey">,
    compression: "none" | "s2",
  ): Sealer {
    const request = { context: directory, compression, savedKey: wrappedKey, saveKey: () => null };
    const keyed = wrappedKey.length === 0 ? null : this.#sealers.sealerFor(request);
    const { ciphers, random, s2 } = this.#deps.sealing;
    const compresses = compression === "s2";
    return keyed ?? new AssetSealer({ ciphers, random, s2, encryption: null, compresses });
  }
}

/**
 * Whether two owners of an archive were once the same. A restored copy is not a fork of its source.
 */
export function isForkOf(owner: string, other: string): boolean {
  return owner !== other && other.startsWith(owner.slice(0, lineageDigits));
}

/** Whether an owner has continued the other one's stream after the loss of its server. */
export function isSuccessorOf(owner: string, other: string): boolean {
  return owner !== other && owner.startsWith(other.slice(lineageDigits));
}

export function accountPrefix(account: string): string {
  return `${keySegment(account)}/`;
}

export function streamPrefix({ account, stream }: StreamName): string {
  return `${accountPrefix(account)}${keySegment(bytesAsLatin1(stream))}/`;
}

export function objectsPrefix({ directory }: Pick<Archive, "directory">): string {
  return `${directory}objects/`;
}

export function objectKey(archive: Pick<Archive, "directory">, name: string): string {
  return `${objectsPrefix(archive)}${name}`;
}

/**
 * Escapes a name as "=" and hexadecimal digits, leaving only characters that all object stores and
 * their tools accept.
 */
function keySegment(name: string): string {
  return name.replace(/[^A-Za-z0-9_$-]/g, (character) => {
    const code = character.charCodeAt(0);
    const digits = code.toString(16).toUpperCase();
    return code <= 0xff ? `=${digits.padStart(2, "0")}` : `=u${digits.padStart(4, "0")}`;
  });
}

/** Returns the name of the stream that has this segment in its keys. */
export function nameOfSegment(segment: string): string {
  const characters = segment.replace(/=(u[0-9A-F]{4}|[0-9A-F]{2})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits.replace("u", ""), 16)),
  );
  return textOfLatin1(characters);
}
