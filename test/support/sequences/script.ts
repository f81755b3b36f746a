// Draws a sequence of JetStream administration and work on one stream from a seed. Subjects and
// filters are relative to the stream's name. `nth` selects among the messages at run time.

import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import type { Json } from "../nats-stores/api-session.ts";

export const secondNanos = 1e9;
export const hourNanos: number = 3600 * secondNanos;
const publishedSubjects = ["a", "b", "c", "d.x", "d.y"];
export const scheduleSubject = "t";
export const allSubjects: readonly string[] = [...publishedSubjects, scheduleSubject];
const narrowFilters = [["a"], ["b"], ["c"], ["d.*"], ["d.x"], ["a", "b"]];
const filters = [[], ...narrowFilters, ["b", "c"], ["a", "d.*"], ["a", "b", "c"], ["*"], [">"]];
const stepsPerScript = 50;
const maxBreaks = 5;

/**
 * The percentage of the sequences that use each feature. No sequence uses all of them, so one
 * fault does not end every sequence.
 */
const featureShares = {
  limits: 50,
  bytes: 15,
  retention: 30,
  seal: 8,
  settings: 40,
  purge: 60,
  remove: 50,
  ids: 40,
  expect: 30,
  rollup: 25,
  ttl: 15,
  age: 8,
  batch: 25,
  counter: 6,
  memory: 25,
  refilter: 40,
  reset: 40,
  forward: 30,
  giveup: 45,
  window: 35,
  backoff: 20,
  pause: 25,
  policies: 45,
  lasts: 20,
  ackall: 35,
  acknone: 20,
  delete: 60,
  timeout: 20,
  large: 15,
  push: 15,
  inmemory: 8,
  counted: 20,
  order: 12,
  dead: 12,
  mirror: 10,
  source: 14,
  schedule: 12,
  markers: 12,
} as const;

/** Only the sequences about the copy of a work queue use these features. */
const queueCopyShares = { stall: 75, drop: 30, capped: 30 } as const;

export type Feature = keyof typeof featureShares | keyof typeof queueCopyShares;

const timed: readonly Feature[] = ["ttl", "age", "schedule", "markers"];
/** These could reject a message that the server adds, or the consumer of a copy. */
const obstacles: readonly Feature[] = ["retention", "settings", "counter"];

/** A feature turns off those with which the result would depend on timing. */
const exclusions: readonly (readonly [Feature, readonly Feature[]])[] = [
  ["source", ["mirror", "seal", ...timed, ...obstacles]],
  ["mirror", ["seal", ...timed, ...obstacles]],
  ["schedule", ["limits", "bytes", "age", ...obstacles]],
  ["markers", ["limits", "bytes", "age", ...obstacles]],
  ["age", ["ids", "dead"]],
  ["counter", ["rollup", "ttl", "expect", "retention", "limits"]],
];

export interface Message {
  readonly subject: string;
  readonly id: number;
  readonly headers: Readonly<Record<string, string>>;
  /** The approximate size of a large body. */
  readonly bytes?: number;
  /** Adds a header with the last sequence of the stream or the subject, plus `offset`. */
  readonly expects?: { readonly of: "stream" | "subject"; readonly offset: number };
}

/** Fields of the API, and these abbreviations. */
export interface ConsumerSettings extends Readonly<Record<string, Json>> {
  readonly filters?: readonly string[];
  /** The failure policy of order per key. */
  readonly order?: string;
  readonly isPush?: boolean;
  readonly hasDeadLetters?: boolean;
  /** The consumer states its stream's current number of replicas. */
  readonly namesReplicas?: boolean;
}

export type ConsumerStep = { readonly consumer: string } & (
  | { readonly kind: "add" | "edit"; readonly settings: ConsumerSettings }
  | { readonly kind: "delete" | "timeout" | "pause" | "resume" }
  | { readonly kind: "reset"; readonly to: "floor" | "first" | "nth"; readonly nth: number }
  | { readonly kind: "fetch"; readonly batch: number; readonly reply: string }
  | { readonly kind: "reply"; readonly nth: number; readonly reply: string }
);

export type StreamStep =
  | { readonly kind: "create" | "update"; readonly settings: Json }
  | { readonly kind: "publish" | "batch"; readonly messages: readonly Message[] }
  /** "expire" publishes a message with a TTL of a second. "schedule" fires as soon. */
  | { readonly kind: "expire" | "schedule"; readonly message: Message }
  | { readonly kind: "age" }
  | {
      readonly kind: "purge";
      readonly filter: string;
      readonly keep: number;
      readonly nth?: number;
    }
  | { readonly kind: "remove"; readonly nth: number; readonly erases: boolean };

