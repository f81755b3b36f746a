// Sends each operation to a tiered stream and then to its oracle, and compares the results. The
// oracle is a local stream on a standalone server that suffers no faults. Requests are repeated
// until they have a definite answer; "not found" is definite.

import { isStatus, type Received } from "../host/simulated-client.ts";
import { localReplicas } from "../streams/support/replica-comparison.ts";
import { succeeded } from "../streams/support/stored-files.ts";
import type { StreamCluster } from "../streams/support/stream-cluster.ts";
import { StreamHistory } from "./stream-history.ts";
import type { TierFaults } from "./tier-faults.ts";

export const oracleServer = 3;

/** Which stream a request goes to: the tiered one, or the one on this server. */
export type Side = "tiered" | number;

export interface Publication {
  readonly subject: string;
  readonly headers: string;
  readonly body: string;
}

/** The fields of API responses that the simulation reads. */
export interface ApiResponse {
  readonly error?: {
    readonly code: number;
    readonly err_code: number;
    readonly description: string;
  };
  readonly seq?: number;
  readonly duplicate?: boolean;
  readonly num_pending?: number;
  readonly message?: object;
  readonly state?: {
    readonly first_seq: number;
    readonly last_seq: number;
    readonly deleted?: readonly number[];
  };
  readonly done?: boolean;
  readonly restore?: string;
}

const patienceMillis = 90_000;
const retryMillis = 200;
const consumerStallMillis = 3000;
const streamNotFound = 10_059;
const deleteFailed = 10_057;

/** The two streams store a message at different times. */
function withoutTimes(value: unknown): string {
  return JSON.stringify(value ?? null).replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, "");
}

export function expectSame(what: string, tiered: unknown, oracle: unknown): void {
  const [one, other] = [withoutTimes(tiered), withoutTimes(oracle)];
  if (one !== other) {
    const from = Math.max(0, [...one].findIndex((sign, at) => sign !== other[at]) - 200);
    const [got, wanted] = [one, other].map((text) => text.slice(from, from + 600));
    throw new Error(`${what} differs:\n   found ${got}\nexpected ${wanted}`);
  }
}

function isDefinite({ error }: ApiResponse): boolean {
  if (error?.err_code === deleteFailed) {
    return /found|EOF/.test(error.description);
  }
  return error === undefined || (error.code < 500 && error.err_code !== streamNotFound);
}

export class StreamPair {
  /** Of the oracle since it was last created. */
  history: StreamHistory = new StreamHistory();
  readonly #cluster: StreamCluster;
  readonly #faults: TierFaults;
  readonly #consumerPrefix: string;
  #consumers = 0;

  /** A restored stream may have the consumers of another pair, so each needs names of its own. */
  constructor(cluster: StreamCluster, faults: TierFaults, consumerPrefix = "C") {
    this.#consumerPrefix = consumerPrefix;
    this.#cluster = cluster;
    this.#faults = faults;
  }

