// Uploads, downloads and deletes objects in the format of the NATS client libraries: chunk
// messages, then one metadata message.

import { sha256 } from "@noble/hashes/sha2.js";
import { errorMessage } from "../api/http.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { api, store, toBase64 } from "../session/session.ts";
import { saveFile } from "../ui/save-file.ts";
import { compareAndSet } from "./bucket-keys.ts";

const chunkBytes: number = 128 * 1024;
const chunksPerRequest = 16;

export interface ObjectInfo {
  readonly name: string;
  readonly nuid: string;
  readonly description?: string;
  readonly size?: number;
  readonly chunks?: number;
  readonly digest?: string;
  readonly deleted?: boolean;
  readonly options?: { readonly link?: { readonly bucket: string; readonly name?: string } };
}

/** The last message of a metadata subject. `seq` is 0 if it has none. */
interface Version {
  readonly subject: string;
  readonly seq: number;
  /** Null if the object is deleted or has never existed. */
  readonly object: ObjectInfo | null;
}

function base64Url(data: Uint8Array | string): string {
  return toBase64(data).replaceAll("+", "-").replaceAll("/", "_");
}

/**
 * Returns null if the message is not an object's metadata. Null fields are dropped: the Rust client
 * writes them for unset values.
 */
export function objectInfoOf(bytes: Uint8Array): ObjectInfo | null {
  try {
    const text = new TextDecoder().decode(bytes);
    const info = JSON.parse(text, (_key, value: unknown) => value ?? undefined) as ObjectInfo;
    return typeof info.name === "string" ? info : null;
  } catch {
    return null;
  }
}

/** The subjects of a mirror contain the name of its origin, so reads accept any bucket name. */
export const metadataSubjects = "$O.*.M.>";

export class ObjectStore {
  readonly #stream: string;
  readonly #bucket: string;

  constructor(stream: string) {
    this.#stream = stream;
    this.#bucket = stream.slice("OBJ_".length);
  }

