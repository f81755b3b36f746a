// Generates a script of JetStream API requests and publishes from a seed. The script does not
// depend on the deployment that runs it, and all its durations are long enough that nothing
// expires.

import { mixedBytes } from "../../support/renaming/words.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";

export type Json = Record<string, unknown>;

export interface Publish {
  readonly subject: string;
  readonly body: string;
  /** "Name: value\r\n" lines. */
  readonly headers: string;
}

export type RequestStep =
  | { readonly kind: "request"; readonly subject: string; readonly body: Json | null }
  | { readonly kind: "create"; readonly stream: string; readonly config: Json }
  /** The patch is applied to the stream's current configuration. */
  | { readonly kind: "update"; readonly stream: string; readonly patch: Json };

export type Step =
  | RequestStep
  /** Sent without waiting for the acknowledgements in between. */
  | { readonly kind: "publish"; readonly messages: readonly Publish[] }
  /** Pulls up to `batch` messages and acknowledges the first `acks` of them. */
  | {
      readonly kind: "fetch";
      readonly consumer: string;
      readonly batch: number;
      readonly acks: number;
    }
  /**
   * In a cluster, changes the number of replicas and changes it back. That must change nothing
   * else.
   */
  | { readonly kind: "scale"; readonly stream: string };

/** -1 is unlimited. */
export interface AccountLimits {
  /** The limits are those of a tier in the account's JWT, not of the whole account. */
  readonly isTiered: boolean;
  readonly streams: number;
  readonly consumers: number;
  readonly storageBytes: number;
  readonly maxStreamBytes: number;
  readonly maxAckPending: number;
  readonly isMaxBytesRequired: boolean;
}

export interface ApiScript {
  readonly limits: AccountLimits;
  readonly steps: readonly Step[];
}

export const streamNames: readonly string[] = ["A", "B", `C${mixedBytes}`];
const consumerNames: readonly string[] = ["x", "y", `z${mixedBytes}`];
const hour = 3600e9;

export class ScriptGenerator {
  readonly #random: SimulatedRandom;

  /** The filter of each consumer, if it must never change. */
  readonly #filters: Map<string, Json> | null;

  readonly #isPortable: boolean;

  /**
   * A portable script avoids four things in which Midge differs from nats-server on purpose
   * (docs/compatibility.md): a change of a consumer's filter, a higher `first_seq`, a change to
   * interest retention, and rollups, which meet limits in another order.
   */
  constructor(seed: number, isPortable: boolean = false) {
    this.#isPortable = isPortable;
    this.#filters = isPortable ? new Map() : null;
    this.#random = new SimulatedRandom(seed);
  }

