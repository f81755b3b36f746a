// Reads and writes manifests, which describe a stream in the bucket so that it can be restored from
// there. A manifest is a root and the pages that it lists. No file is ever overwritten, and the
// root with the highest name is the current one, so a late write of an earlier uploader cannot roll
// a manifest back.
//
// file: "MDGM" | version | plain fields | sealed fields | CRC-32C. The plain fields are those that
// sweeping needs, so that it works without the encryption key.

import { concatBytes, equalBytes } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { crc32c } from "../../../formats/crc32c.ts";
import { openedOrNull, type Sealer } from "../../../storage/crypto/sealing.ts";
import {
  appendedList,
  bytes,
  type Codec,
  decode,
  encode,
  list,
  number,
  record,
  text,
} from "../../codec.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";

export type ManifestLocation = Pick<Archive, "directory" | "owner">;

/** The sealed fields of a root. */
export interface ManifestSummary {
  /** The stream's stored configuration, in its on-disk format. */
  readonly description: Uint8Array;
  /**
   * The stream's positions in its mirror or sources at or before `lastSequence`, as in its
   * `origins` journal. May be empty.
   */
  readonly origins: Uint8Array;
  /**
   * The stream's messages from `firstSequence` to `lastSequence` are in the objects, unless they
   * were removed.
   */
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly messages: number;
  readonly remoteBytes: number;
  readonly lastTimeMicros: number;
  readonly writtenMillis: number;
}

export interface ManifestPage {
  readonly objects: readonly RemoteObject[];
  /** The first and last sequence of each range of removed messages within the objects, in order. */
  readonly removed: readonly number[];
}

/** An object that stays in the bucket for a while after its last use. */
export interface RetiredObject
  extends Pick<RemoteObject, "name" | "firstSequence" | "lastSequence"> {
  /** The owner's `runMillis` at the time. */
  readonly retiredMillis: number;
}

export interface Retirement {
  /** The pages that list the retired objects. */
  readonly retiredKeys: readonly string[];
  /**
   * The time for which uploaders have run, from an arbitrary start. It is 0 in a root without
   * retired objects.
   */
  readonly runMillis: number;
}

export interface ManifestRoot extends Retirement {
  readonly key: string;
  readonly epoch: number;
  readonly wrappedKey: Uint8Array;
  readonly pageKeys: readonly string[];
  readonly sealed: Uint8Array;
}

const magic = utf8Bytes("MDGM");
const checksumBytes = 4;
const maxFileBytes = 8 * 1024 * 1024;
const nameDigits = 12;
const fileName = /^(?:root|page)-([0-9]{12})-[0-9]{12}$/;
/** How often a read starts again because the owner has replaced the root meanwhile. */
const maxRootReads = 5;

const noRetirement: Retirement = { retiredKeys: [], runMillis: 0 };

/**
 * `runMillis` and the serial numbers of the pages. Without retired objects it is left out, so
 * earlier releases can read the root.
 */
const retirementField: Codec<readonly number[]> = {
  read: appendedList(number).read,
  write: (writer, values) => (values.length > 1 ? list(number).write(writer, values) : undefined),
};

const rootFile = record({
  wrappedKey: bytes,
  pages: list(number),
  sealed: bytes,
  retirement: retirementField,
});
const pageFile = record({ names: list(text(/^[0-9A-Za-z-]+$/)), sealed: bytes });

/** The sealed fields repeat the file's key, so that one file cannot stand in for another. */
const sealedRoot = record({
  key: text(),
  summary: record<ManifestSummary>({
    description: bytes,
    origins: bytes,
    firstSequence: number,
    lastSequence: number,
    messages: number,
    remoteBytes: number,
    lastTimeMicros: number,
    writtenMillis: number,
  }),
});

const ascending: Codec<readonly number[]> = {
  write: (writer, values) =>
    list(number).write(
      writer,
      values.map((value, at) => value - (values[at - 1] ?? 0)),
    ),
  read: (reader) => {
    let value = 0;
    return list(number)
      .read(reader)
      .map((step) => {
        value += step;
        return value;
      });
  },
};

