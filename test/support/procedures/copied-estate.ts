// Models one seed's streams: an origin, and on the hub a chain of two mirrors, a queue and a bucket
// that copy it. The model knows which messages are due at each copy.

import assert from "node:assert/strict";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { CheckedCopy, type Message, pullMillis } from "./checked-copy.ts";
import { becomesTrue, type Session } from "./session.ts";

/** "partner" is a second account on the hub, which exports its consumer API. */
export type Place = "hub" | "edge" | "partner";

export interface Location {
  readonly place: Place;
  readonly name: string;
}

export interface EstateDeps {
  readonly sessions: Readonly<Record<Place, Session>>;
  readonly replicas: number;
  /** How long a copy may take to receive the messages that are due. */
  readonly maxWaitMillis: number;
  /** Receives every step and every fault. */
  log(line: string): void;
}

export const allKeys: readonly [string, ...string[]] = ["a", "b", "c", "ü"];
export const subjects: readonly string[] = ["orders.*"];

export class CopiedEstate {
  readonly seed: number;
  readonly dice: Dice;
  readonly sessions: EstateDeps["sessions"];
  readonly replicas: number;
  readonly origin: Location;
  /** A work queue can have only one copy. */
  readonly isQueue: boolean;
  readonly sources: CheckedCopy[] = [];
  /** The first one mirrors the origin, and the second one mirrors the first. */
  readonly mirrors: CheckedCopy[] = [];
  /** The origin's current history. */
  history: readonly Message[] = [];
  edgeDomain = "edge";
  hasFailed = false;
  readonly #log: EstateDeps["log"];
  readonly #maxWaitMillis: number;
  #procedure = "";
  #isAborted = false;
  #published = 0;

  constructor(seed: number, { sessions, replicas, maxWaitMillis, log }: EstateDeps) {
    this.seed = seed;
    this.#log = (line) => log(`[${seed}] ${line}`);
    this.dice = new Dice(hashOf(`procedures ${seed}`));
    this.sessions = sessions;
    this.replicas = replicas;
    this.#maxWaitMillis = maxWaitMillis;
    this.origin = {
      place: this.dice.pick<Place>(["edge", "edge", "edge", "hub", "partner"]),
      name: "ORDERS",
    };
    this.isQueue = this.dice.onceIn(6);
  }

  get lastSequence(): number {
    return this.history.at(-1)?.sequence ?? 0;
  }

  /** A failed request ends the sequence, because the model no longer knows the streams' state. */
  async perform(procedure: string, action: (estate: CopiedEstate) => Promise<void>): Promise<void> {
    if (!this.#isAborted) {
      this.#procedure = procedure;
      this.#log(`--- ${procedure}`);
      await action(this).catch((failure: Error) => {
        this.#isAborted = true;
        this.#fail(failure.message);
      });
    }
  }

