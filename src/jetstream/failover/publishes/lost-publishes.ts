// Selects the publishes that a failed leader has not answered, and that its successor may safely get again
// (docs/internals/repeated-publishes.md).

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import { type LoggedMessage, maxTrafficLogBytes, type Tally } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { HeldStream } from "../hold/held-stream.ts";
import type { HoldingDeps } from "../hold/holding-deps.ts";
import { failPublish } from "../hold/refusals.ts";
import type { HeldMessage } from "../hold/stream-hold.ts";
import { mutedRejectionMillis } from "../timing.ts";
import { isRepeatable, type UncommittedPublish } from "./repeated-publish.ts";

/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;
/** The same for publishes whose payloads are copied. */
const stepPublishes = 32;

/** Reads an account's part of the traffic log once, for any number of its streams. */
export class LogReader {
  readonly client: InternalClient;
  readonly requests: LoggedMessage[] = [];
  /** The log has dropped entries between two updates. */
  hasGap = false;
  /** The last response to each subject. */
  readonly #responses: Map<string, LoggedMessage> = new Map();
  /** The position at which each reply subject first appears, or -1 if a request has used it after that. */
  readonly #firstAt: Map<string, number> = new Map();
  #end: number;
  #reading: Gradual<void>;

  constructor(client: InternalClient, from: number, sinceMillis = 0) {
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

  *#read(sinceMillis = 0): Gradual<void> {
    const entries =
      this.#end < this.client.logPosition ? this.client.readLog(this.#end, sinceMillis) : [];
    this.#end = this.client.logPosition;
    yield* forEachInBatches(entries, stepEntries, (logged) => {
      const { isResponse, subject, reply, position } = logged;
      if (isResponse) {
        this.#responses.set(subject, logged);
      } else {
        this.requests.push(logged);
        const isReused = this.#firstAt.has(reply) || this.#responses.has(reply);
        this.#firstAt.set(reply, isReused ? -1 : position);
      }
    });
  }

  responseTo({ reply, position }: LoggedMessage): LoggedMessage | null {
    const response = this.#responses.get(reply);
    return response !== undefined && response.position > position ? response : null;
  }

  /** Whether no other request, and no earlier response, has its reply subject. */
  isUnique({ reply, position }: LoggedMessage): boolean {
    return reply !== "" && this.#firstAt.get(reply) === position;
  }

  /** Whether its reply subject is unique, and its client still waits here. */
  isIdentified(request: LoggedMessage): boolean {
    return this.isUnique(request) && isOwnInbox(this.client, request.reply);
  }
}

/** Returns those to repeat in order, and fails the others. A logged publish is repeated only if it was sent after `sinceMillis`. */
export type LostPublishes = (
  deps: HoldingDeps,
  client: InternalClient,
  sinceMillis: number,
) => Gradual<readonly HeldMessage[]>;

/** Returns `Repetition.uniqueAfter` for a publish, which is infinite if the log proves nothing. */
export type UniqueAfter = (publish: LoggedMessage) => number;

/** `publishes` are in the order of sending, from the first one without a response. */
export function loggedPublishes(
  stream: HeldStream,
  log: LogReader,
  publishes: readonly LoggedMessage[],
  uniqueAfter: UniqueAfter,
): LostPublishes {
  return function* ({ later }, client, sinceMillis) {
    const repeats: HeldMessage[] = [];
    const mutes: Map<LoggedMessage, Tally | null> = new Map();
    const unmute = forEachInBatches(mutes, stepEntries, ([publish, mute]) => {
      mutes.delete(publish);
      mute?.close();
    });
    later(mutedRejectionMillis, unmute);
    // Any rejection is either in the log or dropped, so a client never sees one for a publish that the successor stores.
    yield* forEachInBatches(publishes, stepPublishes, (publish) => {
      if (publish.millis > sinceMillis && log.isIdentified(publish)) {
        mutes.set(publish, client.fabric.holds.openTally(client.account, publish.reply, true));
      }
    });
    yield* log.update();
    let isOvertaken = log.hasGap;
    yield* forEachInBatches(publishes.toReversed(), stepPublishes, (publish) => {
      const { subject, reply, millis: sentMillis } = publish;
      isOvertaken ||= log.responseTo(publish) !== null;
      const payload =
        !isOvertaken && mutes.get(publish) ? client.fabric.holds.payloadOf(publish) : null;
      if (payload !== null && isRepeatable(payload.headers)) {
        repeats.push({
          ...client.messageOf({ subject, reply, ...payload }),
          sentMillis,
          uniqueAfter: uniqueAfter(publish),
        });
      } else if (!log.responseTo(publish)) {
        failPublish(client, stream, reply);
      }
    });
    return repeats.reverse();
  };
}

/** Whether the subscriber is still a client or leaf node of this server. A leaf cluster may also have links to other servers. */
function isOwnInbox(client: InternalClient, reply: string): boolean {
  const ways = client.locateInbox(reply);
  const isLocal = ways.length > 0 && ways.every((way) => way === "local");
  return isLocal || (ways.includes("leafnode") && !ways.includes("hub"));
}

/** For those that have entered the cluster at a former leader. */
export function ownPublishes(publishes: Iterable<UncommittedPublish>): LostPublishes {
  return function* ({ clock }, client, sinceMillis) {
    const sentMillis = clock.monotonicMillis();
    const repeats: HeldMessage[] = [];
    yield* forEachInBatches(sentMillis < sinceMillis ? [] : publishes, stepPublishes, (publish) => {
      if (publish.reply === "" || isOwnInbox(client, publish.reply)) {
        repeats.push({ ...client.messageOf(publish), ...publish, sentMillis });
      }
    });
    return repeats;
  };
}
