// Keeps a failed object upload from replacing the object. Clients send the metadata without waiting
// for the acknowledgements of the chunks, and purge the chunks if one has failed or timed out.
// Stored metadata would then refer to nothing.

import { utf8Text } from "../../base/bytes.ts";
import { parseJsonObject } from "../../formats/json-fields.ts";
import type { PublishParts } from "./client-framing.ts";

/** The most input that is assumed to wait in the socket buffers of both sides. */
export const maxSocketBufferBytes: number = 12 * 1024 * 1024;
/** A socket that has been read for this long without another pause had no input waiting. */
const caughtUpMillis = 2000;
/**
 * The same if the backlog has run empty meanwhile, which a stall of the server does not explain.
 */
const emptiedMillis = 250;
/** Pauses that are closer together are recorded as one. */
const pauseStepBytes = 64 * 1024;
const maxFailedUploads = 256;
const maxIdLength = 64;

export class ObjectUploads {
  /** The ids of the failed uploads, oldest first. */
  readonly #failed: Set<string> = new Set();
  /** The pauses since the server last caught up with the client, oldest first. */
  readonly #pauses: { readonly offset: number; readonly atMillis: number }[] = [];
  #resumedAtMillis = 0;

  /** The socket is not read beyond this offset for now. */
  onPaused(offset: number, nowMillis: number): void {
    this.#forgetPauses(offset, nowMillis, caughtUpMillis);
    this.#resumedAtMillis = Number.POSITIVE_INFINITY;
    const last = this.#pauses.at(-1);
    if (last === undefined || offset - last.offset >= pauseStepBytes) {
      this.#pauses.push({ offset, atMillis: nowMillis });
    }
  }

  onResumed(nowMillis: number): void {
    this.#resumedAtMillis = nowMillis;
  }

  /**
   * The earliest time at which the client may have sent the input that is read now, and so started
   * its timeout.
   */
  sentAtMillis(offset: number, nowMillis: number, hasBacklog: boolean): number {
    this.#forgetPauses(offset, nowMillis, hasBacklog ? caughtUpMillis : emptiedMillis);
    return this.#pauses[0]?.atMillis ?? nowMillis;
  }

  #forgetPauses(offset: number, nowMillis: number, quietMillis: number): void {
    if (nowMillis - this.#resumedAtMillis >= quietMillis) {
      this.#pauses.length = 0;
    }
    while (offset - (this.#pauses[0]?.offset ?? offset) > maxSocketBufferBytes) {
      this.#pauses.shift();
    }
  }

  /**
   * A client purges chunks after their upload has ended. If it gave up early, the rest of that
   * upload is still waiting.
   */
  onPurge({ body }: PublishParts, hasWaitingUploads: boolean): void {
    if (hasWaitingUploads) {
      this.fail(textField(body, "filter"));
    } else {
      this.#pauses.length = 0;
    }
  }

  /** Does nothing unless the subject is that of a chunk. */
  fail(subject: string): void {
    const id = chunkIdOf(subject);
    if (id !== "" && id.length <= maxIdLength && this.#failed.add(id).size > maxFailedUploads) {
      const [oldest = ""] = this.#failed;
      this.#failed.delete(oldest);
    }
  }

  /** Whether this is a chunk or the metadata of a failed upload. */
  hasFailed({ subject, body }: PublishParts): boolean {
    return this.#failed.size > 0 && this.#failed.has(chunkIdOf(subject) || textField(body, "nuid"));
  }
}

/** The subject of a chunk is `$O.<bucket>.C.<id>`. */
function chunkIdOf(subject: string): string {
  const [, , part, id = ""] = subject.split(".");
  return part === "C" ? id : "";
}

function textField(json: Uint8Array, name: string): string {
  const parsed = parseJsonObject(utf8Text(json));
  const value = parsed.ok ? parsed.value[name] : "";
  return typeof value === "string" ? value : "";
}
