// Decides which observed differences the output of `migrate plan --json` has announced, and checks
// its numbers.

import assert from "node:assert/strict";
import type { Stream } from "./estate.ts";
import type { Mismatch } from "./snapshot.ts";
import type { Delivery } from "./workers.ts";

interface Difference {
  readonly kind: string;
  readonly consumer?: string;
  readonly setting?: string;
  readonly count?: number;
}

export interface PlannedStream {
  readonly name: string;
  readonly errors: readonly string[];
  readonly differences: readonly Difference[];
}

/** The field of Nats-Stream-Source that identifies the source's stream by its creation time. */
export const sourceIdentity = ".headers.Nats-Stream-Source.5";

export class NamedDifferences {
  readonly #streams: readonly PlannedStream[];

  constructor(streams: readonly PlannedStream[]) {
    this.#streams = streams;
  }

  has(stream: Stream, kind: string, consumer?: string): boolean {
    return this.#find(stream, kind, consumer).length > 0;
  }

  /** How many messages the stream may store again, including those that its inputs store again. */
  rereads(stream: Stream): number {
    let total = this.#count(stream, "source_rereads");
    for (const { stream: input } of stream.inputs) {
      total += this.rereads(input);
      if (input.account !== stream.account) {
        total += this.#count(input, "reader_rereads");
      }
    }
    return total;
  }

  /** How many jobs the consumer may deliver that the origin would not have delivered. */
  extraJobs(stream: Stream, consumer: string): number {
    return (
      this.#count(stream, "repeated_jobs", consumer) +
      this.#count(stream, "delivery_counts", consumer)
    );
  }

  /** Whether the consumer begins again at its oldest open job, instead of keeping its state. */
  restarts(stream: Stream, consumer: string): boolean {
    return this.has(stream, "created") || this.extraJobs(stream, consumer) > 0;
  }

  explains(stream: Stream, mismatch: Mismatch): boolean {
    const { path } = mismatch;
    const [part, name = ""] = path.split(".");
    if (path === "created" || path.endsWith(sourceIdentity)) {
      return this.has(stream, "created");
    }
    if (part === "config") {
      return this.#changesSetting(stream, name);
    }
    return part === "consumers" && this.#explainsConsumer(stream, mismatch);
  }

  requireJobs(
    stream: Stream,
    consumer: string,
    expected: readonly Delivery[],
    actual: readonly Delivery[],
  ): void {
    const keepsCounts = !this.has(stream, "delivery_counts", consumer);
    const labelOf = ({ sequence, count }: Delivery): string =>
      keepsCounts ? `${sequence}#${count}` : `${sequence}`;
    const [wanted, got] = [expected.map(labelOf), actual.map(labelOf)];
    const superseded = this.#count(stream, "last_messages", consumer);
    const extra = this.extraJobs(stream, consumer) + superseded;
    const missing = wanted.filter((job) => !got.includes(job)).length;
    assert.ok(
      missing <= superseded && got.length <= wanted.length - missing + extra,
      `${stream.name}.${consumer} delivered [${got}] instead of [${wanted}] and at most ${extra} others`,
    );
  }

  #explainsConsumer(stream: Stream, { path }: Mismatch): boolean {
    const [, consumer = "", field, key = ""] = path.split(".");
    switch (field) {
      case "config":
        return this.#changesSetting(
          stream,
          key.startsWith("opt_start_") ? "deliver_policy" : key,
          consumer,
        );
      case "created":
        return this.has(stream, "created");
      // `requireJobs` checks where a restarted consumer continues.
      case "delivered":
      case "ack_floor":
        return this.restarts(stream, consumer);
      case "num_pending":
        return this.extraJobs(stream, consumer) > 0 || this.has(stream, "last_messages", consumer);
      case "num_ack_pending":
      case "num_redelivered":
        return this.has(stream, "delivery_counts", consumer);
      default:
        return false;
    }
  }

  #changesSetting(stream: Stream, key: string, consumer?: string): boolean {
    return this.#find(stream, "setting", consumer).some(({ setting }) => setting === key);
  }

  #count(stream: Stream, kind: string, consumer?: string): number {
    return this.#find(stream, kind, consumer).reduce((sum, { count = 0 }) => sum + count, 0);
  }

  #find(stream: Stream, kind: string, consumer?: string): readonly Difference[] {
    const { differences = [] } = this.#streams.find(({ name }) => name === stream.name) ?? {};
    return differences.filter((one) => one.kind === kind && one.consumer === consumer);
  }
}
