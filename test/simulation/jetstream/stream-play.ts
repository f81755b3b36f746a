// Keeps the state shared by all participants in a simulated stream run: the clients' machine, the
// ledger and the event trace.

import { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedHost } from "../host/simulated-host.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import type { Simulation } from "../host/simulation.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";
import type { ConsumerPlan } from "./consumer-plans.ts";
import { StreamLedger } from "./stream-ledger.ts";
import type { StreamRules } from "./stream-rules.ts";

const traceLength = 200;

interface Consumer {
  readonly plan: ConsumerPlan;
  readonly ledger: ConsumerLedger;
}

export class StreamPlay {
  readonly simulation: Simulation;
  readonly random: SimulatedRandom;
  readonly rules: StreamRules;
  readonly ledger: StreamLedger;
  readonly consumers: Consumer[] = [];
  readonly trace: string[] = [];
  readonly #clients: SimulatedHost;
  readonly #server: string;
  readonly #ackedBy: Map<number, Set<string>> = new Map();
  /** Set once faults and publishing have stopped. */
  isCalm = false;
  /** Set once the stream and its consumers have been created. */
  isReady = false;
  /** Activity counters, used to check that the run did something. */
  readonly counts = { published: 0, batches: 0, consumed: 0, lives: 0, reads: 0 };
  /** The control messages that push consumers sent. */
  readonly said = { heartbeats: 0, flowControl: 0 };

  constructor(simulation: Simulation, rules: StreamRules, clients: SimulatedHost, server: string) {
    this.simulation = simulation;
    this.random = simulation.random.fork();
    this.rules = rules;
    this.ledger = new StreamLedger(rules, () => this.now);
    this.#clients = clients;
    this.#server = server;
  }

  /** Flow control starts when a megabyte is in flight. */
  get longestPadding(): number {
    const hasFlowControl = this.consumers.some(({ plan }) => plan.hasFlowControl);
    return hasFlowControl && this.rules.maxBytes < 0 ? 30_000 : 5000;
  }

  get now(): number {
    return this.simulation.time.monotonicMillis();
  }

  connect(name: string): SimulatedClient {
    const { network, timers } = this.#clients;
    const server = { host: this.#server, port: 4222 };
    return new SimulatedClient(name, { network, timers, server });
  }

  sleep(millis: number): Promise<void> {
    return new Promise((resolve) => {
      this.simulation.time.after(millis, resolve);
    });
  }

  note(text: string): void {
    this.trace.push(`${this.now} ${text}`);
    if (this.trace.length > traceLength) {
      this.trace.shift();
    }
  }

  /** Retries the request until it succeeds or is no longer needed. */
  async insist(
    client: SimulatedClient,
    subject: string,
    body: string,
    isVain: () => boolean = () => false,
  ): Promise<void> {
    while (!isVain()) {
      const answer = await client.request(subject, body);
      if (answer !== null && answer.body !== "" && !answer.body.includes('"error"')) {
        return;
      }
      this.note(`${subject}: ${answer?.body ?? "no answer"}`);
      await this.sleep(100);
    }
  }

  /**
   * Records an acknowledgement. With interest or work-queue retention, the last one that is needed
   * may remove the message.
   */
  acking(name: string, sequence: number): void {
    const names = this.#ackedBy.get(sequence) ?? new Set();
    this.#ackedBy.set(sequence, names.add(name));
    const isDone = this.consumers.every(
      ({ plan }) => plan.ackPolicy === "none" || names.has(plan.name),
    );
    if (this.rules.retention !== "limits" && isDone) {
      this.ledger.done(sequence);
    }
  }

  /** Resets the ledgers, because memory storage is lost with the process. */
  forget(): void {
    this.isReady = false;
    this.ledger.forget();
    this.#ackedBy.clear();
    for (const { ledger } of this.consumers) {
      ledger.forget();
    }
  }
}