/** Creates the stream's mirror or sourcing stream, or changes the filters of the source. */
export interface CopyStep {
  readonly kind: "copy";
  readonly isMirror: boolean;
  readonly isWorkQueue: boolean;
  readonly filters: readonly string[];
}

/** "stall" pauses the copy's consumer on the origin until "unstall". "drop" deletes the copy. */
export interface CopyControl {
  readonly kind: "stall" | "unstall" | "drop";
}

export type Step =
  StreamStep | ConsumerStep | CopyStep | CopyControl | { readonly kind: "break" | "drain" };
export type Script = readonly Step[];

/** Alternative settings, and the feature that they need. */
type Choice = readonly [Feature | null, readonly object[]];
type Maker = readonly [weight: number, Feature | null, make: () => Step];

function valuesOf(key: string, ...values: readonly unknown[]): readonly object[] {
  return values.map((value) => ({ [key]: value }));
}

const streamChoices: readonly Choice[] = [
  ["limits", valuesOf("max_msgs", -1, 3, 6, 12)],
  ["limits", valuesOf("max_msgs_per_subject", -1, 1, 2, 3)],
  [
    "limits",
    [
      { discard: "old", discard_new_per_subject: false },
      { discard: "new", discard_new_per_subject: false },
      { discard: "new", discard_new_per_subject: true, max_msgs_per_subject: 2 },
    ],
  ],
  ["bytes", valuesOf("max_bytes", -1, 300, 900)],
  ["settings", valuesOf("compression", "s2", "none")],
  ["settings", valuesOf("subjects", [">"], ["a", "b", "d.*"], ["*", "d.*"])],
  ["settings", valuesOf("subject_transform", null, { src: "c", dest: "a" })],
  ["settings", valuesOf("republish", null, true)],
  ["settings", valuesOf("allow_direct", true, false)],
  ["settings", valuesOf("max_consumers", -1, 1, 2)],
];

const consumerChoices: readonly Choice[] = [
  ["giveup", valuesOf("max_deliver", -1, 1, 2, 2, 3)],
  ["window", valuesOf("max_ack_pending", 1, 2, 4, 1000)],
  ["backoff", valuesOf("backoff", null, [hourNanos])],
  ["dead", valuesOf("hasDeadLetters", true, true, false)],
  [null, valuesOf("description", "x", "y")],
];

const headerChoices: readonly Choice[] = [
  ["ids", valuesOf("Nats-Msg-Id", ..."123456")],
  ["rollup", valuesOf("Nats-Rollup", "sub", "sub", "sub", "sub", "sub", "sub", "all")],
  ["ttl", valuesOf("Nats-TTL", "1h", "never")],
];

const replies = [
  "+ACK",
  "+ACK",
  "+ACK",
  "+ACK",
  "-NAK",
  "-NAK",
  "-NAK",
  "+TERM",
  `-NAK {"delay":${hourNanos}}`,
];

export interface ScriptOptions {
  /** The features that no script uses. */
  readonly without?: readonly string[];
  /** The stream is a work queue, with a copy beside its workers. */
  readonly isQueueCopy?: boolean;
}

export function drawScript(seed: number, options: ScriptOptions = {}): Script {
  return new ScriptDrawer(seed, options).draw();
}

class ScriptDrawer {
  readonly #random: SimulatedRandom;
  readonly #features: Set<string>;
  readonly #retention: string;
  readonly #consumers: Set<string> = new Set();
  readonly #isQueueCopy: boolean;
  #messages = 0;

  constructor(seed: number, { without = [], isQueueCopy = false }: ScriptOptions) {
    const random = new SimulatedRandom(seed);
    // A source excludes the mirror.
    const ofCopy = { ...queueCopyShares, mirror: 100, source: 50 };
    const shares = Object.entries({ ...featureShares, ...(isQueueCopy && ofCopy) });
    const drawn = shares.filter(([, share]) => random.below(100) < share);
    const features = new Set(drawn.map(([name]) => name)).difference(new Set(without));
    for (const [feature, excluded] of exclusions) {
      for (const other of features.has(feature) ? excluded : []) {
        features.delete(other);
      }
    }
    const addsMessages = features.has("schedule") || features.has("markers");
    const interest = addsMessages ? "limits" : "interest";
    const retention = random.pick(["limits", interest, interest, "workqueue", "workqueue"]);
    const usual = features.has("counter") ? "limits" : retention;
    this.#retention = isQueueCopy ? "workqueue" : usual;
    this.#isQueueCopy = isQueueCopy;
    this.#random = random;
    this.#features = features;
  }