const sealedPage = record({
  key: text(),
  objects: list(
    record<Omit<RemoteObject, "name">>({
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
  removed: ascending,
});

const sealedRetired = record({
  key: text(),
  objects: list(
    record<Omit<RetiredObject, "name">>({
      firstSequence: number,
      lastSequence: number,
      retiredMillis: number,
    }),
  ),
});

export function manifestsPrefix(directory: string): string {
  return `${directory}manifests/`;
}

export function ownerPrefix({ directory, owner }: ManifestLocation): string {
  return `${manifestsPrefix(directory)}${owner}/`;
}

/** Returns the epoch in the name of a root or page, or null for any other name. */
export function epochOfFile(name: string): number | null {
  const digits = fileName.exec(name)?.[1];
  return digits === undefined ? null : Number(digits);
}

export function epochOfRoot(at: ManifestLocation, key: string): number {
  return epochOfFile(key.slice(ownerPrefix(at).length)) ?? 0;
}

/** If this key exists for the epoch of the current root, the owner's stream is deleted. */
export function deletedKey(at: ManifestLocation, epoch: number): string {
  return `${ownerPrefix(at)}deleted-${epoch}`;
}

/** Whether the owner's copy only waits for `deletion_delay`. Rejects with BucketError. */
export async function isMarkedDeleted(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<boolean> {
  const key = await currentRootKey(requests, at);
  return key !== null && (await requests.exists(deletedKey(at, epochOfRoot(at, key))));
}

function fileKey(
  at: ManifestLocation,
  kind: "root" | "page",
  epoch: number,
  serial: number,
): string {
  const [high, low] = [epoch, serial].map((part) => String(part).padStart(nameDigits, "0"));
  return `${ownerPrefix(at)}${kind}-${high}-${low}`;
}

/** Writes the files of one owner and epoch. Each file gets a new serial number. */
export class ManifestWriter {
  readonly #requests: BucketRequests;
  readonly #archive: Archive;
  readonly #sealer: Sealer;
  #serial = 0;

  constructor(requests: BucketRequests, archive: Archive, sealer: Sealer) {
    this.#requests = requests;
    this.#archive = archive;
    this.#sealer = sealer;
  }

  /** Returns the page's key. */
  writePage({ objects, removed }: ManifestPage): Promise<string> {
    return this.#writePageFile(objects, (key) => encode(sealedPage, { key, objects, removed }));
  }

  /** Returns the page's key. */
  writeRetired(objects: readonly RetiredObject[]): Promise<string> {
    return this.#writePageFile(objects, (key) => encode(sealedRetired, { key, objects }));
  }

  /** Returns the root's key. The pages must come from this writer. */
  async writeRoot(
    summary: ManifestSummary,
    pageKeys: readonly string[],
    { retiredKeys, runMillis }: Retirement = noRetirement,
  ): Promise<string> {
    const key = this.#nextKey("root");
    const sealed = this.#sealer.seal(encode(sealedRoot, { key, summary }));
    const serialOf = (page: string): number => Number(page.slice(-nameDigits));
    const [pages, retirement] = [pageKeys.map(serialOf), [runMillis, ...retiredKeys.map(serialOf)]];
    const { wrappedKey } = this.#archive;
    const content = encode(rootFile, { wrappedKey, pages, sealed, retirement });
    await this.#requests.put(key, framed(content));
    return key;
  }

  /**
   * Whether this file has the writer's epoch and a serial number that the writer has not used yet.
   */
  isAhead(name: string): boolean {
    return (
      epochOfFile(name) === this.#archive.epoch && Number(name.slice(-nameDigits)) > this.#serial
    );
  }

  async #writePageFile(
    objects: readonly { readonly name: string }[],
    fieldsOf: (key: string) => Uint8Array,
  ): Promise<string> {
    const key = this.#nextKey("page");
    const sealed = this.#sealer.seal(fieldsOf(key));
    const names = objects.map(({ name }) => name);
    await this.#requests.put(key, framed(encode(pageFile, { names, sealed })));
    return key;
  }

  #nextKey(kind: "root" | "page"): string {
    this.#serial++;
    return fileKey(this.#archive, kind, this.#archive.epoch, this.#serial);
  }
}

/**
 * Reads the current root and passes it to `use`, or null if the owner has none. Starts again if a
 * file is deleted meanwhile. Rejects with BucketError.
 */
export async function withRoot<T>(
  requests: BucketRequests,
  at: ManifestLocation,
  use: (root: ManifestRoot | null) => T | Promise<T>,
): Promise<T> {
  for (let reads = 1; ; reads++) {
    try {
      return await use(await readRoot(requests, at));
    } catch (failure) {
      if (
        !(failure instanceof BucketError && failure.code === "missing") ||
        reads === maxRootReads
      ) {
        throw failure;
      }
    }
  }
}

/** Returns null if the owner has no manifest. */
export async function currentRootKey(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<string | null> {
  const prefix = `${ownerPrefix(at)}root-`;
  let current = "";
  await requests.eachName(prefix, (rest) => {
    if (epochOfFile(`root-${rest}`) !== null && rest > current) {
      current = rest;
    }
  });
  return current === "" ? null : `${prefix}${current}`;
}

async function readRoot(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<ManifestRoot | null> {
  const key = await currentRootKey(requests, at);
  return key === null ? null : readRootAt(requests, at, key);
}

/** Rejects with BucketError. */
export async function readRootAt(
  requests: BucketRequests,
  at: ManifestLocation,
  key: string,
): Promise<ManifestRoot> {
  const epoch = epochOfRoot(at, key);
  const { wrappedKey, pages, sealed, retirement } = await readFile(requests, key, rootFile);
  const keyOf = (serial: number): string => fileKey(at, "page", epoch, serial);
  const [pageKeys, retiredKeys] = [pages.map(keyOf), retirement.slice(1).map(keyOf)];
  return { key, epoch, wrappedKey, pageKeys, sealed, retiredKeys, runMillis: retirement[0] ?? 0 };
}

/** Throws BucketError. */
export function summaryOf({ key, sealed }: ManifestRoot, sealer: Sealer): ManifestSummary {
  return unsealed(key, sealed, sealer, sealedRoot).summary;
}

export async function readObjectNames(
  requests: BucketRequests,
  key: string,
): Promise<readonly string[]> {
  return (await readFile(requests, key, pageFile)).names;
}

export async function readPage(
  requests: BucketRequests,
  key: string,
  sealer: Sealer,
): Promise<ManifestPage> {
  const { names, sealed } = await readFile(requests, key, pageFile);
  const { objects, removed } = unsealed(key, sealed, sealer, sealedPage);
  if (names.length !== objects.length || removed.length % 2 !== 0) {
    throw damaged(key);
  }
  return { objects: objects.map((object, at) => ({ name: names[at] ?? "", ...object })), removed };
}

export async function readRetired(
  requests: BucketRequests,
  key: string,
  sealer: Sealer,
): Promise<readonly RetiredObject[]> {
  const { names, sealed } = await readFile(requests, key, pageFile);
  const { objects } = unsealed(key, sealed, sealer, sealedRetired);
  if (names.length !== objects.length) {
    throw damaged(key);
  }
  return objects.map((object, at) => ({ name: names[at] ?? "", ...object }));
}

async function readFile<T>(requests: BucketRequests, key: string, codec: Codec<T>): Promise<T> {
  const file = await requests.get(key, maxFileBytes);
  const content = file.subarray(magic.length, -checksumBytes);
  if (!equalBytes(file, framed(content))) {
    throw damaged(key);
  }
  const value = decode(codec, content);
  if (value === null) {
    throw new BucketError("damaged", `${key} has a format that this release does not support`);
  }
  return value;
}

function unsealed<T extends { readonly key: string }>(
  key: string,
  sealed: Uint8Array,
  sealer: Sealer,
  codec: Codec<T>,
): T {
  const opened = openedOrNull(sealer, sealed);
  const value = opened === null ? null : decode(codec, opened);
  if (value === null || value.key !== key) {
    throw damaged(key);
  }
  return value;
}

function framed(content: Uint8Array): Uint8Array {
  const file = concatBytes([magic, content, new Uint8Array(checksumBytes)]);
  const end = file.length - checksumBytes;
  new DataView(file.buffer).setUint32(end, crc32c(file.subarray(0, end)), true);
  return file;
}

function damaged(key: string): BucketError {
  return new BucketError("damaged", `${key} is damaged`);
}
