import { describe, expect, test } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import {
  type ConsumerSample,
  checkConsumer,
} from "../../../src/monitor/diagnosis/consumer-checks.ts";
import { LocalDiagnosis } from "../../../src/monitor/diagnosis/local-diagnosis.ts";
import type { JetStreamView, RouteRecord, TlsListener } from "../../../src/monitor/server-view.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { optionsOf } from "../config/loading.ts";
import { connectionOf, FakeView } from "./fake-view.ts";

const dayMillis = 86_400_000;

class Stage {
  now: number = dayMillis;
  readonly view: FakeView = new FakeView();
  readonly diagnosis: LocalDiagnosis = new LocalDiagnosis(this.view, {
    wallMillis: () => this.now,
    monotonicMillis: () => this.now,
  } as Clock);

  advice(): string {
    const found: string[] = [];
    atOnce(this.diagnosis.run(({ advice }) => found.push(advice)));
    return found.join();
  }

  findings(): readonly string[] {
    const found: string[] = [];
    atOnce(this.diagnosis.run(({ subject, problem }) => found.push(`${subject}: ${problem}`)));
    return found;
  }
}

function routeTo(name: string, listener: string): RouteRecord {
  const flags = { isDialled: false, isConfigured: false, import: null, export: null };
  return {
    connection: connectionOf(1, { name }),
    serverId: name,
    listener,
    compression: "off",
    ...flags,
  };
}

test("messages that were dropped for MQTT sessions are reported for their account", () => {
  const stage = new Stage();
  const idle = {
    connections: 0,
    sessions: 1,
    queuedMessages: 0,
    queuedBytes: 0,
    droppedMessages: 0,
  };
  stage.view.mqtt = () => ({
    port: 1883,
    accounts: [
      { ...idle, account: "A" },
      { ...idle, account: "B", droppedMessages: 3 },
    ],
  });
  expect(stage.findings()).toEqual([
    "MQTT in account 'B': 3 messages were dropped because the queue of a session was full",
  ]);
  expect(stage.advice()).toContain("set session_expiry");
  stage.view.options = () => optionsOf('mqtt { port: 1883, session_expiry: "1h" }, jetstream {}');
  expect(stage.advice()).toContain("shorten session_expiry");
});

describe("a server outside the meta group", () => {
  function afterFailure(): Stage {
    const stage = new Stage();
    stage.view.routeRecords = [routeTo("b", "b:6222")];
    expect(stage.findings()).toEqual([]);
    stage.view.routeRecords = [];
    stage.now += 5000;
    expect(stage.findings()).toEqual([
      "server 'b': it is down, last contact at 1970-01-02T00:00:00Z",
    ]);
    return stage;
  }

  test("is down from the loss of its route until a day later", () => {
    const stage = afterFailure();
    stage.now += dayMillis;
    expect(stage.findings()).toEqual([]);
  });

  test("is forgotten when it returns under another name", () => {
    const stage = afterFailure();
    stage.view.routeRecords = [routeTo("c", "b:6222")];
    expect(stage.diagnosis.roster.others().map(({ name, state }) => name + state)).toEqual(["cup"]);
  });
});

test("the certificate of every listener is checked", () => {
  const stage = new Stage();
  const days: Partial<Record<TlsListener, number>> = { clients: 15, routes: 3, leafnodes: -1 };
  stage.view.certificateExpiryMillis = (listener: TlsListener = "clients") =>
    stage.now + (days[listener] ?? 100) * dayMillis;
  expect(stage.findings()).toEqual([
    "cluster certificate: it expires in 3 days",
    "leaf node certificate: it has expired",
  ]);
});