  script(length: number): ApiScript {
    const limits = this.#accountLimits();
    const steps: Step[] = streamNames.map((stream) => this.#create(stream, limits));
    while (steps.length < length) {
      steps.push(this.#step(limits));
    }
    return { limits, steps };
  }

  /** Three requests that compete for names, subjects or limits. */
  race({ limits }: ApiScript): readonly RequestStep[] {
    const random = this.#random;
    const stream = random.pick(streamNames);
    const create = (): RequestStep => {
      const { config, ...step } = this.#create(random.pick([stream, "D", "E", "F"]), limits);
      return { ...step, config: { ...config, ...random.pick([{}, { subjects: ["shared.>"] }]) } };
    };
    const change = (): RequestStep =>
      random.pick<() => RequestStep>([
        create,
        () => ({ kind: "update", stream, patch: { max_bytes: this.#reservation() } }),
        () => ({
          kind: "update",
          stream: random.pick(streamNames),
          patch: { subjects: ["shared.>"] },
        }),
        () => ({ kind: "update", stream, patch: { max_msgs: 100 + random.below(100) } }),
        () => request(`STREAM.DELETE.${stream}`),
      ])();
    const next = random.pick([create, change, () => this.#consumer(stream)]);
    return [next(), next(), next()];
  }

  #accountLimits(): AccountLimits {
    const random = this.#random;
    const sometimes = (value: number): number => (random.below(3) === 0 ? value : -1);
    return {
      isTiered: random.below(2) === 0,
      streams: sometimes(2 + random.below(3)),
      consumers: sometimes(1 + random.below(2)),
      storageBytes: random.pick([2_500_000, 100_000_000]),
      maxStreamBytes: sometimes(1_500_000),
      maxAckPending: sometimes(20),
      isMaxBytesRequired: random.below(6) === 0,
    };
  }

  #step(limits: AccountLimits): Step {
    const random = this.#random;
    const stream = random.pick(streamNames);
    const consumer = `${stream}.${random.pick(consumerNames)}`;
    const key = this.#key(stream);
    const weighted: readonly (readonly [weight: number, make: () => Step])[] = [
      [3, () => this.#create(stream, limits)],
      [10, () => ({ kind: "update", stream, patch: this.#fields(stream, 1 + random.below(2)) })],
      [12, () => this.#publish(stream)],
      [7, () => this.#consumer(stream)],
      [6, () => ({ kind: "fetch", consumer, batch: 1 + random.below(8), acks: random.below(8) })],
      [3, () => request(`STREAM.PURGE.${stream}`, this.#purge(key))],
      [
        2,
        () =>
          request(`STREAM.MSG.DELETE.${stream}`, {
            seq: this.#sequence(),
            no_erase: random.below(2) === 0,
          }),
      ],
      [
        2,
        () =>
          request(
            `STREAM.MSG.GET.${stream}`,
            random.pick([{ seq: this.#sequence() }, { last_by_subj: key }]),
          ),
      ],
      [1, () => request(`STREAM.DELETE.${stream}`)],
      [1, () => request(`CONSUMER.DELETE.${consumer}`)],
      [1, () => request(`CONSUMER.INFO.${consumer}`)],
      [1, () => request(`CONSUMER.${random.pick(["NAMES", "LIST"])}.${stream}`)],
      [
        1,
        () =>
          request(`STREAM.${random.pick(["NAMES", "LIST"])}`, {
            subject: random.pick([key, "none"]),
          }),
      ],
      [1, () => ({ kind: "scale", stream })],
    ];
    return random.pick(
      weighted.flatMap(([weight, make]) => Array.from({ length: weight }, () => make)),
    )();
  }

  #create(stream: string, limits: AccountLimits): RequestStep & { readonly kind: "create" } {
    const random = this.#random;
    const isReserving = limits.isMaxBytesRequired || limits.maxStreamBytes > 0;
    const config = {
      name: stream,
      subjects: [`${stream}.>`],
      retention: random.pick(["limits", "limits", "limits", "interest", "workqueue"]),
      storage: random.pick(["file", "file", "memory"]),
      allow_rollup_hdrs: true,
      discard: random.pick(["old", "old", "new"]),
      ...random.pick([{}, { max_msgs: 1 + random.below(30) }]),
      ...random.pick([isReserving ? { max_bytes: 900 } : {}, { max_bytes: this.#reservation() }]),
      ...random.pick([{}, { max_msgs_per_subject: 1 + random.below(3) }]),
      ...this.#fields(stream, random.below(2)),
    };
    return { kind: "create", stream, config };
  }

  /**
   * Values for `count` fields of a stream's configuration. Some are invalid, or cannot be updated.
   */
  #fields(stream: string, count: number): Json {
    const random = this.#random;
    const flag = [true, false];
    const values: Readonly<Record<string, readonly unknown[]>> = {
      description: ["", "described"],
      subjects: [
        [`${stream}.>`],
        [`${stream}.*`, `extra.${stream}`],
        [`${stream}.>`, "shared.>"],
        ["A.1"],
      ],
      retention: ["limits", this.#isPortable ? "limits" : "interest", "workqueue"],
      max_consumers: [-1, 1, 2],
      max_msgs: [-1, 1, 5, 20],
      max_bytes: [-1, this.#reservation(), this.#reservation()],
      max_age: [0, hour, 1e6],
      max_msgs_per_subject: [-1, 1, 3],
      max_msg_size: [-1, 40],
      discard: ["old", "new"],
      discard_new_per_subject: flag,
      storage: ["file", "memory"],
      duplicate_window: [hour, 2 * hour],
      compression: ["none", "s2"],
      first_seq: [0, this.#isPortable ? 0 : 10],
      subject_transform: [null, { src: `${stream}.0`, dest: `${stream}.1` }],
      republish: [null, { src: `${stream}.>`, dest: `again.${stream}.>` }],
      allow_direct: flag,
      mirror_direct: flag,
      sealed: [false, false, true],
      deny_delete: flag,
      deny_purge: flag,
      allow_rollup_hdrs: flag,
      consumer_limits: [{}, { max_ack_pending: 5 }, { inactive_threshold: hour }],
      allow_msg_ttl: flag,
      subject_delete_marker_ttl: [0, hour],
      allow_msg_counter: flag,
      allow_atomic: flag,
      allow_batched: flag,
      allow_msg_schedules: flag,
      metadata: [{}, { owner: "test" }],
    };
    // Limits and retention have consequences for the messages, so they are drawn more often.
    const common = [
      "max_msgs",
      "max_bytes",
      "max_msgs_per_subject",
      "retention",
      "consumer_limits",
    ];
    return Object.fromEntries(
      Array.from({ length: count }, () => {
        const name = random.pick(random.below(3) === 0 ? common : Object.keys(values));
        return [name, random.pick(values[name] ?? [])];
      }),
    );
  }

  #consumer(stream: string): RequestStep {
    const random = this.#random;
    const name = random.pick(consumerNames);
    const drawn = random.pick([{}, { filter_subject: this.#key(stream) }]);
    const filter = this.#filters?.get(stream + name) ?? drawn;
    this.#filters?.set(stream + name, filter);
    const config = {
      durable_name: name,
      ack_policy: "explicit",
      ack_wait: hour,
      ...filter,
      ...random.pick([
        {},
        {},
        { max_ack_pending: random.pick([3, 10, 50]) },
        { inactive_threshold: 2 * hour },
        { description: "described" },
        { ack_policy: "all" },
        { deliver_policy: "new" },
      ]),
    };
    const action = random.pick(["", "", "", "create", "update"]);
    return request(`CONSUMER.CREATE.${stream}.${name}`, { stream_name: stream, config, action });
  }

  #publish(stream: string): Step {
    const random = this.#random;
    const messages = Array.from({ length: 1 + random.below(20) }, () => ({
      subject: this.#key(stream),
      body: "m".repeat(random.below(60)),
      headers:
        random.below(4) > 0
          ? ""
          : random.pick([
              `Nats-Msg-Id: ${random.below(10)}\r\n`,
              this.#isPortable ? "" : "Nats-Rollup: sub\r\n",
              "Nats-TTL: 5h\r\n",
              "Nats-Expected-Last-Subject-Sequence: 0\r\n",
              `Nats-Expected-Last-Sequence: ${this.#sequence()}\r\n`,
            ]),
    }));
    return { kind: "publish", messages };
  }

  #purge(filter: string): Json | null {
    const [seq, keep] = [this.#sequence(), 1 + this.#random.below(3)];
    return this.#random.pick([
      null,
      { filter },
      { seq },
      { keep },
      { filter, keep },
      { filter, seq },
    ]);
  }

  /** Small enough for publishes to reach, or large enough to compete for the account's storage. */
  #reservation(): number {
    return this.#random.pick([300, 900, 2000, 1_000_000, 1_000_000, 2_000_000]);
  }

  #sequence(): number {
    return 1 + this.#random.below(25);
  }

  #key(stream: string): string {
    return `${stream}.${this.#random.below(4)}`;
  }
}

function request(subject: string, body: Json | null = null): RequestStep {
  return { kind: "request", subject, body };
}
