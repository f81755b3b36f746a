// The record of one message on its way: what happened to it, event by event, and the JSON that is published of it. It
// observes nothing itself.

import { readableText } from "../../base/byte-text.ts";
import { goJson, omitEmpty } from "../../base/go-json.ts";
import { goTime } from "../../base/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { KeptTrace } from "../subscriber.ts";
import type { TraceRequest } from "./trace-headers.ts";

/** Why somebody who listens did not get the message, as the reference words it. */
export const undelivered = {
  noEcho: "Not delivered because of no echo",
  denied: "Not delivered because subscription denies this subject",
  closed: "Not delivered because client is closed",
  notOnly: "Not delivered because remote does not support message tracing",
} as const;
export type Undelivered = (typeof undelivered)[keyof typeof undelivered];

/** It was delivered, and that is the last that is heard of it. */
export const endsThere =
  "Message delivered but remote does not support message tracing so no trace event generated from there";

/** Numbers of the reference. */
export const connectionKind = { client: 0, route: 1, gateway: 2, leafnode: 4 } as const;

/** Of a connection, as events name it. */
export interface TracedConnection {
  readonly kind: (typeof connectionKind)[keyof typeof connectionKind];
  readonly cid: number;
  readonly name: string;
  /** "" when it belongs to all. */
  readonly account: string;
}

export interface Egress {
  readonly to: TracedConnection;
  readonly subject: string;
  /** "" is none. */
  readonly queue: string;
  /** Null when it was delivered. */
  readonly error: Undelivered | null;
}

/** Texts are readable ones. */
export class TraceRecord {
  readonly #clock: Clock;
  readonly #wanted: TraceRequest;
  readonly #messageSize: number;
  readonly #origin: TracedConnection;
  readonly #events: object[] = [];
  readonly #subject: string;
  readonly #startNanos: bigint;
  /** Links that it was sent, or would have been. */
  #hops = 0;
  /** Why the message went no further than here. */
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
    this.#startNanos = clock.wallNanos();
  }

  /** The message was refused. */
  refused(error: string): void {
    this.#error = error;
  }

  mapped(to: string): void {
    this.#add("sm", { to });
  }

  /** It left for the account of a stream import. */
  exported(account: string, to: string): void {
    this.#add("se", { acc: account, to });
  }

  /** It left for the account of a service, or came back from there. */
  imported(account: string, from: string, to: string): void {
    this.#add("si", { acc: account, from, to });
  }

  get hops(): number {
    return this.#hops;
  }

  /** What stands before the number of a hop from here; byte text. Clients have no say in it. */
  get hopStart(): string {
    const { hop } = this.#wanted;
    return hop === "" || this.#origin.kind === connectionKind.client ? "" : `${hop}.`;
  }

  /** It left over the next link; `error` says what became of it there, if anything. */
  linked({ kind, cid, name, account }: TracedConnection, error: string): void {
    this.#hops += 1;
    this.#add("eg", {
      kind,
      cid,
      name: omitEmpty(name),
      hop: `${readableText(this.hopStart)}${this.#hops}`,
      acc: account === this.#origin.account ? undefined : omitEmpty(account),
      error: omitEmpty(error),
    });
  }

  egress({ to, subject, queue, error }: Egress): void {
    const { kind, cid, name, account } = to;
    this.#add("eg", {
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
    this.#add("js", {
      stream: readableText(stream),
      subject: omitEmpty(readableText(subject)),
      nointerest: omitEmpty(hasNoInterest),
    });
  }

  /** `server` says who tells this. */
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
      ts: goTime(this.#startNanos),
      kind,
      cid,
      name: omitEmpty(name),
      acc: account,
      subj: this.#subject,
      error: omitEmpty(this.#error),
    };
  }

  #add(type: string, event: object): void {
    this.#events.push({ type, ts: goTime(this.#clock.wallNanos()), ...event });
  }
}
