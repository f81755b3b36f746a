// Implements a fake origin stream for mirrors and sources. The test scripts its responses to
// consumer requests and its deliveries.

import { OutgoingMessage } from "../../../../src/base/outgoing-message.ts";
import type { KeptMessage } from "../../../../src/broker/message.ts";
import { headerBlock, headerValue } from "../../../../src/protocol/headers.ts";
import type { AccountRig, Headers } from "./stream-rig.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const statusLine = "NATS/1.0 100 ";

export interface ConsumerRequest {
  readonly subject: string;
  /** The identity of the stream that the requester expects. */
  readonly identity: string | null;
  /** The last sequence that the requester has. */
  readonly position: number;
  readonly stream: string;
  readonly config: Readonly<Record<string, unknown>>;
}

export interface Delivery {
  readonly subject?: string;
  readonly body?: string;
  readonly headers?: Headers;
  readonly streamSequence: number;
  readonly consumerSequence: number;
  readonly nanos?: bigint;
  readonly pending?: number;
  readonly deliveries?: number;
  readonly consumer?: string;
}

export class OriginTwin {
  readonly requests: ConsumerRequest[] = [];
  /** The responses to flow control requests. */
  readonly flow: KeptMessage[] = [];
  /** Errors to return for the next requests, instead of creating a consumer. */
  readonly refusals: object[] = [];
  /** The sequence up to which the origin has already delivered. */
  deliveredSequence = 0;
  pending = 0;
  ackPolicy = "none";
  /** "" simulates a server that does not support stream identities. */
  identity = "";
  lastSequence = 0;
  isSilent = false;
  #nanos = 1_700_000_000_123_456_789n;
  /** The sequence and the time in microseconds of the last delivery. */
  #previous = "0 0";
  readonly #rig: AccountRig;

  constructor(rig: AccountRig, api = "$JS.API") {
    this.#rig = rig;
    rig.client.subscribe(`${api}.CONSUMER.>`, {
      deliver: (message) => this.#answer(message.keep()),
    });
    rig.client.subscribe("$JS.FC.>", { deliver: (message) => this.flow.push(message.keep()) });
  }

  get last(): ConsumerRequest {
    const last = this.requests.at(-1);
    if (last === undefined) {
      throw new Error("nothing was asked for");
    }
    return last;
  }

  get deliverSubject(): string {
    return String(this.last.config["deliver_subject"]);
  }

  /** Delivers a message from the most recently created consumer. */
  deliver(delivery: Delivery): void {
    const { streamSequence, consumerSequence, pending = 0, deliveries = 1 } = delivery;
    const consumer = delivery.consumer ?? this.consumerName;
    const nanos = delivery.nanos ?? this.#nanos;
    this.#previous = `${streamSequence} ${nanos / 1000n}`;
    const reply = `$JS.ACK.${this.last.stream}.${consumer}.${deliveries}.${streamSequence}.${consumerSequence}.${nanos}.${pending}`;
    const entries = Object.entries(delivery.headers ?? {});
    const headers = entries.length > 0 ? headerBlock(entries) : new Uint8Array(0);
    this.#send(delivery.subject ?? "o.a", reply, headers, delivery.body ?? `m${streamSequence}`);
  }

  /** Delivers a message with a later time, and waits until the reader requests it again. */
  revealNewHistory(streamSequence: number): void {
    this.#nanos += 1_000_000_000n;
    this.deliver({ streamSequence, consumerSequence: 1 });
    this.#previous = "0 0";
    this.#rig.time.advance(200);
  }

  heartbeat(consumerSequence: number, streamSequence: number, more: Headers = {}): void {
    const headers = headerBlock(
      [
        ["Nats-Last-Consumer", String(consumerSequence)],
        ["Nats-Last-Stream", String(streamSequence)],
        ...Object.entries(more),
      ],
      "100 Idle Heartbeat",
    );
    this.#send(this.deliverSubject, "", headers, "");
  }

  flowControl(reply = "$JS.FC.O.c.x"): void {
    this.#send(
      this.deliverSubject,
      reply,
      encoder.encode(`${statusLine}FlowControl Request\r\n\r\n`),
      "",
    );
  }

  /** The origin appends a suffix to the requested name. */
  get consumerName(): string {
    return `${String(this.last.config["name"] ?? "named")}-x`;
  }

  #answer(request: KeptMessage): void {
    const tokens = request.subject.split(".");
    const at = tokens.indexOf("CONSUMER");
    const body = request.body.length === 0 ? {} : JSON.parse(decoder.decode(request.body));
    const identity = headerValue(request.headers, "Nats-Stream-Identity");
    const position = Number(headerValue(request.headers, "Nats-Last-Stream") ?? 0);
    this.requests.push({
      subject: request.subject,
      identity,
      position,
      stream: tokens[at + 2] ?? "",
      config: body.config ?? {},
    });
    if (this.isSilent) {
      return;
    }
    const isReset = tokens[at + 1] === "RESET";
    const refusal =
      this.refusals.shift() ?? (isReset ? undefined : this.#refusalOf(identity, position));
    const config = { deliver_subject: this.deliverSubject, ack_policy: this.ackPolicy };
    const answer =
      refusal === undefined
        ? {
            name: this.consumerName,
            config,
            num_pending: this.pending,
            delivered: { consumer_seq: 0, stream_seq: this.deliveredSequence },
          }
        : { error: refusal };
    const headers = headerBlock([
      ["Nats-Stream-Identity", this.identity],
      ["Midge-Previous", this.#previous],
      ...(refusal === undefined ? [] : [["Nats-Last-Stream", String(this.lastSequence)] as const]),
    ]);
    const options = this.identity === "" ? undefined : { headers };
    this.#rig.client.publish(request.reply, JSON.stringify(answer), options);
  }

  #refusalOf(identity: string | null, position: number): object | undefined {
    const isOther = identity !== null && identity !== "" && identity !== this.identity;
    return this.identity !== "" && (isOther || position > this.lastSequence)
      ? { code: 400, err_code: 10225, description: "consumer's stream identity does not match" }
      : undefined;
  }

  #send(subject: string, reply: string, headers: Uint8Array, body: string): void {
    const message = new OutgoingMessage();
    message.toBytes = encoder.encode(this.deliverSubject);
    message.toLength = message.toBytes.length;
    message.subjectBytes = encoder.encode(subject);
    message.subjectLength = message.subjectBytes.length;
    message.replyBytes = encoder.encode(reply);
    message.replyLength = message.replyBytes.length;
    message.headerBytes = headers;
    message.headerLength = headers.length;
    message.bodyBytes = encoder.encode(body);
    message.bodyLength = message.bodyBytes.length;
    this.#rig.accountClient.deliver(message);
    this.#rig.time.turn();
  }
}
