// Finds, in the fabric's traffic log, what this server had sent to stream leaders that failed: publishes without a response, and
// acknowledgements that may not have been replicated.

import { byteTextBytes } from "../../base/byte-text.ts";
import type { LoggedMessage } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { KeptMessage } from "../../broker/message.ts";
import { matches } from "../../subjects/overlap.ts";
import { ackPatternsOf, type HeldStream } from "./held-stream.ts";

/** Acknowledgements are repeated from this long before the failure was noticed, which takes up to three seconds. */
const maxRepeatedAckMillis = 4000;
/** Repeating these has no further effect. */
const finalAcks: readonly string[] = ["", "+ACK", "+TERM"];

/** The part of the log that was sent to a leader. */
export interface LostTenure {
  readonly stream: HeldStream;
  readonly from: number;
  readonly until: number;
  readonly noticedMillis: number;
}

export interface LostRequests {
  /** The reply subjects of the publishes. */
  readonly publishes: readonly string[];
  readonly acks: readonly KeptMessage[];
}

/** Reads the log of one account once, for any number of its streams. */
export class AccountTraffic {
  readonly #client: InternalClient;
  /** The acknowledgements without a reply subject, and the requests without a response, by the token that selects a stream. */
  readonly #open: Map<string, readonly LoggedMessage[]>;

  constructor(client: InternalClient, from: number) {
    const logged = client.readLog(from);
    const answeredAt: Map<string, number> = new Map();
    for (const { isResponse, subject, position } of logged) {
      if (isResponse) {
        answeredAt.set(subject, position);
      }
    }
    const open = logged.filter(
      ({ isResponse, reply, position }) => !isResponse && (answeredAt.get(reply) ?? -1) < position,
    );
    this.#client = client;
    this.#open = Map.groupBy(open, ({ subject }) => ackedStreamOf(subject));
  }

  lostIn({ stream, from, until, noticedMillis }: LostTenure): LostRequests {
    const sentOn = (group: string, patterns: readonly string[]): readonly LoggedMessage[] =>
      (this.#open.get(group) ?? []).filter(
        ({ position, subject }) =>
          position >= from &&
          position < until &&
          patterns.some((pattern) => matches(pattern, subject)),
      );
    // Most messages of a fast batch get no response of their own.
    const publishes = sentOn("", stream.subjects).flatMap(({ reply }) =>
      reply.endsWith(".$FI") ? [] : reply,
    );
    const acks = sentOn(stream.name, ackPatternsOf(stream))
      .filter(
        ({ millis, body }) =>
          millis >= noticedMillis - maxRepeatedAckMillis && finalAcks.includes(body),
      )
      .map(({ subject, reply, body }) =>
        this.#client.messageOf(subject, reply, byteTextBytes(body)),
      );
    return { publishes, acks };
  }
}

const shortAckTokens = 9;

/** Returns "" unless the subject is that of an acknowledgement. */
function ackedStreamOf(subject: string): string {
  const tokens = subject.startsWith("$JS.ACK.") ? subject.split(".") : [];
  return tokens[tokens.length === shortAckTokens ? 2 : 4] ?? "";
}
