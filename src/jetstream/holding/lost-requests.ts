// Finds, in the fabric's traffic log, what this server had sent to stream leaders that failed: publishes without a
// response, and acknowledgements that may not have been replicated.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import type { LoggedMessage } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { ackPatternsOf, type HeldStream } from "./held-stream.ts";

/** Acknowledgements and direct gets are repeated from this long before the failure was noticed, which takes up to three seconds. */
export const maxRepeatedMillis = 4000;
/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;
/** Repeating these has no further effect. */
const finalAcks: readonly string[] = ["", "+ACK", "+TERM"];

/** The part of the log that was sent to a leader. */
export interface LostTenure {
  readonly stream: HeldStream;
  readonly from: number;
  readonly until: number;
  readonly noticedMillis: number;
}

export interface LostRequest<Tenure> {
  readonly kind: "publish" | "ack";
  readonly tenure: Tenure;
  readonly logged: LoggedMessage;
}

/** Reads the log of one account once, for any number of its streams. The result is in the order of sending. */
export function* lostRequests<Tenure extends LostTenure>(
  client: InternalClient,
  tenures: readonly Tenure[],
): Gradual<readonly LostRequest<Tenure>[]> {
  const wanted: PatternTrie<Omit<LostRequest<Tenure>, "logged">> = new PatternTrie();
  let from = Number.POSITIVE_INFINITY;
  for (const tenure of tenures) {
    from = Math.min(from, tenure.from);
    for (const pattern of tenure.stream.subjects) {
      wanted.add(pattern, { kind: "publish", tenure });
    }
    for (const pattern of ackPatternsOf(tenure.stream)) {
      wanted.add(pattern, { kind: "ack", tenure });
    }
  }
  const lost: LostRequest<Tenure>[] = [];
  yield* forEachInBatches(
    yield* unansweredRequests(client.readLog(from)),
    stepEntries,
    (logged) => {
      const found = wanted.match(logged.subject);
      lost.push(...found.map(({ kind, tenure }) => ({ kind, tenure, logged })).filter(isLost));
    },
  );
  return lost;
}

/** With `isStatus`, only a status counts as a response, as for a batch. */
export function* unansweredRequests(
  all: Iterable<LoggedMessage>,
  endedBy: "isResponse" | "isStatus" = "isResponse",
): Gradual<readonly LoggedMessage[]> {
  const answeredAt: Map<string, number> = new Map();
  const requests: LoggedMessage[] = [];
  yield* forEachInBatches(all, stepEntries, (logged) => {
    if (logged[endedBy]) {
      answeredAt.set(logged.subject, logged.position);
    } else if (!logged.isResponse) {
      requests.push(logged);
    }
  });
  return requests.filter(({ reply, position }) => (answeredAt.get(reply) ?? -1) < position);
}

function isLost({ kind, tenure, logged }: LostRequest<LostTenure>): boolean {
  if (logged.position < tenure.from || logged.position >= tenure.until) {
    return false;
  }
  // Most messages of a fast batch get no response of their own.
  return kind === "publish"
    ? !logged.reply.endsWith(".$FI")
    : logged.millis >= tenure.noticedMillis - maxRepeatedMillis && finalAcks.includes(logged.body);
}
