// Collects the events of one traced message and formats them as the JSON that is published.

import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { KeptTrace } from "../subscriber.ts";
import type { TraceRequest } from "./trace-headers.ts";

/**
 * The reasons why a subscriber did not receive the message, with the same wording as nats-server.
 */
export const undelivered = {
  noEcho: "Not delivered because of no echo",
  denied: "Not delivered because subscription denies this subject",
  closed: "Not delivered because client is closed",
  notOnly: "Not delivered because remote does not support message tracing",
} as const;
export type Undelivered = (typeof undelivered)[keyof typeof undelivered];

/** The message was delivered to a server that does not report traces. */
export const endsThere =
  "Message delivered but remote does not support message tracing so no trace event generated from there";

/** The values that nats-server uses. */
export const connectionKind = { client: 0, route: 1, gateway: 2, leafnode: 4 } as const;

/** Identifies a connection in events. */
export interface TracedConnection {
  readonly kind: (typeof connectionKind)[keyof typeof connectionKind];
  readonly cid: number;
  readonly name: string;
  /** "" if the connection carries all accounts. */
  readonly account: string;
}

export interface Egress {
  readonly to: TracedConnection;
  readonly subject: string;
  /** "" for a plain subscription. */
  readonly queue: string;
  /** Null when it was delivered. */
  readonly error: Undelivered | null;
}

export class TraceRecord {
  readonly #clock: Clock;
  readonly #wanted: TraceRequest;
  readonly #messageSize: number;
  readonly #origin: TracedConnection;
  readonly #events: object[] = [];
  readonly #subject: string;
  readonly #startTime: string;
  /** The time of the next events. Those of one delivery share it. */
  #time: string;
  /** The number of links to which the message was, or would have been, sent. */
  #hops = 0;
  /** The error that stopped the message at ingress. */
  #error = "";

  constructor(
    clock: Clock,
    wanted: TraceRequest,
    messageSize: number,
    origin: TracedConnection,
    subject: string,
  ) {
    this.#clock = clock;
    this.#wanted = wanted;
    this.#messageSize = messageSize;
    this.#origin = origin;
    this.#subject = subject;
    this.#startTime = goTime(clock.wallNanos());
    this.#time = this.#startTime;
  }

  /** Call this after a delivery, before its events are recorded. */
  advanceTime(): void {
    this.#time = goTime(this.#clock.wallNanos());
  }

  /** Records that the message was rejected. */
  refused(error: string): void {
    this.#error = error;
  }

  mapped(to: string): void {
    this.#events.push({ type: "sm", ts: this.#time, to });
  }

  /** Records that the message entered an account through a stream import. */
  exported(account: string, to: string): void {
    this.#events.push({ type: "se", ts: this.#time, acc: account, to });
  }

  /** Records that the message passed through a service import, in either direction. */
  imported(account: string, from: string, to: string): void {
    this.#events.push({ type: "si", ts: this.#time, acc: account, from, to });
  }

  get hops(): number {
    return this.#hops;
  }

  /** The prefix of the hop numbers from this server. A hop header sent by a client is ignored. */
  get hopStart(): string {
    const { hop } = this.#wanted;
    return hop === "" || this.#origin.kind === connectionKind.client ? "" : `${hop}.`;
  }

  /**
   * Records that the message was sent over the next link. `error` is "" or describes the problem
   * there.
   */
  linked({ kind, cid, name, account }: TracedConnection, error: string): void {
    this.#hops += 1;
    this.#events.push({
      type: "eg",
      ts: this.#time,
      kind,
      cid,
      name: omitEmpty(name),
      hop: `${this.hopStart}${this.#hops}`,
      acc: account === this.#origin.account ? undefined : omitEmpty(account),
      error: omitEmpty(error),
    });
  }

  egress({ to, subject, queue, error }: Egress): void {
    const { kind, cid, name, account } = to;
    this.#events.push({
      type: "eg",
      ts: this.#time,
      kind,
      cid,
      name: omitEmpty(name),
      acc: account === this.#origin.account ? undefined : account,
      sub: omitEmpty(subject),
      queue: omitEmpty(queue),
      error: error ?? undefined,
    });
  }

  kept({ stream, subject, hasNoInterest }: KeptTrace): void {
    this.#events.push({
      type: "js",
      ts: this.#time,
      stream,
      subject: omitEmpty(subject),
      nointerest: omitEmpty(hasNoInterest),
    });
  }

  /** `server` identifies the reporting server. */
  json(server: object): string {
    return goJson({
      server,
      request: {
        header: omitEmpty(this.#wanted.headers),
        msgsize: omitEmpty(this.#messageSize),
      },
      hops: omitEmpty(this.#hops),
      events: [this.#ingress, ...this.#events],
    });
  }

  get #ingress(): object {
    const { kind, cid, name, account } = this.#origin;
    return {
      type: "in",
      ts: this.#startTime,
      kind,
      cid,
      name: omitEmpty(name),
      acc: account,
      subj: this.#subject,
      error: omitEmpty(this.#error),
    };
  }
}
