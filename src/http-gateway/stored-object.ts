// Reads and writes objects in the layout of the official clients: chunks under a unique ID, and
// then one message with the info. Only a few chunks are in memory at a time.

import { required } from "../base/assert.ts";
import { freeBuffer, utf8Text } from "../base/bytes.ts";
import { newNuid } from "../base/ids.ts";
import { utf8Bytes } from "../base/text.ts";
import { YoungCollections } from "../base/young-collections.ts";
import { goTime } from "../formats/go-time.ts";
import { wholeSecondsOf } from "../formats/http-date.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Hasher } from "../ports/host.ts";
import { headerBlock } from "../protocol/headers.ts";
import { mirrorConfigOf, purgeOwnChunks } from "./account-streams.ts";
import { withLayout } from "./bucket-layout.ts";
import type { Call } from "./call.ts";
import { damaged, findChunk } from "./chunk-search.ts";
import { asFailure, HttpFailure, hasStatus, noResponders } from "./http-failure.ts";
import {
  callApi,
  expectedRevisionHeader,
  getFromLeader,
  getMessage,
  jsonBytes,
  type PubAck,
  type StoredMessage,
  store,
} from "./jetstream-api.ts";
import { type ByteRange, checkWrite, type Version } from "./preconditions.ts";
import { StreamReader } from "./stream-reader.ts";

const maxChunkBytes: number = 128 * 1024;
/** A larger chunk is read through a consumer, because a get may encode it in base64. */
const maxSmallObjectBytes: number = 64 * 1024;
const maxTagIdLength = 64;
const maxChunksInFlight = 8;
/** Attempts to replace an object's info while other writers replace it too. */
const maxCommitAttempts = 16;
const readOnly = new HttpFailure(400, "the bucket is a mirror: write to its origin");

export interface ObjectInfo {
  readonly name: string;
  readonly bucket: string;
  readonly description: string;
  readonly nuid: string;
  readonly size: number;
  readonly chunks: number;
  readonly digest: string;
  readonly mtime: string;
  readonly deleted: boolean;
  readonly revision: number;
  readonly options: JsonObject;
  readonly headers?: unknown;
  /** The time of the replaced version, or "" if there was none. Only the gateway writes it. */
  readonly previous_mtime?: unknown;
}

/** Stored info is a user's input. A message that is not JSON counts as a deleted object. */
export function objectInfoOf(bucket: string, message: StoredMessage): ObjectInfo {
  const parsed = parseJsonObject(utf8Text(message.payload));
  const stored = parsed.ok ? parsed.value : { deleted: true };
  const fields = new Fields(stored);
  const nuid = fields.string("nuid", "");
  return {
    ...stored,
    bucket,
    name: fields.string("name", ""),
    description: fields.string("description", ""),
    // A wildcard here would select the chunks of other objects.
    nuid: /^[\w-]+$/.test(nuid) ? nuid : "",
    size: Math.max(0, fields.integer("size", 0)),
    chunks: fields.integer("chunks", 0),
    digest: fields.string("digest", ""),
    mtime: message.time,
    deleted: fields.boolean("deleted", false),
    revision: message.sequence,
    options: fields.object("options") ?? {},
  };
}

/** The chunks' ID keeps the ETag unique when a bucket is deleted and created again. */
export function versionOf({
  revision,
  nuid,
  mtime,
  previous_mtime: previous,
}: ObjectInfo): Version {
  const modifiedSeconds = wholeSecondsOf(mtime);
  return {
    etag: `"${revision}.${nuid.slice(0, maxTagIdLength)}"`,
    modifiedSeconds,
    sharesDate:
      typeof previous === "string"
        ? (wholeSecondsOf(previous) ?? 0) >= (modifiedSeconds ?? 0)
        : undefined,
  };
}

export class StoredObject {
  readonly #call: Call;
  readonly #bucket: string;
  readonly #name: string;
  readonly #stream: string;
  /** The bucket's name in subjects, which differs in a mirror. */
  #stored: string;
  #nameBytes: Uint8Array;
  readonly #collections: YoungCollections;

