// Fuzzes the reports in which a leader sends its pull requests, pins and flow control to the other
// replicas.

import { expect, test } from "bun:test";
import {
  decodeReport,
  encodeReport,
  type Report,
  type ReportMessage,
} from "../../src/jetstream/failover/pulls/copies/receiver-report.ts";
import type { ReceiverState } from "../../src/jetstream/stream/receiver-state.ts";
import { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import { scaled, seedOr } from "../support/seeds.ts";

const now = 5000;

function anyReport(random: SimulatedRandom): Report {
  const count = (): number => random.pick([0, 1, 300, Number.MAX_SAFE_INTEGER]);
  const time = (): number => random.pick([0, now, 90_000, Number.POSITIVE_INFINITY]);
  const [consumer, group] = [random.pick(["w", "\xc3\xa4"]), random.pick(["", "g", "\u20ac"])];
  const priority = { group, id: group, minPending: count(), minAckPending: count(), priority: 3 };
  const flow = {
    windowBytes: count(),
    bytesInFlight: count(),
    requestBytes: count(),
    unanswered: "a",
  };
  const states: readonly (ReceiverState | null)[] = [
    null,
    {
      kind: "pull",
      consumer,
      reply: "in.\xff",
      batch: count(),
      maxBytes: count(),
      delivered: count(),
      noWait: true,
      expiresAt: time(),
      heartbeatMillis: count(),
      heartbeatAt: time(),
      priority: random.pick([null, priority]),
      origin: {
        entry: random.pick(["", "?", "NABC"]),
        uncounted: count(),
        uncountedBytes: count(),
        ordinal: count(),
        sinceAt: time(),
      },
    },
    { kind: "pin", consumer, id: "id", group, pinnedNanos: 2n ** 61n + 1n, lastSeenAt: time() },
    { kind: "continued", consumer, reply: "in.\xff", outdatedTerm: count(), untilMillis: time() },
    { kind: "push", consumer, sentAt: time(), flow: random.pick([null, flow]) },
    {
      kind: "delivery",
      consumer,
      streamSequence: count(),
      consumerSequence: count(),
      deliveredAt: time(),
    },
  ];
  const changes = states.filter(() => random.below(2) === 0).map((state, id) => ({ id, state }));
  return { kind: "report", term: count(), serial: count(), isFirst: true, isFinal: false, changes };
}

function anyMessage(random: SimulatedRandom): ReportMessage {
  const report = anyReport(random);
  const { term, serial, changes } = report;
  const states = changes.flatMap(({ state }) => state ?? []);
  const total = random.pick([null, states.length]);
  return random.pick<ReportMessage>([
    report,
    { kind: "copyRequest", term, serial, isComplete: true },
    { kind: "copy", term, serial, isFinal: true, leaderTerm: 7, total, states },
  ]);
}

test("a report decodes to what was encoded, a truncated one is rejected, and a damaged one causes no exception", () => {
  const random = new SimulatedRandom(seedOr(1));
  for (let round = 0; round < scaled(3000); round++) {
    const report = anyMessage(random);
    const bytes = encodeReport(report, now);
    expect(decodeReport(bytes, now)).toEqual(report);
    expect(decodeReport(bytes.subarray(0, random.below(bytes.length)), now)).toBeNull();
    bytes[random.below(bytes.length)] = random.below(256);
    expect(() => decodeReport(bytes, now)).not.toThrow();
  }
});
