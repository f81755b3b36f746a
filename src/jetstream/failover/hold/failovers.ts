// Makes up for what failed stream leaders have lost, as the fabric's traffic log shows it. Recent acknowledgements are repeated,
// and publishes without a response are collected for the next leader.

import { byteTextBytes } from "../../../base/byte-text.ts";
import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { LoggedMessage } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { mqttAckPrefix } from "../../../subjects/reserved.ts";
import { isMqttStream } from "../../stream/publish/publish-ack.ts";
import {
  LogReader,
  type LostPublishes,
  loggedPublishes,
  stepEntries,
} from "../publishes/lost-publishes.ts";
import { ReplyHistory } from "../publishes/reply-history.ts";
import { lateResponseMillis, maxDetectionMillis, repeatWindowMillis } from "../timing.ts";
import { ackPatternsOf, type HeldStream } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { failPublish } from "./refusals.ts";

/** Decoding the log delays a failover, so only a failure that is noticed late justifies reading more of it. */
export const recentLogBytes: number = 2 * 1024 * 1024;
/** Repeating these has no further effect. */
const finalAcks: readonly string[] = ["", "+ACK", "+TERM"];

export interface Failover {
  readonly stream: HeldStream;
  /** The part of the log that was sent to the leader. */
  readonly from: number;
  readonly until: number;
  readonly noticedMillis: number;
  /** Whether the failover has become unnecessary. */
  readonly isSettled: () => boolean;
  readonly repeat: (ack: KeptMessage, sentMillis: number) => void;
  /** Called afterwards, also if there was nothing to do. */
  readonly onDone: (lost?: LostPublishes, areRepeatable?: boolean) => void;
}

export class Failovers {
  readonly #deps: HoldingDeps;
  /** The streams of one server fail together, and share a pass over the log. Each gets at least half of its grace period. */
  #batch: Failover[] = [];

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  add(failover: Failover): void {
    const [first] = this.#batch;
    if (failover.isSettled() || failover.until <= failover.from) {
      failover.onDone();
    } else if (first && failover.noticedMillis - first.noticedMillis <= lateResponseMillis / 2) {
      this.#batch.push(failover);
    } else {
      this.#batch = [failover];
      this.#deps.later(lateResponseMillis, this.#run(this.#batch));
    }
  }

  *#run(batch: Failover[]): Gradual<void> {
    for (const [account, due] of Map.groupBy(batch.splice(0), ({ stream }) => stream.account)) {
      const client = this.#deps.clientOf(account);
      if (client) {
        this.#deps.later(0, makeUp(due, client, this.#deps), client);
      }
      yield;
    }
  }
}

/** Reads the log of one account once, for any number of its streams, and acts in the order of sending. */
function* makeUp(failovers: Failover[], client: InternalClient, deps: HoldingDeps): Gradual<void> {
  const wanted: PatternTrie<readonly [Failover, isAck: boolean]> = new PatternTrie();
  let first = Number.POSITIVE_INFINITY;
  for (const failover of failovers.filter((one) => !one.isSettled())) {
    const acks = ackPatternsOf(failover.stream);
    first = Math.min(first, failover.from);
    for (const pattern of [...failover.stream.subjects, ...acks]) {
      wanted.add(pattern, [failover, acks.includes(pattern)]);
    }
  }
  const noticedMillis = failovers[0]?.noticedMillis ?? 0;
  const { holds } = client.fabric;
  const isLogWhole = holds.logStartMillis < noticedMillis - maxDetectionMillis;
  const sinceMillis = noticedMillis - repeatWindowMillis(deps.maxRoundTripMillis());
  const log = new LogReader(client, first, sinceMillis);
  const history = new ReplyHistory(log, sinceMillis, deps.hasGateways());
  const answered: Map<Failover, LoggedMessage[]> = new Map();
  const lost: Map<Failover, LoggedMessage[]> = new Map();
  const onPublish = (failover: Failover, publish: LoggedMessage): void => {
    const { stream } = failover;
    if (publish.reply.startsWith(mqttAckPrefix) || isMqttStream(stream.name)) {
      // The server of an MQTT client repeats its messages itself.
      if (!log.responseTo(publish)) {
        failPublish(client, stream, publish.reply);
      }
    } else if (lost.has(failover)) {
      lost.get(failover)?.push(publish);
    } else if (stream.acknowledges && !log.responseTo(publish)) {
      lost.set(failover, [publish]);
    } else {
      answered.getOrInsert(failover, []).push(publish);
    }
  };
  yield* log.update();
  yield* forEachInBatches(log.requests, stepEntries, (request) => {
    const { subject, reply, body, millis, position } = request;
    const isOpen = !log.responseTo(request);
    // The leader does not acknowledge each message of a fast batch.
    const found = reply.endsWith(".$FI") ? [] : wanted.match(subject);
    const sent = found.filter(([{ from, until }]) => from <= position && position < until);
    for (const [failover, isAck] of sent) {
      if (!isAck) {
        onPublish(failover, request);
      } else if (isOpen && finalAcks.includes(body)) {
        failover.repeat(client.messageOf({ subject, reply, body: byteTextBytes(body) }), millis);
      }
    }
  });
  for (const failover of failovers) {
    const publishes = lost.get(failover);
    if (publishes === undefined) {
      failover.onDone(undefined, isLogWhole);
      continue;
    }
    const uniqueAfter = yield* history.after(answered.get(failover) ?? []);
    // The log drops the payload of the first publish before the others.
    let areRepeatable = isLogWhole && !(publishes[0] && !holds.payloadOf(publishes[0]));
    yield* forEachInBatches(publishes, stepEntries, (one) => {
      areRepeatable &&= one.payload !== null && log.isIdentified(one);
    });
    failover.onDone(loggedPublishes(failover.stream, log, publishes, uniqueAfter), areRepeatable);
  }
}
