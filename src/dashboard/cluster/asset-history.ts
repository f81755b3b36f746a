// Records the last hour of the rate and lag of this server's streams and consumers. Followers
// record too, so the history survives a leader change.

import type { Gradual } from "../../base/gradual.ts";
import { Ring } from "../../base/ring.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { ApiConsumer, ApiStream } from "../../jetstream/public/status.ts";
import type { JetStreamView, ServerView } from "../../monitor/server-view.ts";
import type { Host } from "../../ports/host.ts";
import type { HistoryBody } from "../history.ts";

const sampleMillis = 20_000;
const maxSamples = 180;
/**
 * Beyond this number, an asset is recorded only after it has been viewed, and replaces the one
 * viewed least recently.
 */
const maxRecordedAssets = 300;
/**
 * The lag of a stream with more consumers than this is not computed, because that would take too
 * long.
 */
const maxSummedConsumers = 50;

/** The last two measures are levels, and the others are counters. */
const streamMeasures: readonly string[] = ["stored", "pending, slowest consumer", "unacknowledged"];
const consumerMeasures: readonly string[] = [
  "delivered",
  "acknowledged",
  "pending",
  "unacknowledged",
];

interface Recording {
  readonly account: string;
  readonly stream: string;
  /** "" for the stream itself. */
  readonly consumer: string;
  readonly samples: Ring<readonly number[]>;
}

export interface ConsumerTotals {
  /**
   * The largest number of pending messages of any consumer. Undefined while one of them is
   * counting.
   */
  readonly pending: number | undefined;
  readonly unacknowledged: number;
  readonly redelivered: number;
}

/** Returns null if the stream has too many consumers. */
export function consumerTotals(stream: ApiStream): ConsumerTotals | null {
  if (stream.consumerCount > maxSummedConsumers) {
    return null;
  }
  const totals = { pending: 0, unacknowledged: 0, redelivered: 0 };
  let isCounting = false;
  for (const consumer of stream.consumers()) {
    const status = consumer.status();
    isCounting ||= status.isCounting === true;
    totals.pending = Math.max(totals.pending, status.pending);
    totals.unacknowledged += status.ackPending;
    totals.redelivered += status.redelivered;
  }
  return isCounting ? { ...totals, pending: undefined } : totals;
}

export class AssetHistory implements Disposable {
  readonly #clock: Host["clock"];
  /** In the order in which they were last viewed. */
  readonly #recordings: Map<string, Recording> = new Map();
  readonly #timer: Disposable | null;

  /** A server without a monitoring port records nothing. */
  constructor(view: ServerView, { clock, timers }: Pick<Host, "clock" | "timers">, work: JobQueue) {
    this.#clock = clock;
    const { http, https } = view.options();
    this.#timer =
      (http ?? https) &&
      timers.every(sampleMillis, () => {
        const jetStream = view.jetStream();
        if (jetStream?.isRecovered === true) {
          work.run("dashboard", this.#record(jetStream));
        }
      });
  }

  /** Returns the recorded samples, followed by the current one. */
  of(stream: ApiStream, consumer: ApiConsumer | null): HistoryBody {
    const { samples } = this.#track(stream, consumer);
    return {
      measures: consumer === null ? streamMeasures : consumerMeasures,
      samples: [...samples, this.#sample(stream, consumer)],
    };
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#recordings.clear();
  }

  #track({ access }: ApiStream, consumer: ApiConsumer | null): Recording {
    const key = keyOf(access, consumer);
    const recording = this.#recordings.get(key) ?? {
      account: access.account,
      stream: access.name,
      consumer: consumer?.name ?? "",
      samples: new Ring(maxSamples),
    };
    this.#recordings.delete(key);
    this.#recordings.set(key, recording);
    const [oldest = ""] = this.#recordings.keys();
    if (this.#recordings.size > maxRecordedAssets) {
      this.#recordings.delete(oldest);
    }
    return recording;
  }

  *#record(jetStream: JetStreamView): Gradual<void> {
    for (const [stream, consumer] of assetsOf(jetStream)) {
      if (this.#recordings.size >= maxRecordedAssets) {
        break;
      }
      if (!this.#recordings.has(keyOf(stream.access, consumer))) {
        this.#track(stream, consumer);
      }
    }
    for (const [key, recording] of [...this.#recordings]) {
      const stream = jetStream.account(recording.account)?.stream(recording.stream) ?? null;
      const consumer = recording.consumer === "" ? null : stream?.consumer(recording.consumer);
      if (stream === null || (recording.consumer !== "" && !consumer)) {
        this.#recordings.delete(key);
      } else if (this.#recordings.has(key)) {
        recording.samples.add(this.#sample(stream, consumer ?? null));
      }
      yield;
    }
  }

  #sample(stream: ApiStream, consumer: ApiConsumer | null): readonly number[] {
    const now = Math.round(this.#clock.wallMillis());
    if (consumer !== null) {
      const { delivered, ackFloor, pending, ackPending, isCounting } = consumer.status();
      const levels = isCounting === true ? [] : [pending, ackPending];
      return [now, delivered.consumerSequence, ackFloor.consumerSequence, ...levels];
    }
    const totals = consumerTotals(stream);
    const { lastSequence } = stream.access.store.state;
    return totals?.pending === undefined
      ? [now, lastSequence]
      : [now, lastSequence, totals.pending, totals.unacknowledged];
  }
}

function keyOf({ account, name }: ApiStream["access"], consumer: ApiConsumer | null): string {
  return `${account} ${name} ${consumer?.name ?? ""}`;
}

function* assetsOf(jetStream: JetStreamView): Iterable<readonly [ApiStream, ApiConsumer | null]> {
  for (const account of jetStream.accounts) {
    for (const stream of account.streams()) {
      yield [stream, null];
      for (const consumer of stream.consumers()) {
        yield [stream, consumer];
      }
    }
  }
}