  constructor(call: Call, bucket: string = call.text("bucket"), name: string = call.text("name")) {
    this.#call = call;
    this.#collections = new YoungCollections(call.host.memory);
    this.#bucket = bucket;
    this.#name = name;
    this.#stream = `OBJ_${bucket}`;
    this.#stored = bucket;
    this.#nameBytes = utf8Bytes(name);
  }

  /** Must precede a read. */
  info(): Promise<ObjectInfo> {
    return withLayout(
      this.#call,
      { streamPrefix: "OBJ_", name: this.#bucket },
      async ({ stored }) => {
        this.#stored = stored;
        const info = await this.#latestInfo();
        if (info === null || info.deleted) {
          throw new HttpFailure(404, "object not found");
        }
        return info;
      },
    );
  }

  /** The digest cannot verify a part, so each chunk's position is checked instead. */
  async *readRange(info: ObjectInfo, { start, end }: ByteRange): AsyncGenerator<Uint8Array> {
    if (info.nuid === "") {
      throw damaged;
    }
    const [stream, subject] = [this.#stream, this.#chunkSubject(info.nuid)];
    const chunks = {
      stream,
      subject,
      size: info.size,
      count: info.chunks,
      maxChunkBytes: new Fields(info.options).integer("max_chunk_size", 0),
    };
    let { sequence, index, offset } = await findChunk(this.#call, chunks, start);
    const firstBatch = Math.max(1, Math.ceil(((end - offset) * info.chunks) / info.size));
    const selection = { stream, filters: [subject], start: sequence, firstBatch };
    for await (const { payload, pending } of StreamReader.readAll(this.#call, selection)) {
      const part = payload.subarray(Math.max(0, start - offset), end - offset);
      index += 1;
      offset += payload.length;
      if (index + pending !== info.chunks) {
        break;
      }
      this.#collections.add(payload.length);
      if (part.length > 0) {
        yield moved(part);
      }
      if (offset >= end) {
        return;
      }
    }
    throw damaged;
  }

  /**
   * Gets a small object's only chunk without creating a consumer. Returns null if the object is not
   * small, or if that chunk is not its content; `read` then decides whether it is damaged.
   */
  async readSmall({ nuid, size, chunks, digest }: ObjectInfo): Promise<Uint8Array | null> {
    const call = this.#call;
    // The encoded response should not exceed the maximum payload of a link.
    const maxBytes = Math.min(maxSmallObjectBytes, call.connection.maxPayload / 2);
    if (chunks !== 1 || nuid === "" || size === 0 || size > maxBytes) {
      return null;
    }
    call.reserve(size);
    const selector = { last_by_subj: this.#chunkSubject(nuid) };
    // The digest verifies the chunk, so any replica may serve it. A download must not require the
    // permission for direct gets, though.
    const get = call.connection.permissions === null ? getMessage : getFromLeader;
    const chunk = await get(call, this.#stream, selector).catch(asFailure);
    if (chunk instanceof HttpFailure || chunk?.payload.length !== size) {
      return null;
    }
    const hasher = call.host.newSha256();
    hasher.update(chunk.payload);
    return hasDigest(hasher, digest) ? chunk.payload : null;
  }

  /** Yields the last chunk only if the digest matches. */
  async *read({ nuid, size, digest }: ObjectInfo): AsyncGenerator<Uint8Array> {
    if (size === 0) {
      return;
    }
    const hasher = this.#call.host.newSha256();
    const selection = {
      stream: this.#stream,
      filters: [this.#chunkSubject(nuid)],
      start: "all",
    } as const;
    let remaining = size;
    for await (const { payload } of nuid === ""
      ? []
      : StreamReader.readAll(this.#call, selection)) {
      hasher.update(payload);
      this.#collections.add(payload.length);
      remaining -= payload.length;
      if (remaining > 0) {
        yield moved(payload);
      } else if (remaining === 0 && hasDigest(hasher, digest)) {
        yield payload;
        return;
      } else {
        break;
      }
    }
    throw damaged;
  }

  /** Stores the request's body. The earlier version remains until the new one is complete. */
  async write(headers: Record<string, string[]>): Promise<ObjectInfo> {
    const { host, connection } = this.#call;
    const chunkBytes = Math.max(1, Math.min(maxChunkBytes, connection.maxPayload));
    this.#call.reserve(chunkBytes * maxChunksInFlight);
    const former = await this.#latestInfo();
    this.#checkConditions(former);
    const nuid = newNuid(host.random);
    const content = await this.#writeChunks(nuid, chunkBytes).catch(async (error: unknown) => {
      await this.#rejectIfMirror(error);
      await purgeOwnChunks(this.#call, this.#stream, this.#chunkSubject(nuid));
      const { status, message, details } = asFailure(error);
      throw new HttpFailure(status, message, { ...details, mayBeStored: false });
    });
    const info = {
      ...content,
      name: this.#name,
      bucket: this.#bucket,
      description: "",
      nuid,
      mtime: goTime(host.clock.wallNanos()),
      deleted: false,
      options: { max_chunk_size: chunkBytes },
      ...(Object.keys(headers).length > 0 && { headers }),
    };
    try {
      return { ...info, revision: await this.#commit(info, former) };
    } catch (error) {
      await this.#rejectIfMirror(error);
      if (!asFailure(error).mayBeStored) {
        await purgeOwnChunks(this.#call, this.#stream, this.#chunkSubject(nuid));
      }
      throw error;
    }
  }

  async delete(): Promise<void> {
    const former = await this.info();
    if (this.#stored !== this.#bucket) {
      throw readOnly;
    }
    this.#checkConditions(former);
    const marker = {
      ...former,
      revision: undefined,
      deleted: true,
      size: 0,
      chunks: 0,
      digest: "",
    };
    await this.#commit(marker, former);
  }

  #checkConditions(current: ObjectInfo | null): void {
    const expected = this.#call.number("previousRevision");
    if (expected !== null && expected !== (current?.revision ?? 0)) {
      throw new HttpFailure(409, `wrong last sequence: ${current?.revision ?? 0}`);
    }
    checkWrite(this.#call, current === null || current.deleted ? null : versionOf(current));
  }

  async #rejectIfMirror(error: unknown): Promise<void> {
    const mirror =
      error === noResponders
        ? await mirrorConfigOf(this.#call, this.#stream).catch(asFailure)
        : null;
    if (mirror instanceof Fields && mirror.has("name")) {
      throw readOnly;
    }
  }

  /** nats.js encodes a name as Latin-1 in the subject. An object that it has stored stays there. */
  async #latestInfo(): Promise<ObjectInfo | null> {
    const info = await this.#infoAt(this.#nameBytes);
    if (info !== null || !/^[\0-\x7f]*[\x80-\xff][\0-\xff]*$/.test(this.#name)) {
      return info;
    }
    const latin1 = Uint8Array.from(this.#name, (character) => character.charCodeAt(0));
    const other = await this.#infoAt(latin1);
    if (other?.name !== this.#name || other.deleted) {
      return null;
    }
    this.#nameBytes = latin1;
    return other;
  }

  async #infoAt(nameBytes: Uint8Array): Promise<ObjectInfo | null> {
    const message = await getFromLeader(this.#call, this.#stream, {
      last_by_subj: this.#infoSubject(nameBytes),
    });
    return message && objectInfoOf(this.#bucket, message);
  }

  #infoSubject(nameBytes: Uint8Array): string {
    return `$O.${this.#stored}.M.${nameBytes.toBase64({ alphabet: "base64url" })}`;
  }

  #chunkSubject(nuid: string): string {
    return `$O.${this.#stored}.C.${nuid}`;
  }

  async #writeChunks(
    nuid: string,
    chunkBytes: number,
  ): Promise<Pick<ObjectInfo, "size" | "chunks" | "digest">> {
    const call = this.#call;
    const subject = this.#chunkSubject(nuid);
    const hasher = call.host.newSha256();
    const inFlight: Promise<PubAck | HttpFailure>[] = [];
    let [size, chunks, lastSequence] = [0, 0, 0];
    const awaitAllBut = async (count: number): Promise<void> => {
      while (inFlight.length > count) {
        const ack = await required(inFlight.shift(), "a chunk is in flight");
        if (ack instanceof HttpFailure) {
          throw ack;
        }
        if (ack.seq <= lastSequence) {
          throw new HttpFailure(503, "the chunks were stored out of order");
        }
        lastSequence = ack.seq;
      }
    };
    try {
      for await (const payload of chunksOf(call, chunkBytes)) {
        hasher.update(payload);
        this.#collections.add(payload.length);
        size += payload.length;
        chunks += 1;
        const stored = store(call, this.#stream, { subject, payload }).catch(asFailure);
        // A chunk in flight can survive a collection, so its memory is freed explicitly.
        inFlight.push(stored.finally(() => freeIfWhole(payload)));
        // The server rejects a chunk that waits too long for a rate limit, so the window opens
        // gradually.
        await awaitAllBut(
          call.connection.isThrottled ? 0 : Math.min(chunks >> 2, maxChunksInFlight - 1),
        );
      }
      await awaitAllBut(0);
    } finally {
      // A purge must not overtake the last chunks.
      await Promise.all(inFlight);
    }
    return { size, chunks, digest: digestOf(hasher) };
  }

  /**
   * Replaces the info by compare-and-set, so that exactly the replaced version loses its chunks.
   * Returns the new revision.
   */
  async #commit(info: object, known: ObjectInfo | null): Promise<number> {
    let former = known;
    for (let attempt = 1; ; attempt++) {
      const headers = headerBlock([
        ["Nats-Rollup", "sub"],
        [expectedRevisionHeader, `${former?.revision ?? 0}`],
      ]);
      try {
        const { seq } = await store(this.#call, this.#stream, {
          subject: this.#infoSubject(this.#nameBytes),
          headers,
          payload: jsonBytes({ ...info, previous_mtime: former?.mtime ?? "" }),
        });
        await this.#purgeChunks(former?.nuid ?? "");
        return seq;
      } catch (error) {
        if (!hasStatus(error, 409) || attempt === maxCommitAttempts) {
          throw error;
        }
        former = await this.#latestInfo();
        this.#checkConditions(former);
      }
    }
  }

  /** A failure only wastes space, and does not change the request's result. */
  async #purgeChunks(nuid: string): Promise<void> {
    if (nuid !== "") {
      const filter = this.#chunkSubject(nuid);
      await callApi(this.#call, `STREAM.PURGE.${this.#stream}`, { filter }).catch(asFailure);
    }
  }
}

/**
 * Moves the bytes to a new object. A chunk that has waited in its batch may already be too old for
 * a young collection.
 */
function moved(bytes: Uint8Array): Uint8Array {
  const { buffer, byteOffset, length } = bytes;
  return buffer instanceof ArrayBuffer
    ? new Uint8Array(buffer.transfer(), byteOffset, length)
    : bytes;
}

/** Frees bytes that have a buffer of their own. */
function freeIfWhole({ buffer, length }: Uint8Array): void {
  if (buffer.byteLength === length) {
    freeBuffer(buffer);
  }
}

function digestOf(hasher: Hasher): string {
  return `SHA-256=${hasher.digest().toBase64({ alphabet: "base64url" })}`;
}

function hasDigest(hasher: Hasher, digest: string): boolean {
  return normalDigest(digestOf(hasher)) === normalDigest(digest);
}

/** Clients differ in the alphabet and padding of base64. */
function normalDigest(digest: string): string {
  return digest
    .slice("SHA-256=".length)
    .replaceAll("=", "")
    .replaceAll("+", "-")
    .replaceAll("/", "_");
}

/**
 * Frees each part, because one that has waited for the stream is too old for a young collection.
 */
async function* chunksOf(call: Call, chunkBytes: number): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  let chunk = new Uint8Array(chunkBytes);
  let filled = 0;
  for (let part = await call.readPart(); part !== null; part = await call.readPart()) {
    for (let at = 0; at < part.length;) {
      const piece = part.subarray(at, at + chunkBytes - filled);
      chunk.set(piece, filled);
      at += piece.length;
      filled += piece.length;
      if (filled === chunkBytes) {
        yield chunk;
        chunk = new Uint8Array(chunkBytes);
        filled = 0;
      }
    }
    freeIfWhole(part);
  }
  if (filled > 0) {
    yield chunk.subarray(0, filled);
  }
}
