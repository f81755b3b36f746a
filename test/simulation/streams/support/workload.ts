// What the workloads of a simulated run have in common. Clients are active only in bursts around
// each fault: an idle cluster is cheap to simulate, and only an idle server trims its Raft log down
// to a snapshot.

import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import type { StreamCluster } from "./stream-cluster.ts";

const reconnectMillis = 300;
const fillCount = 18;
const fillBytes: number = 64 * 1024;

export interface Workload {
  /** The stream that administrative faults act on. */
  readonly config: { readonly name: string };
  create(): Promise<void>;
  /** Runs the clients until the load ends. Throws as soon as one of them sees a violation. */
  run(): Promise<void>;
  /** Publishes more than a Raft log keeps, so that a server that is down needs a snapshot. */
  fill?(): Promise<void>;
  /** Deletes the stream and creates it again, with requests through this server. */
  recreate?(through: number): Promise<void>;
  /** Checks the final state after all faults are healed. */
  check(): Promise<void>;
}

export class Load {
  readonly cluster: StreamCluster;
  /** The number of servers that clients connect to. */
  readonly size: number;
  isOver = false;
  /** Added to the configuration of the log, queue and bucket workloads. */
  streamSettings: { readonly storage?: "memory" } = {};
  /**
   * Limits the clients' pauses. Only a leader with steady traffic delays its commit indexes and its
   * consumers' changes.
   */
  maxPauseMillis: number = Number.POSITIVE_INFINITY;
  /** The power cuts that hit the only copy of the workload's stream. */
  readonly unreplicatedPowerCuts: { readonly millis: number; readonly lastSequence: number }[] = [];
  /**
   * A fault has delayed messages, so clients of different servers may receive them in another order
   * than they were sent.
   */
  mayDelayMessages = false;
  /** Some servers are at the end of a long or thin line, which has the same effect. */
  hasLine = false;
  /**
   * A server's monotonic clock has stood still, which voids the guarantees that rest on a lease.
   */
  hasClockStopped = false;
  /**
   * The server that may not know yet that another leader has replaced it. Its info responses can be
   * out of date.
   */
  unaware: number | null = null;
  #busyUntil = 0;
  #wake: PromiseWithResolvers<void> = Promise.withResolvers();

  constructor(cluster: StreamCluster, size: number) {
    this.cluster = cluster;
    this.size = size;
    for (let at = 0; at < size; at++) {
      cluster.client(at).reconnectMillis = reconnectMillis;
    }
  }

  /** Clients are active for this long from now. */
  burst(millis: number): void {
    const now = this.cluster.simulation.time.monotonicMillis();
    this.#busyUntil = Math.max(this.#busyUntil, now + millis);
    this.#wake.resolve();
    this.#wake = Promise.withResolvers();
  }

  end(): void {
    this.isOver = true;
    this.#wake.resolve();
  }

  /**
   * Pauses for up to `maxMillis`, then waits for a burst. Returns false when the load has ended.
   */
  async next(maxMillis: number): Promise<boolean> {
    const { random, time } = this.cluster.simulation;
    await this.cluster.pause(1 + random.below(Math.min(maxMillis, this.maxPauseMillis)));
    while (!this.isOver && time.monotonicMillis() > this.#busyUntil) {
      await this.#wake.promise;
    }
    return !this.isOver;
  }

  /** The client of a random server, preferring those that are connected. */
  anyClient(): SimulatedClient {
    const all = Array.from({ length: this.size }, (_, at) => this.cluster.client(at));
    const connected = all.filter(({ isConnected }) => isConnected);
    return this.cluster.simulation.random.pick(connected.length > 0 ? connected : all);
  }
}

/** Publishes numbered messages with a message id, and retries each until it is acknowledged. */
export class Publisher {
  /** Message ids by the sequence that acknowledged them. */
  readonly acknowledged: Map<number, string> = new Map();
  readonly #load: Load;
  readonly #subject: string;
  #count = 0;

  constructor(load: Load, subject: string) {
    this.#load = load;
    this.#subject = subject;
  }

  async run(): Promise<void> {
    const { random } = this.#load.cluster.simulation;
    let id = this.#nextId();
    while (await this.#load.next(120)) {
      if (await this.#try(id, random.isOne(4) ? 9000 : 0)) {
        id = this.#nextId();
      }
    }
  }

  async fill(): Promise<void> {
    const ids = Array.from({ length: fillCount }, () => this.#nextId());
    await Promise.all(ids.map((id) => this.#try(id, fillBytes)));
  }

  /** Throws unless the stream accepts one more message. */
  async publishLast(): Promise<void> {
    const id = this.#nextId();
    for (let tries = 0; tries < 60; tries++) {
      if (await this.#try(id, 0)) {
        return;
      }
      await this.#load.cluster.pause(500);
    }
    throw new Error(`no publish to ${this.#subject} is acknowledged after all faults were healed`);
  }

  #nextId(): string {
    this.#count++;
    return `m${this.#count}`;
  }

  async #try(id: string, padding: number): Promise<boolean> {
    const body = `${id}|${"x".repeat(padding)}`;
    const client = this.#load.anyClient();
    const reply = await client.request(this.#subject, body, `Nats-Msg-Id: ${id}\r\n`, 1000);
    const sequence = sequenceOf(reply);
    if (sequence > 0) {
      noteAcknowledged(this.acknowledged, sequence, id);
    }
    return sequence > 0;
  }
}

export function noteAcknowledged(all: Map<number, string>, sequence: number, id: string): void {
  const earlier = all.get(sequence) ?? id;
  if (earlier !== id) {
    throw new Error(`sequence ${sequence} was acknowledged for ${earlier} and for ${id}`);
  }
  all.set(sequence, id);
}

/** A message body without its padding. */
export function idOf(body: string): string {
  const end = body.indexOf("|");
  return end < 0 ? body : body.slice(0, end);
}

/** The sequence in a publish acknowledgement, or 0 if the reply is not one. */
export function sequenceOf(reply: Received | null): number {
  return Number(/"seq":\s*(\d+)/.exec(reply?.body ?? "")?.[1] ?? 0);
}

/** For `StreamCluster.ask`: the body of a successful API response. */
export function success(reply: Received | null): string | null {
  return reply === null || reply.body === "" || reply.body.includes('"error"') ? null : reply.body;
}
