// Tests consumers with large numbers of waiting requests, full receivers and idle consumers.

import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { type JobQueue, shares } from "../../../../src/base/scheduler.ts";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import { Consumer } from "../../../../src/jetstream/consumer/consumer.ts";
import type { ConsumerDeps } from "../../../../src/jetstream/consumer/consumer-deps.ts";
import { InterestWatch } from "../../../../src/jetstream/consumer/receive/interest-watch.ts";
import { SharedWindows } from "../../../../src/jetstream/consumer/receive/shared-window.ts";
import { noConsumerStore } from "../../../../src/jetstream/consumer/state/consumer-store.ts";
import { consumerFailover } from "../../../../src/jetstream/failover/pulls/consumer-failover.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { FakeAccountClient } from "../../../support/jetstream/fake-account-client.ts";
import { FakeStream } from "../../../support/jetstream/fake-stream.ts";
import { CountingRandom, KeptLog } from "../../broker/broker-rig.ts";
import { plainConfig } from "../stream/stream-rig.ts";
import { ConsumerRig, seconds } from "./consumer-rig.ts";

const second = 1_000_000_000;
const config = new ConsumerRig().settled({ maxWaiting: 10_000, maxAckPending: -1 });

class Small {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly accountClient: FakeAccountClient = new FakeAccountClient();
  readonly stream: FakeStream = new FakeStream(this.accountClient, plainConfig);
  readonly turns: JobQueue = this.time.scheduler.attach("delivery", () =>
    this.time.endOfTurn(() => this.turns.runTurn()),
  );
  readonly consumer: Consumer;

  constructor(changes: Partial<ConsumerConfig> = {}) {
    const { time } = this;
    const deps: ConsumerDeps = {
      stream: this.stream,
      config: { ...config, ...changes },
      name: "C",
      createdNanos: 0n,
      openStore: () => noConsumerStore,
      clock: time,
      timers: time,
      random: new CountingRandom(),
      log: new KeptLog(),
      turns: this.turns,
      writeLater: (write) => this.turns.add("write", write),
      interests: new InterestWatch(),
      windows: new SharedWindows(),
      settings: {
        domain: "",
        accountHash: "",
        namesDomainInAcks: false,
        maxPayload: 1024,
        apiLevel: 4,
      },
      events: { advise: () => undefined, onInactive: () => undefined, onFailed: () => undefined },
    };
    this.consumer = new Consumer(deps, consumerFailover);
    atOnce(this.consumer.recover());
    this.consumer.start();
    this.consumer.whenDurable(() => undefined);
    time.turn();
  }

  pull(wanted: Readonly<Record<string, unknown>>, reply: string): void {
    this.accountClient.arrive("$JS.API.CONSUMER.MSG.NEXT.S.C", JSON.stringify(wanted), reply);
  }

  add(count: number): void {
    for (let at = 0; at < count; at++) {
      this.stream.add("s.a", this.time.wallMillis() * 1000);
    }
    this.stream.show();
  }
}

test("ten thousand waiting pull requests are each served once, and all expire on time", () => {
  const small = new Small();
  let messages = 0;
  const statuses: Map<string, number> = new Map();
  for (let at = 0; at < 10_000; at++) {
    small.accountClient.listen(`in.${at}`, ({ headers }) => {
      const status = headers.slice(0, headers.indexOf("\r\n"));
      messages += headers === "" ? 1 : 0;
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
    });
    small.pull({ batch: 2, expires: 10 * second + at * 100_000 }, `in.${at}`);
  }
  small.accountClient.listen("more", ({ headers }) => statuses.set(headers, 1));
  small.pull({ batch: 1, expires: second }, "more");
  expect(small.consumer.status().waiting).toBe(10_000);
  expect([...statuses.keys()]).toEqual(["NATS/1.0 409 Exceeded MaxWaiting\r\n\r\n"]);
  expect(small.time.armedCount).toBe(1);
  small.add(10_000);
  small.time.turn();
  expect(messages).toBe(10_000);
  small.time.advance(12_000);
  expect(statuses.get("NATS/1.0 408 Request Timeout")).toBe(10_000);
  expect(small.consumer.status()).toMatchObject({ waiting: 0, ackPending: 10_000 });
}, 60_000);

test("a consumer's work per turn is bounded and continues in the next turn", () => {
  const small = new Small();
  let messages = 0;
  small.accountClient.listen("in", () => {
    messages++;
  });
  small.add(3000);
  small.pull({ batch: 3000, expires: second }, "in");
  expect(messages).toBe(1024);
  small.turns.runTurn();
  expect(messages).toBe(2048);
  small.time.turn();
  expect(messages).toBe(3000);
});

test("the work per turn is bounded by messages scanned, however few match", () => {
  const small = new Small({ filterSubjects: ["*.rare"] });
  const { store } = small.stream;
  const { time } = small;
  let looked = 0;
  let lookedBefore = 0;
  let messages = 0;
  // Each scanned message advances the clock by 0.01 ms.
  const next = store.next.bind(store);
  store.next = (filter, from, view): boolean => {
    const isFound = next(filter, from, view);
    looked += isFound ? view.sequence - from : 0;
    return isFound;
  };
  const monotonicMillis = time.monotonicMillis.bind(time);
  time.monotonicMillis = (): number => monotonicMillis() + looked / 100;
  for (let at = 0; at < 20_000; at++) {
    small.stream.add(at % 100 === 99 ? `s${at}.rare` : "s.often", time.wallMillis() * 1000);
  }
  small.stream.show();
  small.accountClient.listen("in", () => {
    messages++;
  });
  looked = 0;
  const perTurn: number[] = [];
  const look = (): void => {
    perTurn.push(looked - lookedBefore);
    lookedBefore = looked;
    if (messages < 200) {
      time.endOfTurn(look);
    }
  };
  small.pull({ batch: 500, expires: second }, "in");
  look();
  time.turn();
  expect(messages).toBe(200);
  expect(Math.max(...perTurn)).toBeLessThanOrEqual(shares.delivery.maxMillis * 100 + 100);
});

test("delivery to a backed-up subscriber pauses until it has buffer space", () => {
  const small = new Small();
  let messages = 0;
  small.accountClient.listen("in", () => {
    messages++;
    small.accountClient.isFull = messages % 10 === 0;
  });
  small.add(25);
  small.pull({ batch: 100, expires: 60 * second }, "in");
  small.time.turn();
  expect(messages).toBe(10);
  small.accountClient.makeRoom();
  small.time.turn();
  expect(messages).toBe(20);
  small.accountClient.makeRoom();
  small.time.turn();
  expect(messages).toBe(25);
});

test("an idle consumer arms no timer and is not notified of messages", () => {
  const small = new Small();
  small.add(10);
  expect(small.time.armedCount).toBe(0);
  expect(small.turns.isEmpty).toBe(true);
  expect(small.consumer.status().pending).toBe(10);
});

test("a stopped consumer leaves nothing behind", async () => {
  const small = new Small({
    deliverSubject: "to",
    maxWaiting: 0,
    idleHeartbeatNanos: seconds(1),
    flowControl: true,
    pauseUntilNanos: 1_900_000_000_000_000_000n,
    inactiveThresholdNanos: seconds(9),
  });
  small.accountClient.listen("to", () => undefined);
  small.add(5);
  small.time.advance(3000);
  await small.consumer.stop();
  expect(small.time.armedCount).toBe(0);
  expect(small.accountClient.arrive("$JS.API.CONSUMER.MSG.NEXT.S.C")).toBe(0);
  expect(small.accountClient.arrive("$JS.ACK.S.C.1.1.1.1.1")).toBe(0);
});