  #fail(fault: string): void {
    this.hasFailed = true;
    this.#log(`FAILED to ${this.#procedure}: ${fault}`);
  }

  async setUp(): Promise<void> {
    const { dice } = this;
    await this.createOrigin(1);
    const queue = { name: "JOBS", retention: dice.pick(["workqueue", "interest", "limits"]) };
    const bucket = { name: "LATEST", max_msgs_per_subject: 1 };
    for (const config of this.isQueue ? [queue] : [queue, bucket]) {
      const copy = await this.#createCopy(
        { ...config, subjects: [config.name] },
        allKeys.slice(0, dice.between(1, 4)),
      );
      this.sources.push(copy);
      await this.point(copy, this.origin);
    }
    if (!this.isQueue) {
      await this.createMirror(0);
      await this.createMirror(1);
    }
    await this.work();
  }

  /** Sends a request about a stream. A configuration gets the name and the number of replicas. */
  async send(verb: string, { place, name }: Location, settings?: object): Promise<void> {
    this.#log(`${place}: ${verb} ${name} ${JSON.stringify(settings) ?? ""}`);
    const config = settings && { name, num_replicas: this.replicas, ...settings };
    await this.sessions[place].api(`STREAM.${verb}.${name}`, config);
  }

  createOrigin(firstSequence: number): Promise<void> {
    this.history = [];
    const retention = this.isQueue ? "workqueue" : "limits";
    return this.send("CREATE", this.origin, {
      subjects,
      retention,
      ...(firstSequence > 1 && { first_seq: firstSequence }),
    });
  }

  /** Creates a mirror of the chain, after deleting it if it exists. */
  async createMirror(index: 0 | 1): Promise<void> {
    const name = index === 0 ? "MIRROR" : "CHAINED";
    if (this.mirrors[index] !== undefined) {
      await this.send("DELETE", { place: "hub", name });
    }
    const isFiltered = index === 1 && this.dice.onceIn(3);
    const mirror = {
      ...(index === 0 ? this.reference(this.origin, "hub") : { name: "MIRROR" }),
      ...(isFiltered && { filter_subject: "orders.b" }),
    };
    const copy = await this.#createCopy({ name, mirror }, isFiltered ? ["b"] : allKeys);
    copy.expect(this.history);
    this.mirrors[index] = copy;
  }

  async #createCopy(config: CheckedCopy["config"], keys: readonly string[]): Promise<CheckedCopy> {
    const { name } = config;
    await this.send("CREATE", { place: "hub", name }, config);
    await this.sessions.hub.api(`CONSUMER.CREATE.${name}.worker`, {
      stream_name: name,
      config: { durable_name: "worker", ack_policy: "explicit", ack_wait: 5e9 },
    });
    return new CheckedCopy(config, keys);
  }

  /** Returns how a mirror or source at `reader` names a stream. */
  reference({ place, name }: Location, reader: Place): object {
    const external = {
      hub: { api: "$JS.hub.API" },
      edge: { api: `$JS.${this.edgeDomain}.API` },
      partner: { api: "partner.API", deliver: "copies" },
    }[place];
    return place === reader ? { name } : { name, external };
  }

  /** Configures the copy's keys and start, in one of the forms that select the same messages. */
  point(copy: CheckedCopy, origin: Location): Promise<void> {
    const source = {
      ...this.reference(origin, "hub"),
      ...(copy.start > 0 && { opt_start_seq: copy.start }),
    };
    const filters = copy.keys.map((key) => `orders.${key}`);
    let sources: object[] = [
      { ...source, subject_transforms: filters.map((src) => ({ src, dest: src })) },
    ];
    if (filters.length === 0 || this.dice.onceIn(3)) {
      sources =
        filters.length === allKeys.length
          ? [source]
          : filters.map((filter) => ({ ...source, filter_subject: filter }));
    }
    return this.send(
      "UPDATE",
      { place: "hub", name: copy.config.name },
      { ...copy.config, sources },
    );
  }

  /** Ends with a message for every key, which a copy receives after any that it repeats. */
  async publish({ place, name }: Location = this.origin): Promise<void> {
    const { dice } = this;
    const messages: Message[] = [];
    await this.sessions[place].untilStored(name, 0);
    // A long history has more messages than a copy remembers.
    for (const key of [
      ...dice.many(0, dice.onceIn(25) ? 300 : 8, () => dice.pick(allKeys)),
      ...allKeys,
    ]) {
      this.#published += 1;
      const body = `${key}${this.#published}`;
      const { stream, seq } = await this.sessions[place].request(`orders.${key}`, body);
      assert.equal(stream, name);
      messages.push({ key, body, sequence: seq });
    }
    const ends = [messages[0], messages.at(-1)].map((one) => `${one?.body} at ${one?.sequence}`);
    this.#log(`${place}: ${name} stored ${ends.join(" to ")}`);
    this.history = [...this.history, ...messages];
    for (const copy of [...this.sources, ...this.mirrors]) {
      copy.expect(messages);
    }
  }

  /** Runs the workers until they have everything that is due, and checks what they received. */
  async settle(copies: readonly CheckedCopy[] = [...this.sources, ...this.mirrors]): Promise<void> {
    const { hub } = this.sessions;
    const isSettled = (): boolean => !copies.some(({ isWaiting }) => isWaiting);
    for (let waited = 0; waited < this.#maxWaitMillis && !isSettled(); waited += pullMillis) {
      for (const copy of copies.filter(({ isWaiting }) => isWaiting)) {
        copy.pull(await hub.client());
      }
      await becomesTrue(hub.host, isSettled, pullMillis);
    }
    for (const copy of copies) {
      const fault = copy.check();
      if (fault !== null) {
        this.#fail(`${copy.config.name}: ${fault}`);
      }
    }
  }

  async work(): Promise<void> {
    await this.publish();
    await this.settle();
  }

  /** Records that the origin has returned to an earlier history, and will use sequences again. */
  rewind(history: readonly Message[]): void {
    this.history = history;
    for (const mirror of this.mirrors) {
      mirror.hasOriginSequences = false;
    }
  }
}