  async api(
    side: Side,
    subject: string,
    body: object | null = null,
    accepts: (response: ApiResponse) => boolean = isDefinite,
  ): Promise<ApiResponse> {
    return await this.#request(
      side,
      `$JS.API.${subject}`,
      body ? JSON.stringify(body) : "",
      "",
      accepts,
    );
  }

  async succeed(side: Side, subject: string, body: object | null = null): Promise<ApiResponse> {
    return await this.api(side, subject, body, ({ error }) => error === undefined);
  }

  async deleteStream(side: Side): Promise<void> {
    this.history = side === oracleServer ? new StreamHistory() : this.history;
    await this.api(
      side,
      "STREAM.DELETE.S",
      null,
      ({ error }) => error === undefined || error.err_code === streamNotFound,
    );
  }

  /**
   * Returns the oracle's response. That of the tiered stream may be the response to a retry, so the
   * states are compared instead.
   */
  async change(subject: string, body: object): Promise<ApiResponse> {
    await this.api("tiered", subject, body);
    const response = await this.api(oracleServer, subject, body);
    await this.compareState();
    return response;
  }

  /**
   * Retries may reorder the messages. The oracle gets them in the order in which they were stored,
   * which is also returned.
   */
  async publish(messages: readonly Publication[]): Promise<readonly Publication[]> {
    const stored = await Promise.all(
      messages.map(async (one) => ({ one, seq: await this.#store("tiered", one) })),
    );
    stored.sort((one, other) => one.seq - other.seq);
    const sequences = await this.#storeInOracle(stored.map(({ one }) => one));
    expectSame(
      "the sequences of a publish",
      stored.map(({ seq }) => seq),
      sequences,
    );
    return stored.map(({ one }) => one);
  }

  /**
   * A message without an ID cannot be sent twice. The sequence of the message after it shows
   * whether it was stored. Returns the stored messages.
   */
  async publishOnce(plain: Publication, next: Publication): Promise<readonly Publication[]> {
    const last = (await this.succeed(oracleServer, "STREAM.INFO.S")).state?.last_seq ?? 0;
    const reply = await this.#cluster
      .client(this.#faults.reachable)
      .request(plain.subject, plain.body);
    const isAcknowledged = reply !== null && succeeded(reply) !== null;
    const isStored = (await this.#store("tiered", next)) > last + 1 || isAcknowledged;
    const stored = isStored ? [plain, next] : [next];
    await this.#storeInOracle(stored);
    await this.compareState();
    return stored;
  }

  async compareState(): Promise<void> {
    this.#recordOracle();
    const request = { deleted_details: true, subjects_filter: ">" };
    const stateOf = async (side: Side): Promise<object> => ({
      ...(await this.succeed(side, "STREAM.INFO.S", request)).state,
      consumer_count: 0,
    });
    expectSame("the state", await stateOf("tiered"), await stateOf(oracleServer));
  }

  async compareGet(request: object): Promise<void> {
    const get = async (side: Side): Promise<unknown> => {
      const { message, error } = await this.api(side, "STREAM.MSG.GET.S", request);
      return message ?? error;
    };
    expectSame("a get", await get("tiered"), await get(oracleServer));
  }

  /** Any replica may answer, so the result counts only if all replicas were current throughout. */
  async compareDirectGet(request: object): Promise<void> {
    const faults = this.#faults;
    const isBatch = "batch" in request || "multi_last" in request;
    const get = (side: Side): Promise<readonly Received[] | null> =>
      this.#cluster
        .client(this.#serverOf(side))
        .requestMany(
          "$JS.API.DIRECT.GET.S",
          JSON.stringify(request),
          (one) => !isBatch || isStatus(one),
        );
    await this.#cluster.pause(150);
    const { disruptions } = faults;
    const states = faults.replicas.map(
      ([, { store }]) => `${store.state.lastSequence} ${store.state.messages}`,
    );
    const replies = await get("tiered");
    const shown = (all: readonly Received[] | null): unknown =>
      all?.map(({ headers, body }) => headers + body);
    if (replies === null || /^NATS\/1\.0 5/.test(replies.at(-1)?.headers ?? "")) {
      faults.count("direct get unavailable");
    } else if (disruptions === faults.disruptions && new Set(states).size === 1) {
      expectSame("a direct get", shown(replies), shown(await get(oracleServer)));
      faults.count("direct get");
    }
  }

  async compareConsumer(config: object): Promise<void> {
    await this.consume("tiered", config, await this.consume(oracleServer, config));
  }

  /**
   * Reads all messages of a new consumer. Each delivery is checked against `expected` by its
   * consumer sequence, so that a skipped message is told apart from a delivery that a crash has
   * lost. After such a loss, another consumer starts over.
   */
  async consume(
    side: Side,
    config: object,
    expected?: readonly string[],
  ): Promise<readonly string[]> {
    for (let tries = 0; tries < 25; tries++) {
      const name = `${this.#consumerPrefix}${++this.#consumers}`;
      const whole = { durable_name: name, ack_policy: "none", ...config };
      const created = await this.succeed(side, `CONSUMER.CREATE.S.${name}`, {
        stream_name: "S",
        config: whole,
      });
      const pending = created.num_pending ?? 0;
      expectSame("num_pending", pending, expected?.length ?? pending);
      const deliveries = await this.#pull(side, name, pending);
      for (const [at, delivery] of deliveries) {
        expectSame(`delivery ${at + 1} of ${name}`, delivery, expected ? expected[at] : delivery);
      }
      await this.api(side, `CONSUMER.DELETE.S.${name}`);
      if (deliveries.size === pending) {
        return [...deliveries.values()];
      }
    }
    throw new Error("no consumer receives all messages");
  }

  /** Returns the deliveries by their position, from 0. */
  async #pull(side: Side, name: string, count: number): Promise<ReadonlyMap<number, string>> {
    const client = this.#cluster.client(this.#serverOf(side));
    const deliveries = new Map<number, string>();
    const complete = Promise.withResolvers<void>();
    using _ = client.subscribe(`read.${name}`, (message) => {
      if (!isStatus(message)) {
        const [sequence, position] = message.reply.split(".").slice(-4);
        deliveries.set(
          Number(position) - 1,
          `${sequence} ${message.subject} ${message.headers}${message.body}`,
        );
      }
      if (deliveries.size >= count) {
        complete.resolve();
      }
    });
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.S.${name}`, `${count + 1}`, `read.${name}`);
    for (let before = -1; deliveries.size > before && deliveries.size < count;) {
      before = deliveries.size;
      await Promise.race([complete.promise, this.#cluster.pause(consumerStallMillis)]);
    }
    return deliveries;
  }

  /**
   * Sends one message at a time, so that the history has the state after each. Returns the
   * sequences.
   */
  async #storeInOracle(messages: readonly Publication[]): Promise<readonly number[]> {
    const sequences: number[] = [];
    for (const one of messages) {
      const sequence = await this.#store(oracleServer, one);
      sequences.push(sequence);
      this.history.published(sequence, one.subject, one.headers, one.body);
      this.#recordOracle();
    }
    return sequences;
  }

  #recordOracle(): void {
    const oracle = localReplicas(this.#cluster, "S").get(oracleServer);
    if (oracle !== undefined) {
      this.history.record(oracle.store);
    }
  }

  /** Returns the message's sequence. */
  async #store(side: Side, { subject, body, headers }: Publication): Promise<number> {
    const isStored = ({ error }: ApiResponse): boolean => error === undefined;
    return (await this.#request(side, subject, body, headers, isStored)).seq ?? 0;
  }

  #serverOf(side: Side): number {
    return side === "tiered" ? this.#faults.reachable : side;
  }

  async #request(
    side: Side,
    subject: string,
    body: string,
    headers: string,
    accepts: (response: ApiResponse) => boolean,
  ): Promise<ApiResponse> {
    const { time } = this.#cluster.simulation;
    const end = time.monotonicMillis() + patienceMillis;
    let last = "no response";
    while (time.monotonicMillis() < end) {
      const reply = await this.#cluster
        .client(this.#serverOf(side))
        .request(subject, body, headers, 4000);
      if (reply !== null && reply.body !== "" && !(side === "tiered" && this.#faults.mayBeStale)) {
        const response: ApiResponse = JSON.parse(reply.body);
        if (accepts(response)) {
          return response;
        }
        last = reply.body;
      }
      await this.#cluster.pause(retryMillis);
    }
    throw new Error(`${subject} on the ${side} side: ${last}`);
  }
}
