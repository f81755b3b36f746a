// Compares pull consumers with a simple model, and with a replica, over random sequences of
// publishes, pulls, acknowledgements, timeouts, removals and restarts. A failure reports its seed.

import { expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import type { JobQueue } from "../../../../src/base/scheduler.ts";
import { nanosPerMilli } from "../../../../src/base/time-units.ts";
import type { ConsumerConfig } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import { withConsumerDefaults } from "../../../../src/jetstream/consumer/config/consumer-defaults.ts";
import { Consumer } from "../../../../src/jetstream/consumer/consumer.ts";
import type { ConsumerDeps } from "../../../../src/jetstream/consumer/consumer-deps.ts";
import { InterestWatch } from "../../../../src/jetstream/consumer/receive/interest-watch.ts";
import { SharedWindows } from "../../../../src/jetstream/consumer/receive/shared-window.ts";
import type { StateClock } from "../../../../src/jetstream/consumer/state/consumer-state.ts";
import { consumerFailover } from "../../../../src/jetstream/failover/pulls/consumer-failover.ts";
import { ConsumerReplica } from "../../../../src/jetstream/replica/consumer-replica.ts";
import { ConsumerRecorder } from "../../../../src/jetstream/replica/log/consumer-recorder.ts";
import { readEntry } from "../../../../src/jetstream/replica/log/entry-reader.ts";
import { MemoryJournal } from "../../../../src/jetstream/store/memory/memory-stores.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { consumerDifference } from "../../../support/jetstream/consumer-difference.ts";
import { FakeAccountClient, type Heard } from "../../../support/jetstream/fake-account-client.ts";
import { FakeStream } from "../../../support/jetstream/fake-stream.ts";
import { journalAndLog } from "../../../support/jetstream/followed-consumer-store.ts";
import { ledgerEntry } from "../../../support/jetstream/ledger-entry.ts";
import { seeds } from "../../../support/seeds.ts";
import { CountingRandom, KeptLog } from "../../broker/broker-rig.ts";
import { plainConfig } from "../stream/stream-rig.ts";
import { ConsumerModel, type ModelRules } from "./consumer-model.ts";
import { askedConfig, noConsumerLimits } from "./consumer-rig.ts";

const steps = 60;
/** The number of steps between comparisons with the replica. */
const replicaSteps = 20;
const subjects = ["a", "b", "c"];

/** The mulberry32 random generator. */
class Chance {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  below(bound: number): number {
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) % bound;
  }

  isOneIn(count: number): boolean {
    return this.below(count) === 0;
  }

  pick<T>(from: readonly T[]): T {
    return from[this.below(from.length)] as T;
  }
}

function rulesBy(chance: Chance): ModelRules {
  const ackPolicy = chance.pick(["explicit", "explicit", "explicit", "all", "none"] as const);
  const backoffMillis = ackPolicy === "explicit" && chance.isOneIn(3) ? [700, 1900] : [];
  return {
    ackPolicy,
    waitMillis: backoffMillis[0] ?? 1500,
    backoffMillis,
    maxDeliver: backoffMillis.length > 0 ? 3 : chance.pick([-1, -1, 1, 2]),
    maxAckPending: ackPolicy === "none" ? 0 : chance.pick([1, 3, 8]),
    maxWaiting: chance.pick([1, 3, 10]),
    filter: chance.isOneIn(2) ? null : "b",
  };
}

function configBy(rules: ModelRules): ConsumerConfig {
  const filled = withConsumerDefaults(
    {
      ...askedConfig,
      ackPolicy: rules.ackPolicy,
      ackWaitNanos: BigInt(rules.waitMillis * nanosPerMilli),
      backoffNanos: rules.backoffMillis.map((millis) => BigInt(millis * nanosPerMilli)),
      maxDeliver: rules.maxDeliver,
      maxAckPending: rules.maxAckPending,
      maxWaiting: rules.maxWaiting,
      filterSubject: rules.filter ?? "",
    },
    plainConfig,
    noConsumerLimits,
    false,
  );
  if (!filled.ok) {
    throw new Error(filled.refusal.description);
  }
  return filled.value;
}

