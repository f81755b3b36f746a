// Reads and writes objects in the layout of the official clients: chunks under a unique ID, and then one message with the info.
// Only a few chunks are in memory at a time.

import { required } from "../base/assert.ts";
import { freeBuffer, utf8Bytes, utf8Text } from "../base/bytes.ts";
import { newNuid } from "../base/ids.ts";
import { goTime } from "../formats/go-time.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Hasher } from "../ports/host.ts";
import { headerBlock } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { asFailure, HttpFailure, hasStatus } from "./http-failure.ts";
import {
  callApi,
  expectedRevisionHeader,
  getFromLeader,
  jsonBytes,
  type PubAck,
  type StoredMessage,
  store,
} from "./jetstream-api.ts";
import { StreamReader } from "./stream-reader.ts";

const maxChunkBytes: number = 128 * 1024;
const maxChunksInFlight = 8;
/** Attempts to replace an object's info while other writers replace it too. */
const maxCommitAttempts = 16;
/** Left to itself, the runtime lets hundreds of megabytes of used chunks accumulate. */
const collectionIntervalBytes: number = 4 * 1024 * 1024;
const damaged = new HttpFailure(502, "the object is damaged, or was replaced during the download");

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
    size: fields.integer("size", 0),
    chunks: fields.integer("chunks", 0),
    digest: fields.string("digest", ""),
    mtime: message.time,
    deleted: fields.boolean("deleted", false),
    revision: message.sequence,
    options: fields.object("options") ?? {},
  };
}

export class StoredObject {
  readonly #call: Call;
  readonly #bucket: string;
  readonly #name: string;
  readonly #stream: string;
  readonly #infoSubject: string;
  #uncollectedBytes = 0;

  constructor(call: Call, bucket: string = call.text("bucket"), name: string = call.text("name")) {
    this.#call = call;
    this.#bucket = bucket;
    this.#name = name;
    this.#stream = `OBJ_${bucket}`;
    this.#infoSubject = `$O.${bucket}.M.${utf8Bytes(name).toBase64({ alphabet: "base64url" })}`;
  }

  async info(): Promise<ObjectInfo> {
    const info = await this.#latestInfo();
    if (info === null || info.deleted) {
      throw new HttpFailure(404, "object not found");
    }
    return info;
  }

  /** Yields the last chunk only if the digest matches. */
  async *read({ nuid, size, digest }: ObjectInfo): AsyncGenerator<Uint8Array> {
    if (size === 0) {
      return;
    }
    const hasher = this.#call.host.newSha256();
    const selection = {
      stream: this.#stream,
      filter: this.#chunkSubject(nuid),
      start: "all",
    } as const;
    let remaining = size;
    for await (const { payload } of nuid === ""
      ? []
      : StreamReader.readAll(this.#call, selection)) {
      hasher.update(payload);
      this.#collectAfter(payload.length);
      remaining -= payload.length;
      if (remaining > 0) {
        yield moved(payload);
      } else if (normalDigest(digestOf(hasher)) === normalDigest(digest)) {
        yield payload;
        return;
      } else {
        break;
      }
    }
    throw damaged;
  }

  /** Stores the request's body. The earlier version remains until the new one is complete. */
  async write(expected: number | null): Promise<ObjectInfo> {
    const { host, connection } = this.#call;
    const chunkBytes = Math.max(1, Math.min(maxChunkBytes, connection.maxPayload));
    this.#call.reserve(chunkBytes * maxChunksInFlight);
    const former = await this.#latestInfo();
    if (expected !== null && expected !== (former?.revision ?? 0)) {
      throw new HttpFailure(409, `wrong last sequence: ${former?.revision ?? 0}`);
    }
    const nuid = newNuid(host.random);
    const content = await this.#writeChunks(nuid, chunkBytes).catch(async (error: unknown) => {
      await this.#purgeChunks(nuid);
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
    };
    try {
      return { ...info, revision: await this.#commit(info, former, expected === null) };
    } catch (error) {
      if (!asFailure(error).mayBeStored) {
        await this.#purgeChunks(nuid);
      }
      throw error;
    }
  }

  async delete(): Promise<void> {
    const former = await this.info();
    const marker = {
      ...former,
      revision: undefined,
      deleted: true,
      size: 0,
      chunks: 0,
      digest: "",
    };
    await this.#commit(marker, former, true);
  }

  async #latestInfo(): Promise<ObjectInfo | null> {
    const message = await getFromLeader(this.#call, this.#stream, {
      last_by_subj: this.#infoSubject,
    });
    return message && objectInfoOf(this.#bucket, message);
  }

  #collectAfter(bytes: number): void {
    this.#uncollectedBytes += bytes;
    if (this.#uncollectedBytes >= collectionIntervalBytes) {
      this.#uncollectedBytes = 0;
      this.#call.host.memory.collectYoung();
    }
  }

  #chunkSubject(nuid: string): string {
    return `$O.${this.#bucket}.C.${nuid}`;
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
        this.#collectAfter(payload.length);
        size += payload.length;
        chunks += 1;
        const stored = store(call, this.#stream, { subject, payload }).catch(asFailure);
        // A chunk in flight can survive a collection, so its memory is freed explicitly.
        inFlight.push(stored.finally(() => freeIfWhole(payload)));
        // The server rejects a chunk that waits too long for a rate limit, so the window opens gradually.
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

  /** Replaces the info by compare-and-set, so that exactly the replaced version loses its chunks. Returns the new revision. */
  async #commit(info: object, known: ObjectInfo | null, mayRetry: boolean): Promise<number> {
    let former = known;
    for (let attempt = 1; ; attempt++) {
      const headers = headerBlock([
        ["Nats-Rollup", "sub"],
        [expectedRevisionHeader, `${former?.revision ?? 0}`],
      ]);
      try {
        const { seq } = await store(this.#call, this.#stream, {
          subject: this.#infoSubject,
          headers,
          payload: jsonBytes(info),
        });
        await this.#purgeChunks(former?.nuid ?? "");
        return seq;
      } catch (error) {
        if (!hasStatus(error, 409) || !mayRetry || attempt === maxCommitAttempts) {
          throw error;
        }
        former = await this.#latestInfo();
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

/** Moves the bytes to a new object. A chunk that has waited in its batch may already be too old for a young collection. */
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

/** Clients differ in the alphabet and padding of base64. */
function normalDigest(digest: string): string {
  return digest
    .slice("SHA-256=".length)
    .replaceAll("=", "")
    .replaceAll("+", "-")
    .replaceAll("/", "_");
}

/** Frees each part, because one that has waited for the stream is too old for a young collection. */
async function* chunksOf(call: Call, chunkBytes: number): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  let chunk = new Uint8Array(chunkBytes);
  let filled = 0;
  for (let part = await call.readPart(); part !== null; part = await call.readPart()) {
    for (let at = 0; at < part.length; ) {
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
