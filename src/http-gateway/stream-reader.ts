// Reads a stream in order through an ephemeral consumer, with at most one batch in memory. If a
// delivery or the consumer is lost, the read fails, and the HTTP caller resumes it.

import { newNuid } from "../base/ids.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import type { Fields } from "../formats/json-fields.ts";
import type { Call } from "./call.ts";
import { noBytes } from "./caller-connection.ts";
import { asFailure, HttpFailure } from "./http-failure.ts";
import { callApi, fieldsAt } from "./jetstream-api.ts";
import { type Delivery, Puller } from "./puller.ts";

const maxBatchMessages = 256;
const maxBatchBytes: number = 512 * 1024;
/** Longer than the listener waits for a caller that does not read. */
const inactiveMillis = 120_000;
const followingPullMillis = 30_000;
const finitePullMillis = 1000;
const thresholdAboveLimitCode = 10_153;
const lostDelivery = new HttpFailure(503, "a delivery was lost");

export interface Selection {
  readonly stream: string;
  /** Empty selects every subject. */
  readonly filters: readonly string[];
  /** A sequence or a deliver policy. */
  readonly start: number | "all" | "last" | "last_per_subject";
  readonly isHeadersOnly?: boolean;
  /** Limits the first pull to the number of messages that the caller expects to need. */
  readonly firstBatch?: number;
}

export class StreamReader implements Disposable {
  readonly #call: Call;
  readonly #selection: Selection;
  readonly #pullMillis: number;
  readonly #name: string;
  readonly #puller: Puller;
  #hasConsumer = false;
  #batch: number = maxBatchMessages;
  #received = 0;
  #pending = 0;

  private constructor(call: Call, selection: Selection, pullMillis: number) {
    this.#call = call;
    this.#selection = selection;
    this.#pullMillis = pullMillis;
    this.#name = `http-${newNuid(call.host.random)}`;
    this.#puller = new Puller(call, selection.stream, this.#name);
  }

  /** Opens a reader that waits for new messages. */
  static async follow(call: Call, selection: Selection): Promise<StreamReader> {
    const reader = new StreamReader(call, selection, followingPullMillis);
    await reader.#open();
    return reader;
  }

  /** Yields messages until none is pending. */
  static async *readAll(call: Call, selection: Selection): AsyncGenerator<Delivery> {
    using reader = new StreamReader(call, selection, finitePullMillis);
    await reader.#open();
    while (reader.#pending > 0) {
      yield* await reader.next();
      if (reader.#puller.state === "expired") {
        await reader.#refreshPending();
      }
    }
  }

  /** Counts the selected messages without reading them. */
  static async count(call: Call, selection: Selection): Promise<number> {
    const reader = new StreamReader(call, selection, finitePullMillis);
    await reader.#createConsumer();
    await reader.#deleteConsumer();
    return reader.#pending;
  }

  /** The selected messages that have not been read yet. */
  get pending(): number {
    return this.#pending;
  }

  /** The result may be empty. */
  async next(): Promise<readonly Delivery[]> {
    if (this.#puller.state !== "waiting") {
      await this.#pull();
    }
    const deliveries = await this.#puller.take();
    for (const { consumerSequence, pending } of deliveries) {
      this.#received += 1;
      this.#pending = pending;
      if (consumerSequence !== this.#received) {
        throw lostDelivery;
      }
    }
    if (this.#puller.reportedSequence > this.#received) {
      throw lostDelivery;
    }
    return deliveries;
  }

  /** If the deletion fails, the consumer expires. */
  [Symbol.dispose](): void {
    this.#puller[Symbol.dispose]();
    if (this.#hasConsumer) {
      this.#hasConsumer = false;
      const { connection } = this.#call;
      const subject = `$JS.API.CONSUMER.DELETE.${this.#selection.stream}.${this.#name}`;
      connection.publish({ subject, payload: noBytes }, connection.newInbox()).catch(asFailure);
    }
  }

  /** Unlike disposing, waits until the consumer no longer counts towards the stream's limit. */
  async #deleteConsumer(): Promise<void> {
    this.#hasConsumer = false;
    await callApi(this.#call, `CONSUMER.DELETE.${this.#selection.stream}.${this.#name}`).catch(
      asFailure,
    );
  }

  async #open(): Promise<void> {
    this.#call.reserve(maxBatchBytes);
    await this.#createConsumer();
    await this.#puller.subscribe(() => this[Symbol.dispose]());
    await this.#pull();
  }

  async #createConsumer(): Promise<void> {
    const { stream, filters, start, isHeadersOnly } = this.#selection;
    const filter = filters.length === 1 ? filters.join() : "";
    const config = {
      name: this.#name,
      ...(filters.length > 1 ? { filter_subjects: filters } : { filter_subject: filter }),
      ...(typeof start === "number"
        ? { deliver_policy: "by_start_sequence", opt_start_seq: start }
        : { deliver_policy: start }),
      headers_only: isHeadersOnly,
      ack_policy: "none",
      mem_storage: true,
      num_replicas: 1,
      inactive_threshold: inactiveMillis * nanosPerMilli,
    };
    const operation = `CONSUMER.CREATE.${stream}.${this.#name}${filter && `.${filter}`}`;
    const create = (changes: object): Promise<Fields> =>
      callApi(this.#call, operation, { stream_name: stream, config: { ...config, ...changes } });
    const info = await create({}).catch((error: unknown) => {
      if (asFailure(error).details.code !== thresholdAboveLimitCode) {
        throw error;
      }
      // Without a threshold, the consumer gets the stream's limit.
      return create({ inactive_threshold: 0 });
    });
    this.#hasConsumer = true;
    this.#call.use(this);
    this.#batch = Math.min(this.#batch, fieldsAt(info, "config").number("max_batch", this.#batch));
    this.#pending = info.number("num_pending", 0);
  }

  #pull(): Promise<void> {
    const { firstBatch = this.#batch } = this.#selection;
    const batch = this.#received === 0 ? Math.min(firstBatch, this.#batch) : this.#batch;
    const size =
      this.#puller.state === "oversized"
        ? { batch: 1, maxBytes: 0 }
        : { batch, maxBytes: maxBatchBytes };
    return this.#puller.pull({ ...size, expiresMillis: this.#pullMillis });
  }

  /** The pending messages may have been removed, or may still be loading. */
  async #refreshPending(): Promise<void> {
    const info = await callApi(this.#call, `CONSUMER.INFO.${this.#selection.stream}.${this.#name}`);
    if (fieldsAt(info, "delivered").number("consumer_seq", 0) !== this.#received) {
      throw lostDelivery;
    }
    this.#pending = info.number("num_pending", 0);
  }
}