class Life {
  readonly #chance: Chance;
  readonly #time: SimulatedTime = new SimulatedTime();
  readonly #accountClient: FakeAccountClient = new FakeAccountClient();
  readonly #stream: FakeStream = new FakeStream(this.#accountClient, plainConfig);
  readonly #turns: JobQueue;
  readonly #rules: ModelRules;
  readonly #model: ConsumerModel;
  readonly #told: string[] = [];
  /** The reply subjects of the deliveries. */
  readonly #replies: string[] = [];
  readonly done: string[] = [];
  readonly #entries: ConsumerRecorder = new ConsumerRecorder(
    (entry) => this.#follow(entry),
    (name, ledger) => this.#follow(ledgerEntry(name, ledger)),
  );
  readonly #replica: ConsumerReplica;
  readonly #clock: StateClock;
  #journal: MemoryJournal;
  #consumer: Consumer;

  constructor(seed: number) {
    const time = this.#time;
    this.#clock = {
      get now(): number {
        return time.monotonicMillis();
      },
      get wallMillis(): number {
        return time.wallMillis();
      },
    };
    this.#replica = new ConsumerReplica("C", this.#stream, this.#clock, new Set());
    this.#chance = new Chance(seed);
    this.#turns = this.#time.scheduler.attach("delivery", () =>
      this.#time.endOfTurn(() => this.#turns.runTurn()),
    );
    this.#rules = rulesBy(this.#chance);
    this.#model = new ConsumerModel(this.#rules, this.#time.monotonicMillis());
    this.#accountClient.listen("in", (heard) => this.#hear(heard));
    this.#journal = this.#open(null);
    this.#consumer = this.#start();
    this.done.push(JSON.stringify(this.#rules));
  }

  /** Runs one step. Returns how the consumer differs from the model, or null if they match. */
  step(): string | null {
    const [name, act] = this.#chance.pick(this.#acts);
    this.done.push(`${name} ${act()}`);
    this.#time.turn();
    const { delivered, ackFloor, ...rest } = this.#consumer.status();
    const status = JSON.stringify({
      delivered: [delivered.consumerSequence, delivered.streamSequence],
      floor: [ackFloor.consumerSequence, ackFloor.streamSequence],
      ackPending: rest.ackPending,
      redelivered: rest.redelivered,
      pending: rest.pending,
      waiting: rest.waiting,
    });
    const told = this.#told.splice(0).join(", ");
    const expected = this.#model.told.splice(0).join(", ");
    const isSame = status === this.#model.status && told === expected;
    return isSame
      ? null
      : `${this.done.join("\n")}\nis:     ${status} ${told}\nshould: ${this.#model.status} ${expected}`;
  }

  /** Returns how the replica differs from the consumer, or null if they match. */
  replicaDifference(): string | null {
    this.#entries.flush();
    const found = consumerDifference(this.#consumer, this.#replica, this.#clock);
    return found && `${this.done.join("\n")}\nits replica: ${found}`;
  }

  readonly #acts: readonly (readonly [string, () => string])[] = [
    ["store", (): string => this.#store()],
    ["store", (): string => this.#store()],
    ["pull", (): string => this.#pull()],
    ["pull", (): string => this.#pull()],
    ["ack", (): string => this.#acknowledge()],
    ["ack", (): string => this.#acknowledge()],
    ["advance", (): string => this.#advance()],
    ["rare", (): string => this.#rare()],
  ];

  #store(): string {
    const stored = Array.from({ length: 1 + this.#chance.below(4) }, () =>
      this.#chance.pick(subjects),
    );
    for (const subject of stored) {
      this.#stream.add(subject, this.#time.wallMillis() * 1000);
      this.#model.store(subject);
    }
    this.#stream.show();
    this.#model.sync();
    return stored.join("");
  }

  #pull(): string {
    const batch = 1 + this.#chance.below(5);
    const noWait = this.#chance.isOneIn(3);
    // The fraction keeps an expiry from coinciding with another deadline.
    const expires = this.#chance.isOneIn(2) ? 0 : 300.25 + 100 * this.#chance.below(30);
    const wanted = { batch, no_wait: noWait, expires: expires * nanosPerMilli };
    this.#accountClient.arrive("$JS.API.CONSUMER.MSG.NEXT.S.C", JSON.stringify(wanted), "in");
    this.#model.pull(batch, noWait, expires);
    return JSON.stringify(wanted);
  }

  #acknowledge(): string {
    if (this.#replies.length === 0) {
      return "nothing";
    }
    const recent = this.#replies.slice(this.#chance.isOneIn(4) ? 0 : -8);
    const reply = this.#chance.pick(recent);
    const [, , , , deliveries = 0, stream = 0, consumer = 0] = reply.split(".").map(Number);
    const verb = this.#chance.pick(["", "+ACK", "+ACK", "-NAK", "-NAK", "+WPI", "+TERM"]);
    const isLater = verb === "-NAK" && this.#chance.isOneIn(2);
    const delay = isLater ? 100 + this.#chance.below(40) * 100 : null;
    const body = delay === null ? verb : `-NAK {"delay": ${delay * nanosPerMilli}}`;
    this.#accountClient.arrive(reply, body);
    this.#time.turn();
    if (this.#rules.ackPolicy !== "none") {
      if (verb === "-NAK") {
        this.#model.nak(stream, deliveries, delay);
      } else if (verb === "+WPI") {
        this.#model.progress(stream);
      } else {
        this.#model.ack(stream, consumer);
      }
    }
    return `${body} ${stream}`;
  }

  #advance(): string {
    const millis = 10 + this.#chance.below(1500);
    this.#time.advance(millis);
    this.#model.advance(millis);
    return String(millis);
  }

  #rare(): string {
    switch (this.#chance.below(5)) {
      case 0:
        return this.#restart();
      case 1: {
        const last = this.#stream.store.state.lastSequence;
        const sequence = 1 + this.#chance.below(last + 1);
        this.#entries.flush();
        this.#stream.remove(sequence);
        this.#model.remove(sequence);
        return `remove ${sequence}`;
      }
      default:
        return "nothing";
    }
  }

  #restart(): string {
    void this.#consumer.stop();
    this.#time.turn();
    this.#journal = this.#open(this.#journal.contents);
    this.#consumer = this.#start();
    this.#model.restart();
    // Fire the timers that became due meanwhile.
    this.#time.advance(2);
    this.#model.advance(2);
    return "restart";
  }

  #open(recovered: MemoryJournal["contents"]): MemoryJournal {
    return new MemoryJournal({
      keeps: true,
      recovered,
      onWritten: (journal) => this.#time.endOfTurn(() => journal.settle()),
    });
  }

  #start(): Consumer {
    const time = this.#time;
    const deps: ConsumerDeps = {
      stream: this.#stream,
      config: configBy(this.#rules),
      name: "C",
      createdNanos: 0n,
      openStore: journalAndLog(this.#journal, this.#entries),
      clock: time,
      timers: time,
      random: new CountingRandom(),
      isAudited: true,
      log: new KeptLog(),
      turns: this.#turns,
      writeLater: (write) => this.#turns.add("write", write),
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
    const consumer = new Consumer(deps, consumerFailover);
    atOnce(consumer.recover());
    consumer.start();
    consumer.whenDurable(() => undefined);
    time.turn();
    return consumer;
  }

  #follow(bytes: Uint8Array): void {
    const entry = readEntry(bytes);
    if (entry?.kind !== "consumer" || !this.#replica.apply(entry.change, entry.bytes)) {
      throw new Error(`an entry cannot be applied: ${bytes.toHex()}`);
    }
  }

  #hear({ reply, headers }: Heard): void {
    if (headers === "") {
      const [, , , , deliveries, stream, consumer, , pending] = reply.split(".");
      this.#told.push(`${deliveries}.${stream}.${consumer}.${pending}`);
      this.#replies.push(reply);
      return;
    }
    const text = headers.slice("NATS/1.0 ".length, headers.indexOf("\r\n"));
    const left = /Nats-Pending-Messages: (\d+)/.exec(headers)?.[1];
    this.#told.push(left === undefined ? text : `${text} ${left}`);
  }
}

function differenceOf(seed: number): string | null {
  const life = new Life(seed);
  for (let step = 0; step < steps; step++) {
    const isCompared = step % replicaSteps === replicaSteps - 1;
    const difference = life.step() ?? (isCompared ? life.replicaDifference() : null);
    if (difference !== null) {
      return `seed ${seed}, step ${step}\n${difference}`;
    }
  }
  return null;
}

test("a consumer behaves like its model", () => {
  for (const seed of seeds(600)) {
    expect(differenceOf(seed)).toBeNull();
  }
}, 120_000);
