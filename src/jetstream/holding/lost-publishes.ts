// Selects the publishes that a failed leader has not answered, and that its successor may safely get again
// (docs/internals/repeated-publishes.md).

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { type LoggedMessage, maxTrafficLogBytes, type Tally } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { isRepeatable, type UncommittedPublish } from "../stream/publish/repeated-publish.ts";
import type { HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { failPublish } from "./refusals.ts";
import type { HeldMessage } from "./stream-hold.ts";

/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;
/** The same for publishes whose payloads are copied. */
const stepPublishes = 32;
/** The failed leader's rejections are dropped for this long, by when the successor has responded. */
const muteMillis = 10_000;

/** Reads an account's part of the traffic log once, for any number of its streams. */
export class LogReader {
  readonly client: InternalClient;
  readonly requests: LoggedMessage[] = [];
  /** The log has dropped entries between two updates. */
  hasGap = false;
  readonly #answeredAt: Map<string, number> = new Map();
  /** The position at which each reply subject first appears, or -1 if a request has used it after that. */
  readonly #firstAt: Map<string, number> = new Map();
  #end: number;
  #reading: Gradual<void>;

  constructor(client: InternalClient, from: number, sinceMillis: number) {
    this.client = client;
    this.#end = from;
    this.#reading = this.#read(sinceMillis);
  }

  /** Reads the entries that the log has now. Callers may run at the same time. */
  *update(): Gradual<void> {
    for (const end = this.client.logPosition; ; this.#reading = this.#read()) {
      while (!this.#reading.next().done) {
        yield;
      }
      if (this.#end >= end) {
        return;
      }
      this.hasGap ||= this.client.logPosition - this.#end > maxTrafficLogBytes;
    }
  }

  #read(sinceMillis = 0): Gradual<void> {
    const entries =
      this.#end < this.client.logPosition ? this.client.readLog(this.#end, sinceMillis) : [];
    this.#end = this.client.logPosition;
    return forEachInBatches(entries, stepEntries, (logged) => {
      const { isResponse, subject, reply, position } = logged;
      if (isResponse) {
        this.#answeredAt.set(subject, position);
      } else {
        this.requests.push(logged);
        this.#firstAt.set(
          reply,
          this.#firstAt.has(reply) || this.#answeredAt.has(reply) ? -1 : position,
        );
      }
    });
  }

  isAnswered({ reply, position }: LoggedMessage): boolean {
    return (this.#answeredAt.get(reply) ?? -1) > position;
  }

  hasOwnReply({ reply, position }: LoggedMessage): boolean {
    return this.#firstAt.get(reply) === position;
  }
}

/** Returns those to repeat in order, and fails the others. A logged publish is repeated only if it was sent after `sinceMillis`. */
export type LostPublishes = (
  deps: HoldingDeps,
  sinceMillis: number,
) => Gradual<readonly HeldMessage[]>;

/** `publishes` are in the order of sending, from the first one without a response. */
export function loggedPublishes(
  stream: HeldStream,
  log: LogReader,
  publishes: readonly LoggedMessage[],
): LostPublishes {
  return function* ({ locateInbox, later }, sinceMillis) {
    const { client } = log;
    const repeats: HeldMessage[] = [];
    const mutes: Map<LoggedMessage, Tally | null> = new Map();
    later(muteMillis, () => {
      for (const [publish, mute] of mutes) {
        mutes.delete(publish);
        mute?.close();
      }
    });
    // Any rejection is either in the log or dropped, so a client never sees one for a publish that the successor stores.
    yield* forEachInBatches(publishes, stepPublishes, (publish) => {
      const { reply, millis } = publish;
      if (
        millis > sinceMillis &&
        log.hasOwnReply(publish) &&
        locateInbox(client, reply) !== "elsewhere"
      ) {
        mutes.set(publish, client.fabric.holds.openTally(client.account, reply, true));
      }
    });
    yield* log.update();
    let isOvertaken = log.hasGap;
    yield* forEachInBatches(publishes.toReversed(), stepPublishes, (publish) => {
      const { subject, reply, millis } = publish;
      isOvertaken ||= log.isAnswered(publish);
      const payload =
        !isOvertaken && mutes.get(publish) ? client.fabric.holds.payloadOf(publish) : null;
      if (payload !== null && isRepeatable(payload.headers)) {
        repeats.push({
          ...client.messageOf(subject, reply, payload.body),
          ...payload,
          sentMillis: millis,
        });
      } else if (!log.isAnswered(publish)) {
        failPublish(client, stream, reply);
      }
    });
    return repeats.reverse();
  };
}

/** On a former leader. Only a reply subject tells which publishes have entered the cluster here. */
export function ownPublishes(
  { account }: HeldStream,
  publishes: Iterable<UncommittedPublish>,
): LostPublishes {
  return function* ({ locateInbox, clientOf, clock }, sinceMillis) {
    const client = clientOf(account);
    const sentMillis = clock.monotonicMillis();
    const repeats: HeldMessage[] = [];
    if (client !== null && sentMillis >= sinceMillis) {
      yield* forEachInBatches(publishes, stepPublishes, (publish) => {
        const { subject, reply, body } = publish;
        if (locateInbox(client, reply) === "here") {
          repeats.push({ ...client.messageOf(subject, reply, body), ...publish, sentMillis });
        }
      });
    }
    return repeats;
  };
}
