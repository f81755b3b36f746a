// Sends pull requests to one consumer, one at a time, and separates its deliveries from its status
// messages.

import { utf8Length } from "../base/text.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import type { ReceivedMessage } from "../client/client-connection.ts";
import { goTime } from "../formats/go-time.ts";
import { headerValue, statusOf } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { isStatus } from "./caller-connection.ts";
import { callerLeft, HttpFailure, noResponders } from "./http-failure.ts";
import { invalidResponse, jsonBytes, type StoredMessage } from "./jetstream-api.ts";
import { Mailbox } from "./mailbox.ts";

const heartbeatMillis = 3000;
/** A pull that is too short for heartbeats expires within this time too. */
const maxSilenceMillis = 8000;
const silent = new HttpFailure(504, "the consumer does not respond");
/** The tokens of an acknowledgement subject that names no domain and account. */
const shortAckTokens = 9;

export interface Delivery extends StoredMessage, ReceivedMessage {
  readonly deliveries: number;
  readonly consumerSequence: number;
  readonly pending: number;
}

export interface Pull {
  readonly batch: number;
  /** 0 is no limit. */
  readonly maxBytes: number;
  readonly expiresMillis: number;
}

export class Puller implements Disposable {
  /** The state of the latest pull. "oversized" means that its first message exceeded `maxBytes`. */
  state: "waiting" | "complete" | "expired" | "oversized" = "complete";
  /** The consumer sequence in the latest heartbeat. */
  reportedSequence = 0;
  readonly #call: Call;
  readonly #subject: string;
  readonly #inbox: string;
  readonly #mailbox = new Mailbox();
  #subscription: Disposable | null = null;
  #pulls = 0;
  #batch = 0;
  #received = 0;
  #remainingBytes = 0;

  constructor(call: Call, stream: string, consumer: string) {
    this.#call = call;
    this.#subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
    this.#inbox = call.connection.newInbox();
  }

  async subscribe(onClosing?: () => void): Promise<void> {
    this.#subscription = await this.#call.connection.subscribe(`${this.#inbox}.*`, "", {
      add: (message) => this.#mailbox.add(message),
      fail: (failure) => {
        this.#mailbox.fail(failure);
        onClosing?.();
      },
    });
    this.#call.use(this);
  }

  /** Resolves when the server has accepted the request. */
  pull({ batch, maxBytes, expiresMillis }: Pull): Promise<void> {
    this.state = "waiting";
    this.#pulls += 1;
    this.#batch = batch;
    this.#received = 0;
    this.#remainingBytes = maxBytes || Number.POSITIVE_INFINITY;
    const payload = jsonBytes({
      batch,
      max_bytes: maxBytes,
      expires: expiresMillis * nanosPerMilli,
      idle_heartbeat: expiresMillis > 2 * heartbeatMillis ? heartbeatMillis * nanosPerMilli : 0,
    });
    return this.#call.connection.publish({ subject: this.#subject, payload }, this.#reply);
  }

  /** Waits for input. The result is empty if only a status has arrived. */
  async take(): Promise<readonly Delivery[]> {
    using _timeout = this.#call.host.timers.after(maxSilenceMillis, () =>
      this.#mailbox.fail(silent),
    );
    const deliveries: Delivery[] = [];
    for (const message of await this.#mailbox.take()) {
      if (!isStatus(message)) {
        deliveries.push(deliveryOf(message));
        this.#count(message);
      } else if (message.subject === this.#reply) {
        this.#onStatus(message.header);
      }
    }
    return deliveries;
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
    this.#mailbox.fail(callerLeft);
  }

  get #reply(): string {
    return `${this.#inbox}.${this.#pulls}`;
  }

  #count({ subject, reply, header, payload }: ReceivedMessage): void {
    this.#received += 1;
    this.#remainingBytes -= utf8Length(subject + reply) + header.length + payload.length;
    if (this.#received >= this.#batch || this.#remainingBytes <= 0) {
      this.state = "complete";
    }
  }

  #onStatus(header: Uint8Array): void {
    const { code, description } = statusOf(header);
    if (code === 100) {
      this.reportedSequence = Number(headerValue(header, "Nats-Last-Consumer"));
    } else if (code === 404 || code === 408) {
      this.state = "expired";
    } else if (/^(?:Message Size Exceeds|Batch Completed)/.test(description)) {
      this.state = this.#received === 0 ? "oversized" : "complete";
    } else {
      this.#mailbox.fail(pullFailure(code, description));
    }
  }
}

function pullFailure(code: number, description: string): HttpFailure {
  if (code === 503) {
    return noResponders;
  }
  if (code === 400 || /^(?:Exceeded MaxRequest|Consumer is push)/.test(description)) {
    return new HttpFailure(400, description);
  }
  return new HttpFailure(description.startsWith("Exceeded") ? 429 : 503, description);
}

/** Reads a delivery's metadata from its acknowledgement subject. */
function deliveryOf(message: ReceivedMessage): Delivery {
  const tokens = message.reply.split(".");
  const start = tokens.length === shortAckTokens ? 4 : 6;
  const numbers = tokens.slice(start, start + 5).filter((token) => /^\d{1,20}$/.test(token));
  const [deliveries, sequence, consumerSequence, nanos = "", pending] = numbers;
  if (pending === undefined) {
    throw invalidResponse;
  }
  return {
    ...message,
    deliveries: Number(deliveries),
    sequence: Number(sequence),
    consumerSequence: Number(consumerSequence),
    time: goTime(BigInt(nanos)),
    pending: Number(pending),
  };
}
