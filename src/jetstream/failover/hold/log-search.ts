// Searches the fabric's traffic log for the requests that failed stream leaders may have lost.
// Recent acknowledgements are repeated, and publishes without a response are collected for the next
// leader.

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { LoggedMessage } from "../../../base/holds.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { isMqttStream, mqttAckPrefix } from "../../../subjects/reserved.ts";
import { LogReader, stepEntries } from "../publishes/log-reader.ts";
import { type LostPublishes, loggedPublishes } from "../publishes/lost-publishes.ts";
import { ReplyHistory } from "../publishes/reply-history.ts";
import { lateResponseMillis, maxDetectionMillis, repeatWindowMillis } from "../timing.ts";
import { ackPatternsOf, type HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { failPublish } from "./refusals.ts";

/**
 * Decoding the log delays a failover, so only a failure that is noticed late justifies reading more
 * of it.
 */
export const recentLogBytes: number = 2 * 1024 * 1024;
/** Repeating these has no further effect. */
const finalAcks: readonly string[] = ["", "+ACK", "+TERM"];

export interface SearchResult {
  /** Null if the leader has answered every publish. */
  readonly publishes: LostPublishes | null;
  /** Whether the log shows all unanswered publishes, and each of them could be repeated. */
  readonly areRepeatable: boolean;
}

export interface LogSearch {
  readonly stream: HeldStream;
  /** The part of the log that was sent to the leader. */
  readonly from: number;
  readonly until: number;
  readonly noticedMillis: number;
  /** Whether the search has become unnecessary. */
  readonly isObsolete: () => boolean;
  readonly repeatAck: (ack: KeptMessage, sentMillis: number) => void;
  /** Called once, also if there was nothing to do. */
  readonly onDone: (result: SearchResult) => void;
}

type Deps = Pick<HoldingDeps, "later" | "clientOf" | "maxRoundTripMillis" | "hasGateways">;

export class LogSearches {
  readonly #deps: Deps;
  /**
   * The streams of one server fail together, and share a pass over the log. Each waits for at least
   * half of `lateResponseMillis`.
   */
  #batch: LogSearch[] = [];

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  add(search: LogSearch): void {
    const [first] = this.#batch;
    if (search.isObsolete() || search.until <= search.from) {
      search.onDone({ publishes: null, areRepeatable: true });
    } else if (first && search.noticedMillis - first.noticedMillis <= lateResponseMillis / 2) {
      this.#batch.push(search);
    } else {
      this.#batch = [search];
      this.#deps.later(lateResponseMillis, this.#run(this.#batch));
    }
  }

  *#run(batch: LogSearch[]): Gradual<void> {
    for (const [account, due] of Map.groupBy(batch.splice(0), ({ stream }) => stream.account)) {
      const client = this.#deps.clientOf(account);
      if (client) {
        this.#deps.later(0, searchAccount(due, client, this.#deps), client);
      }
      yield;
    }
  }
}

/** The publishes that one search has found, in the order of sending. */
interface Findings {
  readonly search: LogSearch;
  /** The publishes before the first one without a response. */
  readonly answered: LoggedMessage[];
  /** The first publish without a response, and all later ones. */
  readonly lost: LoggedMessage[];
}

type SubjectIndex = PatternTrie<{ readonly findings: Findings; readonly isAck: boolean }>;

/** Reads the log of one account once, for any number of its streams. */
function* searchAccount(
  searches: readonly LogSearch[],
  client: InternalClient,
  deps: Deps,
): Gradual<void> {
  const all = searches.map((search): Findings => ({ search, answered: [], lost: [] }));
  const needed = all.filter(({ search }) => !search.isObsolete());
  const index = indexBySubject(needed);
  const from = needed.reduce(
    (min, { search }) => Math.min(min, search.from),
    Number.POSITIVE_INFINITY,
  );
  const noticedMillis = searches[0]?.noticedMillis ?? 0;
  const { holds } = client.fabric;
  const isLogComplete = holds.logStartMillis < noticedMillis - maxDetectionMillis;
  const sinceMillis = noticedMillis - repeatWindowMillis(deps.maxRoundTripMillis());
  const log = new LogReader(client, from, sinceMillis);
  const history = new ReplyHistory(log, sinceMillis, deps.hasGateways());

  yield* log.update();
  yield* forEachInBatches(log.requests, stepEntries, (request) =>
    examineRequest(request, log, index),
  );

  for (const { search, answered, lost } of all) {
    const [oldest] = lost;
    if (oldest === undefined) {
      search.onDone({ publishes: null, areRepeatable: isLogComplete });
      continue;
    }
    const uniqueAfter = yield* history.after(answered);
    // The log drops the payload of the oldest publish before the others.
    let areRepeatable = isLogComplete && holds.payloadOf(oldest) !== null;
    yield* forEachInBatches(lost, stepEntries, (publish) => {
      areRepeatable &&= publish.payload !== null && log.isIdentified(publish);
    });
    const publishes = loggedPublishes(search.stream, log, lost, uniqueAfter);
    search.onDone({ publishes, areRepeatable });
  }
}

function indexBySubject(all: readonly Findings[]): SubjectIndex {
  const index: SubjectIndex = new PatternTrie();
  for (const findings of all) {
    const { stream } = findings.search;
    const ackPatterns = ackPatternsOf(stream);
    for (const pattern of [...stream.subjects, ...ackPatterns]) {
      index.add(pattern, { findings, isAck: ackPatterns.includes(pattern) });
    }
  }
  return index;
}

function examineRequest(request: LoggedMessage, log: LogReader, index: SubjectIndex): void {
  const { subject, reply, body, millis, position } = request;
  if (reply.endsWith(".$FI")) {
    // The leader does not acknowledge each message of a fast batch.
    return;
  }
  for (const { findings, isAck } of index.match(subject)) {
    const { search } = findings;
    if (position < search.from || position >= search.until) {
      continue;
    }
    if (!isAck) {
      examinePublish(request, log, findings);
    } else if (log.responseTo(request) === null && finalAcks.includes(body)) {
      search.repeatAck(log.client.messageOf({ subject, reply, body: utf8Bytes(body) }), millis);
    }
  }
}

function examinePublish(publish: LoggedMessage, log: LogReader, findings: Findings): void {
  const { stream } = findings.search;
  const isAnswered = log.responseTo(publish) !== null;
  if (publish.reply.startsWith(mqttAckPrefix) || isMqttStream(stream.name)) {
    // The server of an MQTT client repeats its messages itself.
    if (!isAnswered) {
      failPublish(log.client, stream, publish.reply);
    }
  } else if (findings.lost.length > 0 || (stream.acknowledges && !isAnswered)) {
    findings.lost.push(publish);
  } else {
    findings.answered.push(publish);
  }
}
