// Logs each request that has destroyed stored data, with the client that sent it and its time. A
// user's flood of one kind of request is summarized, and uses up neither another user's lines nor
// those of another kind.

import { loggable } from "../base/loggable.ts";
import { plural } from "../base/plural.ts";
import { bigNanosPerMilli, millisPerSecond } from "../base/time-units.ts";
import { Timer, type TimerSource } from "../base/timer.ts";
import type { ClientInfo } from "../broker/imports/request-info.ts";
import { goTime } from "../formats/go-time.ts";
import type { Log } from "../ports/log.ts";

const summaryMillis = 10_000;
/** A user's further requests of one kind are summarized, until an interval has fewer than this. */
export const maxRemovalLines = 20;
/** The streams that a summary names. */
const maxSummaryStreams = 20;
/** At this many pairs of a user and a kind, all are summarized and start afresh. */
export const maxRemovalSeries = 1024;
/** A client chooses its name, which must not push the other fields out of a collector's line. */
const maxFieldLength = 256;

export interface Removal {
  /** In the singular, for a summary. */
  readonly kind:
    | "stream deletion"
    | "consumer deletion"
    | "message deletion"
    | "purge"
    | "rollup"
    | "limit reduction"
    | "filter reduction"
    | "protection removal"
    | "consumer reset"
    | "peer removal";
  /** "ACCOUNT > STREAM", or "" if it concerns no single stream. */
  readonly stream: string;
  /** A sentence that says what happened to which object. */
  readonly text: string;
  /** The messages that were removed, if that is known. */
  readonly messages?: number | undefined;
  /** Clients do this in the course of ordinary work, so it is logged only for debugging. */
  readonly isRoutine?: boolean;
}

export type Remover = Partial<ClientInfo> | null;

interface Series {
  readonly kind: Removal["kind"];
  /** The latest client. */
  client: Remover;
  /** The time of the first request that has no line. */
  sinceMillis: number;
  lines: number;
  /** The requests of this interval that have no line. */
  requests: number;
  messages: number;
  readonly streams: Set<string>;
  hasMoreStreams: boolean;
}

export class RemovalLog implements Disposable {
  readonly #log: Log;
  readonly #timers: TimerSource;
  readonly #series: Map<string, Series> = new Map();
  readonly #timer = new Timer();

  constructor(log: Log, timers: TimerSource) {
    this.#log = log;
    this.#timers = timers;
  }

  /** `atMillis` is the wall time before the removal began, so a backup up to then has the data. */
  add(removal: Removal, client: Remover, atMillis: number): void {
    const isRoutine = removal.isRoutine === true || client?.kind === "JetStream";
    const isLogged = !isRoutine && this.#admit(removal, client, atMillis);
    if (isLogged || this.#log.isDebug) {
      const line = `JetStream ${loggable(removal.text)} by ${clientText(client)}, at ${instantOf(atMillis)}`;
      this.#log[isLogged ? "notice" : "debug"](line);
    }
  }

  [Symbol.dispose](): void {
    this.#summarize();
    this.#series.clear();
    this.#timer.close();
  }

  /** Returns false if the request is left to a summary. */
  #admit({ kind, stream, messages = 0 }: Removal, client: Remover, atMillis: number): boolean {
    const key = JSON.stringify([kind, client?.acc, userOf(client)]);
    if (this.#series.size >= maxRemovalSeries && !this.#series.has(key)) {
      this.#summarize();
      this.#series.clear();
    }
    const series = this.#series.getOrInsertComputed(key, () => newSeries(kind, 0));
    this.#timer.ensure(this.#timers, summaryMillis, this.#endInterval);
    if (series.lines < maxRemovalLines) {
      series.lines++;
      return true;
    }
    series.client = client;
    series.sinceMillis = Math.min(series.sinceMillis, atMillis);
    series.requests++;
    series.messages += messages;
    if (series.streams.size < maxSummaryStreams) {
      series.streams.add(stream);
    }
    series.hasMoreStreams ||= !series.streams.has(stream);
    return false;
  }

  readonly #endInterval = (): void => {
    this.#summarize();
    for (const [key, { kind, requests }] of this.#series) {
      if (requests < maxRemovalLines) {
        this.#series.delete(key);
      } else {
        this.#series.set(key, newSeries(kind, maxRemovalLines));
      }
    }
    if (this.#series.size > 0) {
      this.#timer.start(this.#timers, summaryMillis, this.#endInterval);
    }
  };

  #summarize(): void {
    for (const series of this.#series.values()) {
      if (series.requests > 0) {
        this.#log.notice(summaryOf(series));
      }
    }
  }
}

function newSeries(kind: Removal["kind"], lines: number): Series {
  const streams = new Set<string>();
  return {
    kind,
    client: null,
    sinceMillis: Number.POSITIVE_INFINITY,
    lines,
    requests: 0,
    messages: 0,
    streams,
    hasMoreStreams: false,
  };
}

/** Clients without a user name, such as those with a token, are identified by their address. */
function userOf(client: Remover): string {
  const user = client?.user ?? "";
  return user === "" || user === "[REDACTED]" ? ` ${client?.host ?? ""}` : user;
}

/** The log's own timestamp may be local time. This form is what `midge backup` takes for `--at`. */
function instantOf(wallMillis: number): string {
  return goTime(BigInt(Math.floor(wallMillis)) * bigNanosPerMilli);
}

function summaryOf(series: Series): string {
  const { kind, client, sinceMillis, requests, messages, streams, hasMoreStreams } = series;
  const names = [...streams].filter((name) => name !== "").map((name) => `'${loggable(name)}'`);
  const where = names.length === 0 ? "" : ` in ${names.join(", ")}`;
  const amount = messages === 0 ? "" : `, which removed ${plural(messages, "message")},`;
  const count = plural(requests, `more ${kind}`);
  const seconds = summaryMillis / millisPerSecond;
  return `JetStream had ${count}${where}${hasMoreStreams ? " and other streams" : ""} within the last ${seconds} seconds${amount} by ${clientText(client)}, the first at ${instantOf(sinceMillis)}`;
}

function clientText(client: Remover): string {
  const { user, name_tag: userName, acc, host, id, name, server } = client ?? {};
  const fields = { user, "user name": userName, account: acc, host, cid: id, name, server };
  const known = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([label, value]) => {
      const short = typeof value === "string" ? value.slice(0, maxFieldLength) : value;
      return `${label} ${loggable(JSON.stringify(short))}`;
    });
  return known.join(", ") || "an unknown client";
}
