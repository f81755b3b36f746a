// Draws stream configurations and sequences of publishes from a seed, for the tests that cut
// publishes into different chunks.

import type { StreamConfig } from "../../../src/jetstream/stream/config/stream-config.ts";
import type { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

type Headers = Readonly<Record<string, string>>;

export interface RandomPublish {
  readonly subject: string;
  readonly body: string;
  readonly headers: Headers;
  /** "" if the publisher wants no reply. */
  readonly reply: string;
}

/** Settings that a client may create a stream with. Each is drawn independently. */
export function randomConfig(random: SimulatedRandom): Partial<StreamConfig> {
  const limit = (inCases: number, min: number, span: number): number =>
    random.isOne(inCases) ? min + random.below(span) : -1;
  const discard = random.isOne(3) ? "new" : "old";
  const maxMessagesPerSubject = random.isOne(2) ? random.pick([1, 1, 2, 4]) : -1;
  return {
    storage: random.isOne(2) ? "file" : "memory",
    retention: random.isOne(8) ? "interest" : "limits",
    discard,
    maxMessages: limit(3, 1, 40),
    maxBytes: limit(3, 200, 2000),
    maxMessagesPerSubject,
    discardNewPerSubject: discard === "new" && maxMessagesPerSubject > 0 && random.isOne(3),
    maxMessageSize: limit(4, 20, 100),
    allowRollup: !random.isOne(4),
    allowMessageTtl: random.isOne(2),
    allowBatched: random.isOne(4),
    noAck: random.isOne(20),
    subjectTransform: random.isOne(10) ? { src: "s.*", dest: "t.{{wildcard(1)}}" } : null,
    republish: random.isOne(10) ? { src: ">", dest: "again.>", headersOnly: false } : null,
  };
}

/**
 * Stretches of plain publishes, with or without message IDs and application headers, that others
 * interrupt.
 */
export function randomPublishes(random: SimulatedRandom, count: number): RandomPublish[] {
  const subjects = ["s.a", "s.b", "s.*", "s.c", "s.d", "s.e"].slice(0, 1 + random.below(6));
  const oddEvery = random.pick([3, 10, 60]);
  let subject = "s.a";
  let hasIds = false;
  let isTraced = false;
  return Array.from({ length: count }, (_, at) => {
    subject = random.isOne(3) ? random.pick(subjects) : subject;
    hasIds = random.isOne(12) ? !hasIds : hasIds;
    const id = { "Nats-Msg-Id": `${random.isOne(6) ? random.below(at + 1) : at}` };
    isTraced = random.isOne(12) ? !isTraced : isTraced;
    const known = hasIds ? id : {};
    const plain = isTraced ? withApplicationHeaders(known, at) : known;
    const inbox = `inbox.${at}${random.isOne(60) ? ".$FI" : ""}`;
    return {
      subject,
      body: `${at} `.repeat(random.below(random.isOne(15) ? 120 : 12)),
      headers: random.isOne(oddEvery) ? { ...plain, ...oddHeaders(random, at) } : plain,
      reply: random.isOne(6) ? "" : inbox,
    };
  });
}

function withApplicationHeaders(headers: Headers, at: number): Headers {
  const after = at % 2 === 0 ? { Tenant: "Nats-Msg-Id: 1" } : {};
  return { "Request-Id": "r".repeat(at % 5), ...headers, ...after };
}

function oddHeaders(random: SimulatedRandom, at: number): Headers {
  const recent = `${Math.max(at - random.below(4), 0)}`;
  return random.pick<Headers>([
    { Other: "x" },
    { "Nats-Expected-Stream": random.pick(["S", "T"]) },
    { "Nats-Expected-Last-Sequence": recent },
    { "Nats-Expected-Last-Subject-Sequence": random.pick(["0", recent]) },
    { "Nats-Expected-Last-Msg-Id": recent },
    { "Nats-Rollup": random.pick(["sub", "sub", "all", "some"]) },
    { "Nats-TTL": random.pick(["1h", "never", "soon"]) },
  ]);
}

export function randomChunks<Item>(random: SimulatedRandom, items: readonly Item[]): Item[][] {
  const chunks: Item[][] = [];
  for (let at = 0; at < items.length; at += chunks.at(-1)?.length ?? 0) {
    chunks.push(items.slice(at, at + 1 + random.below(random.pick([2, 10, 400]))));
  }
  return chunks;
}