  draw(): Script {
    const random = this.#random;
    const makers = [...this.#streamMakers(), ...this.#consumerMakers()]
      .filter(([, feature]) => this.#has(feature))
      .flatMap(([weight, , make]) => Array.from({ length: weight }, () => make));
    const script: Step[] = [this.#create(), this.#add()];
    if (this.#isQueueCopy) {
      script.push(this.#copy());
    }
    let breaks = 0;
    while (script.length < stepsPerScript) {
      const needsConsumer = this.#consumers.size === 0 && random.isOne(3);
      const step = needsConsumer ? this.#add() : random.pick(makers)();
      script.push(step);
      // The timer of a schedule or a TTL should often be running during a break.
      const isTimed = step.kind === "expire" || step.kind === "schedule";
      if (random.isOne(isTimed ? 2 : 10) && breaks++ < maxBreaks) {
        script.push({ kind: "break" });
      }
    }
    script.push({ kind: "break" }, { kind: "drain" });
    return this.#has("stall") ? [...script, { kind: "unstall" }] : script;
  }

  #has(feature: Feature | null): boolean {
    return feature === null || this.#features.has(feature);
  }

  #some(choices: readonly Choice[], count: number): Json {
    const usable = choices.filter(([feature]) => this.#has(feature));
    const draw = (): object => this.#random.pick(this.#random.pick(usable)[1]);
    return Object.assign({}, ...Array.from({ length: usable.length > 0 ? count : 0 }, draw));
  }

  #create(): Step {
    const flags: readonly Choice[] = [
      ["memory", valuesOf("storage", "memory")],
      ["rollup", valuesOf("allow_rollup_hdrs", true)],
      ["ttl", valuesOf("allow_msg_ttl", true)],
      ["batch", valuesOf("allow_atomic", true)],
      ["counter", valuesOf("allow_msg_counter", true)],
      ["schedule", valuesOf("allow_msg_schedules", true)],
      ["capped", valuesOf("max_consumers", 1, 2)],
      // A message's TTL may be shorter than the marker's only in a stream like a bucket.
      [
        "markers",
        [
          { subject_delete_marker_ttl: secondNanos },
          { subject_delete_marker_ttl: hourNanos, max_msgs_per_subject: 1 },
        ],
      ],
    ];
    const settings = Object.assign(
      { retention: this.#retention },
      ...flags.map((flag) => this.#some([flag], 1)),
      this.#some(streamChoices, this.#random.below(3)),
    );
    return { kind: "create", settings };
  }

  #message(headerCount: number = this.#random.pick([0, 0, 0, 0, 1, 1, 2])): Message {
    const random = this.#random;
    const increments: Choice = ["counter", valuesOf("Nats-Incr", "+1", "+5", "-2")];
    const isLarge = this.#has("large") && random.isOne(3);
    return {
      subject: random.pick(publishedSubjects),
      id: ++this.#messages,
      headers: { ...this.#some(headerChoices, headerCount), ...this.#some([increments], 1) },
      ...(isLarge && { bytes: random.pick([3000, 20_000, 70_000]) }),
    };
  }

  #streamMakers(): readonly Maker[] {
    const random = this.#random;
    const messages = (max: number): readonly Message[] =>
      Array.from({ length: 1 + random.below(max) }, () => this.#message());
    const retentions: Choice = ["retention", valuesOf("retention", "limits", "interest")];
    const more = this.#retention === "workqueue" ? [] : [retentions, retentions, retentions];
    const changes = [...streamChoices, ...more];
    const expecting = (): Message => ({
      ...this.#message(),
      expects: { of: random.pick(["stream", "subject"] as const), offset: random.pick([0, 0, 1]) },
    });
    const purge = (): Step => ({
      kind: "purge",
      filter: random.pick(["", "", "", "d.*", ...publishedSubjects]),
      keep: 0,
      ...random.pick([{}, { keep: 1 + random.below(3) }, { nth: random.below(12) }]),
    });
    const pending = (): Message => ({
      ...this.#message(0),
      subject: scheduleSubject,
      headers: { "Nats-Schedule": random.pick(["@at 2100-01-01T00:00:00Z", "@every 24h"]) },
    });
    return [
      [14, null, () => ({ kind: "publish", messages: messages(5) })],
      [3, "expect", () => ({ kind: "publish", messages: [expecting()] })],
      [3, "batch", () => ({ kind: "batch", messages: messages(4) })],
      [5, null, () => ({ kind: "update", settings: this.#some(changes, 1 + random.below(2)) })],
      [1, "seal", () => ({ kind: "update", settings: { sealed: true } })],
      [1, "age", () => ({ kind: "age" })],
      [2, "ttl", () => ({ kind: "expire", message: this.#message(0) })],
      [5, "markers", () => ({ kind: "expire", message: this.#message(0) })],
      [4, "schedule", () => ({ kind: "schedule", message: this.#message(0) })],
      [2, "schedule", () => ({ kind: "publish", messages: [pending()] })],
      [3, "purge", purge],
      [3, "remove", () => ({ kind: "remove", nth: random.below(12), erases: random.isOne(3) })],
      [8, "mirror", () => this.#copy()],
      [8, "source", () => this.#copy()],
      [5, "stall", () => ({ kind: "stall" })],
      [3, "stall", () => ({ kind: "unstall" })],
      [2, "drop", () => ({ kind: "drop" })],
    ];
  }

  #copy(): Step {
    const random = this.#random;
    const unfiltered = Array.from({ length: this.#isQueueCopy ? 10 : 2 }, () => []);
    return {
      kind: "copy",
      isMirror: this.#has("mirror"),
      isWorkQueue: random.isOne(2),
      filters: random.pick([...unfiltered, ...narrowFilters]),
    };
  }

  #add(): Step {
    const random = this.#random;
    const isQueue = this.#retention === "workqueue";
    const unused = [..."xyz"].filter((name) => !this.#consumers.has(name));
    const consumer = random.pick(unused.length > 0 ? unused : [..."xyz"]);
    const usual = isQueue ? [...narrowFilters, ...narrowFilters] : [[], [], [], []];
    // Most jobs should have both a worker and a copy.
    const likely = this.#isQueueCopy ? [...filters, [], [], [], [], [], []] : usual;
    const own = random.pick([...likely, ...filters]);
    const fromSequence = {
      deliver_policy: "by_start_sequence",
      opt_start_seq: 1 + random.below(15),
    };
    const acks: readonly Choice[] = [
      ["ackall", valuesOf("ack_policy", "all")],
      ["acknone", valuesOf("ack_policy", "none")],
    ];
    const starts: readonly Choice[] = [
      ["policies", [...valuesOf("deliver_policy", "new", "last"), fromSequence]],
      ["lasts", [{ deliver_policy: "last_per_subject", filters: own.length > 0 ? own : [">"] }]],
    ];
    const kinds: readonly Choice[] = [
      ["push", valuesOf("isPush", true)],
      ["inmemory", valuesOf("mem_storage", true)],
    ];
    const settings = {
      filters: own,
      ...this.#some(consumerChoices, random.below(4)),
      ...this.#some(acks, isQueue ? 0 : random.below(2)),
      ...this.#some(starts, isQueue ? 0 : random.pick([0, 1, 1])),
      ...this.#some(kinds, random.pick([0, 1, 1])),
      ...(this.#has("counted") && { namesReplicas: true }),
    };
    const orders: Choice = ["order", valuesOf("order", "continue", "block")];
    const order = this.#some([orders], "ack_policy" in settings ? 0 : random.pick([0, 1, 1]));
    this.#consumers.add(consumer);
    return { kind: "add", consumer, settings: { ...settings, ...order } };
  }

  #consumerMakers(): readonly Maker[] {
    const random = this.#random;
    const on = <Fields extends object>(fields: Fields): Fields & { consumer: string } => ({
      ...fields,
      consumer: random.pick([...this.#consumers]) ?? "x",
    });
    const remove = (): Step => {
      const step = on({ kind: "delete" } as const);
      this.#consumers.delete(step.consumer);
      return step;
    };
    const fetch = (batches: readonly number[], reply: string): Step =>
      on({ kind: "fetch", batch: random.pick(batches), reply } as const);
    const edit = (settings: ConsumerSettings): Step => on({ kind: "edit", settings } as const);
    const targets = ["floor", "floor", "first", this.#has("forward") ? "nth" : "floor"] as const;
    return [
      [4, null, () => this.#add()],
      [2, "delete", remove],
      [3, null, () => edit(this.#some(consumerChoices, 1))],
      [5, "refilter", () => edit({ filters: random.pick(filters) })],
      [2, "pause", () => on({ kind: random.pick(["pause", "resume", "resume"] as const) })],
      [
        3,
        "reset",
        () => on({ kind: "reset", to: random.pick(targets), nth: random.below(12) } as const),
      ],
      [2, "timeout", () => on({ kind: "timeout" } as const)],
      [11, null, () => fetch([1, 1, 2, 3, 5, 20], "+WPI")],
      [5, null, () => fetch([1, 2, 3, 20], random.pick(["+ACK", "+ACK", "-NAK"]))],
      [
        14,
        null,
        () => on({ kind: "reply", nth: random.below(12), reply: random.pick(replies) } as const),
      ],
    ];
  }
}