  /**
   * Replaces an object of the same name. If the upload fails or is cancelled, that object is kept.
   * Resolves with the outcome.
   */
  async upload(
    file: File,
    name: string,
    signal: AbortSignal,
    onProgress: (bytes: number) => void,
  ): Promise<string> {
    const [previous, twin] = await this.#versionsOf(name);
    const nuid = Array.from(crypto.getRandomValues(new Uint8Array(11)), (byte) =>
      byte.toString(16).padStart(2, "0"),
    ).join("");
    const hash = sha256.create();
    try {
      for (let start = 0; start < file.size; start += chunkBytes) {
        const chunk = new Uint8Array(await file.slice(start, start + chunkBytes).arrayBuffer());
        hash.update(chunk);
        await store(this.#chunkSubject(nuid), chunk);
        signal.throwIfAborted();
        onProgress(start + chunk.length);
      }
    } catch (failure) {
      await this.#purgeChunks(nuid).catch(() => undefined);
      const reason = signal.aborted ? "The upload was cancelled" : errorMessage(failure);
      throw new Error(`${reason}. ${name} was not stored.`, { cause: failure });
    }
    // The chunks are kept if this request fails, because the server may have stored the metadata
    // without replying.
    await this.#putMetadata(previous.subject, previous.seq, {
      name,
      nuid,
      size: file.size,
      chunks: Math.ceil(file.size / chunkBytes),
      digest: `SHA-256=${base64Url(hash.digest())}`,
    });
    if (previous.object === null) {
      return `Stored the object ${name}.`;
    }
    const outcome = await this.#freeAfter(`Replaced the object ${name}.`, previous.object.nuid);
    return twin?.object
      ? this.remove(twin.object, twin.subject, twin.seq).then(
          () => `${outcome} Deleted a second object of that name.`,
          (failure: unknown) =>
            `${outcome} A second one of that name remains: ${errorMessage(failure)}`,
        )
      : outcome;
  }

  /**
   * The name is part of the metadata's subject. nats.js encodes it in Latin-1, and other clients in
   * UTF-8. The subject of an existing object comes first, so that its readers find the replacement.
   */
  async #versionsOf(name: string): Promise<readonly [Version, ...Version[]]> {
    const usual = this.#metadataSubject(name);
    const latin1 = Uint8Array.from(name, (character) => character.charCodeAt(0));
    const subjects = /[^\0-\xff]/.test(name) ? [usual] : [usual, this.#metadataSubject(latin1)];
    const found = await messagesOf(this.#stream, { last: [...new Set(subjects)] });
    const versions = found.map(({ subject, seq, bytes }) => {
      const object = objectInfoOf(bytes);
      return { subject, seq, object: object?.deleted ? null : object };
    });
    const [
      first = versions.find(({ subject }) => subject === usual) ?? {
        subject: usual,
        seq: 0,
        object: null,
      },
      ...others
    ] = versions.filter(({ object }) => object?.name === name);
    return [first, ...others];
  }

  /** Saves the object as a file. Rejects if its digest does not match. */
  async download(object: ObjectInfo, onProgress: (bytes: number) => void): Promise<void> {
    const subject = this.#chunkSubject(object.nuid, "*");
    const hash = sha256.create();
    const parts: Blob[] = [];
    let received = 0;
    for (let from = 1; parts.length < (object.chunks ?? 0);) {
      const chunks = await messagesOf(this.#stream, {
        subject,
        from,
        count: chunksPerRequest,
        whole: true,
      });
      if (chunks.length === 0) {
        throw new Error("Some of the object's chunks are missing. It may have been replaced.");
      }
      for (const { bytes, seq } of chunks) {
        hash.update(bytes);
        parts.push(new Blob([bytes.slice()]));
        received += bytes.length;
        from = seq + 1;
      }
      onProgress(received);
    }
    const digest = base64Url(hash.digest()).replaceAll("=", "");
    if (object.digest && !object.digest.includes(digest)) {
      throw new Error("The object's content does not match its digest.");
    }
    saveFile(object.name, parts);
  }

  /**
   * `subject` is that of the stored metadata, because client libraries differ in how they encode
   * names outside ASCII.
   */
  async remove({ name, nuid }: ObjectInfo, subject: string, revision: number): Promise<string> {
    await this.#putMetadata(subject, revision, { name, nuid, deleted: true, size: 0, chunks: 0 });
    return this.#freeAfter(`Deleted the object ${name}.`, nuid);
  }

  /** The change has taken effect, even if the user may not purge the chunks. */
  #freeAfter(outcome: string, nuid: string): Promise<string> {
    return this.#purgeChunks(nuid).then(
      () => outcome,
      (failure: unknown) =>
        `${outcome} Its former data still takes space: ${errorMessage(failure)}`,
    );
  }

  #chunkSubject(nuid: string, bucket: string = this.#bucket): string {
    // The nuid comes from a stored message. A wildcard in it would select the chunks of other
    // objects.
    if (!/^[^\s.*>]+$/.test(nuid ?? "")) {
      throw new Error("The object's metadata is invalid.");
    }
    return `$O.${bucket}.C.${nuid}`;
  }

  #metadataSubject(name: Uint8Array | string): string {
    return `$O.${this.#bucket}.M.${base64Url(name)}`;
  }

  #putMetadata(subject: string, revision: number, object: ObjectInfo): Promise<unknown> {
    const body = {
      ...object,
      bucket: this.#bucket,
      mtime: new Date(),
      options: { max_chunk_size: chunkBytes },
    };
    return compareAndSet(subject, revision, JSON.stringify(body), "Nats-Rollup: sub");
  }

  async #purgeChunks(nuid: string): Promise<void> {
    await api(`STREAM.PURGE.${this.#stream}`, { filter: this.#chunkSubject(nuid) });
  }
}