test("a follower is lagging if it is behind by a second or by many entries, but not while it keeps up", () => {
  const stage = new Stage();
  const follower = { name: "b", isSilent: false, lag: 0, lateMillis: 0 };
  const progress = { hasLeader: true, followers: [follower] };
  const stream = {
    access: { account: "A", name: "S", config: {}, store: { state: {} } },
    offlineReason: "",
    mirrorStatus: () => null,
    sourceStatus: () => [],
    consumers: () => [],
  };
  const status = {
    lostQuorum: () => null,
    divergedData: () => [],
    members: () => [],
    sharedHosts: () => [],
    leads: () => true,
    progressOf: () => progress,
  };
  const jetStream = {
    isRecovered: true,
    context: { cluster: { status }, clock: {} },
    stores: { status: {} },
    accounts: [
      {
        streams: () => [stream],
        rejections: { current: () => [] },
        bytesUsed: () => ({ limits: {} }),
      },
    ],
  };
  stage.view.streams = jetStream as unknown as JetStreamView;
  const findings = (lag: number, lateMillis: number): string => {
    Object.assign(follower, { lag, lateMillis });
    return stage.findings().join();
  };
  expect(findings(15, 1000)).toBe("stream 'A > S': its replica on b is 15 entries behind");
  expect(findings(999, 999)).toBe("");
  expect(findings(1000, 0)).toContain("1000 entries behind");
});

test("a consumer at max_ack_pending is stalled only after ack_wait without progress", () => {
  const oldestPending = { sinceMillis: 10_000, ackWaitMillis: 30_000, deliveries: 1 };
  const full: ConsumerSample = {
    name: "C",
    maxAckPending: 10,
    ackPending: 10,
    redelivered: 0,
    pending: 5,
    hasClient: true,
    isPaused: false,
    lastDeliveryMillis: 10_000,
    lastAckMillis: 0,
    oldestPending,
    deadLetterProblem: "",
    settings: { hasMaxDeliver: false, hasDeadLetterSubject: false, discardsNew: false },
  };
  const isStalled = (now: number, oldest: object = {}, lastAckMillis = 0): boolean => {
    const sample = { ...full, lastAckMillis, oldestPending: { ...oldestPending, ...oldest } };
    const findings = [...checkConsumer({ account: "A", name: "S" }, sample, now)];
    return findings.some(({ check }) => check === "consumer_stalled");
  };
  expect(isStalled(40_000)).toBe(false);
  expect(isStalled(40_001)).toBe(true);
  expect(isStalled(40_001, {}, 39_000)).toBe(false);
  expect(isStalled(12_000, { ackWaitMillis: 1 })).toBe(false);
  expect(isStalled(61_000, { sinceMillis: 60_000, deliveries: 2 })).toBe(false);
  expect(isStalled(61_000, { sinceMillis: 60_000, deliveries: 3 })).toBe(true);
});

test("a message that is too large for the pull requests is an error", () => {
  const sizeProblem = "cannot deliver sequence 7";
  const sample = { name: "C", oldestPending: null, deadLetterProblem: "", sizeProblem };
  expect([
    ...checkConsumer({ account: "A", name: "S" }, sample as ConsumerSample, 0),
  ]).toMatchObject([
    { check: "message_too_large", severity: "error", problem: sizeProblem, asset: ["A", "S", "C"] },
  ]);
});

test.each([
  ["hasMaxDeliver", /set max_deliver/],
  ["hasDeadLetterSubject", /a dead letter subject/],
  ["discardsNew", /set discard: new/],
] as const)("a consumer's findings do not advise a setting that is made: %s", (setting, advice) => {
  const adviceWith = (isSet: boolean): string => {
    const settings = { hasMaxDeliver: false, hasDeadLetterSubject: false, discardsNew: false };
    const longestBlocked = [{ state: "in_flight", sequence: 1, seconds: 100, backlogged: 1 }];
    const sample = {
      name: "C",
      redelivered: 1,
      oldestPending: null,
      retries: { nextMillis: 20_000 },
      deadLetterProblem: "",
      keyOrder: { limit: "", longestBlocked },
      missed: [["max_msgs", 3]],
      settings: { ...settings, [setting]: isSet },
    } as unknown as ConsumerSample;
    const findings = [...checkConsumer({ account: "A", name: "S" }, sample, 0)];
    expect(findings).toHaveLength(4);
    return findings.map((finding) => finding.advice).join("\n");
  };
  expect(adviceWith(false)).toMatch(advice);
  expect(adviceWith(true)).not.toMatch(advice);
});

test("a fair consumer that has reached a limit is reported", () => {
  const sample = {
    name: "C",
    oldestPending: null,
    deadLetterProblem: "",
    fairLimit: "500000 keys are in use",
  } as unknown as ConsumerSample;
  expect([...checkConsumer({ account: "A", name: "S" }, sample, 0)]).toMatchObject([
    { check: "key_order_limit", problem: expect.stringContaining("500000 keys are in use") },
  ]);
});
