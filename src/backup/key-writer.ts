// Writes the keys of a rollback to the live bucket. Each write expects the revision that was
// compared, so a concurrent update is not lost. In a full bucket, it purges keys that it deletes.

import { accepted, type Result, refused } from "../base/result.ts";
import { type ApiFailure, apiErrorCode, requestApi } from "../client/api-request.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { headerBlock, withHeader } from "../protocol/headers.ts";
import { isValidLiteral } from "../subjects/subject.ts";
import { type BackupApi, RequestError } from "./backup-api.ts";
import { KeyQueue } from "./key-table.ts";
import type { KeyValue } from "./key-values.ts";

const timeoutMillis = 10_000;
const defaultApiPrefix = "$JS.API";
/** A clustered nats-server reports this while another write to the key is in flight. */
const wrongLastSequenceInFlight = 10_164;
export const conflict: ApiFailure = {
  code: null,
  description: "it was changed during the rollback",
};
const marker: KeyValue = {
  headers: headerBlock([["KV-Operation", "DEL"]]),
  payload: new Uint8Array(0),
};

export interface KeyWrite {
  readonly subject: string;
  /** Null deletes the key. */
  readonly value: KeyValue | null;
  /** The sequence of the key's last message, or 0. The writer resets it if it purges the key. */
  expected: number;
}

export function isFull({ code, description }: ApiFailure): boolean {
  return code === apiErrorCode.storeFailed && /maximum (?:bytes|messages) exc/.test(description);
}

export class KeyWriter {
  readonly #api: BackupApi;
  readonly #stream: string;
  /** For the headers and the payload together. */
  readonly #maxMessageBytes: number;
  /** The deleted keys that may have older values, each with the sequence of its marker. */
  readonly #histories: KeyQueue = new KeyQueue();
  /** The deleted keys that have only their marker. */
  readonly #markers: KeyQueue = new KeyQueue();
  /** Null if the bucket cannot be full. */
  readonly #deleted: KeyQueue | null;
  #hasPurged = false;

  constructor(api: BackupApi, stream: string, config: JsonObject) {
    const limitOf = (key: string): number => {
      const limit = Number(JSON.stringify(config[key] ?? 0));
      return limit > 0 ? limit : Number.POSITIVE_INFINITY;
    };
    this.#api = api;
    this.#stream = stream;
    this.#maxMessageBytes = Math.min(limitOf("max_msg_size"), api.login.client.maxPayload);
    const deleted = limitOf("max_msgs_per_subject") === 1 ? this.#markers : this.#histories;
    const isLimited = Number.isFinite(Math.min(limitOf("max_bytes"), limitOf("max_msgs")));
    this.#deleted = isLimited ? deleted : null;
  }

  /** Resolves with null on success. Rejects with ServerError if the connection is lost. */
  async write(write: KeyWrite, mayPurge: boolean): Promise<ApiFailure | null> {
    try {
      for (;;) {
        const stored = await this.#publish(write);
        if (stored.ok) {
          if (write.value === null) {
            this.#deleted?.add({ subject: write.subject, number: stored.value });
          }
          return null;
        }
        if (!(mayPurge && isFull(stored.refusal) && (await this.#freeSpace(write)))) {
          return stored.refusal;
        }
      }
    } catch (failure) {
      if (failure instanceof RequestError) {
        return { code: null, description: failure.message };
      }
      throw failure;
    }
  }

  /** Returns the sequence. */
  async #publish({ subject, value, expected }: KeyWrite): Promise<Result<number, ApiFailure>> {
    const { client, prefix } = this.#api.login;
    const { headers, payload } = value ?? marker;
    const expecting = withHeader(headers, "Nats-Expected-Last-Subject-Sequence", `${expected}`);
    // A value at the size limit leaves no space for the header.
    const fits = expecting.length + payload.length <= this.#maxMessageBytes;
    if (!fits && (await this.#lastSequenceOf(subject)) !== expected) {
      return refused(conflict);
    }
    const reply = await requestApi(client, {
      subject: prefix === defaultApiPrefix ? subject : `${prefix}.${subject}`,
      headers: fits ? expecting : headers,
      payload,
      timeoutMillis,
    });
    if (reply.ok) {
      return accepted(new Fields(reply.value).number("seq", 0));
    }
    if (client.isClosed) {
      throw this.#api.failure(reply.refusal);
    }
    const { code } = reply.refusal;
    const isConflict =
      code === apiErrorCode.wrongLastSequence || code === wrongLastSequenceInFlight;
    return isConflict ? refused(conflict) : reply;
  }

  async #lastSequenceOf(subject: string): Promise<number> {
    try {
      const reply = await this.#request("STREAM.MSG.GET", { last_by_subj: subject });
      return new Fields(new Fields(reply).object("message") ?? {}).number("seq", 0);
    } catch (failure) {
      if (failure instanceof RequestError && failure.apiCode === apiErrorCode.noMessage) {
        return 0;
      }
      throw failure;
    }
  }

  /**
   * Returns false if nothing is left to purge. Markers are purged last and the oldest first,
   * because a slow watcher may not have received them.
   */
  async #freeSpace(write: KeyWrite): Promise<boolean> {
    const older = this.#histories.take();
    if (older !== null) {
      await this.#purge(older.subject, older.number);
      this.#markers.add(older);
      return true;
    }
    if (write.value === null && write.expected > 0) {
      await this.#purge(write.subject, write.expected + 1);
      write.expected = 0;
      return true;
    }
    const oldest = this.#markers.take();
    if (oldest !== null) {
      await this.#purge(oldest.subject, oldest.number + 1);
    }
    return oldest !== null;
  }

  /** A message that was published to a subject with a wildcard would make a filter match others. */
  async #purge(subject: string, below: number): Promise<void> {
    if (!isValidLiteral(subject) || below <= 1) {
      return;
    }
    if (!this.#hasPurged) {
      this.#hasPurged = true;
      this.#api.deps.warn("the bucket is full, so keys that the rollback deletes are also purged");
    }
    await this.#request("STREAM.PURGE", { filter: subject, seq: below });
  }

  #request(operation: string, body: JsonObject): Promise<JsonObject> {
    return this.#api.retrying(() => this.#api.request(`${operation}.${this.#stream}`, body));
  }
}
