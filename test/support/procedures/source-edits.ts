// Draws a sequence of edits of a stream's sources from a seed, and plays it on a real or simulated
// server. Each message's body is its sequence in the origin.

import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

type Json = Record<string, unknown>;
type Retention = "limits" | "interest" | "workqueue";

export interface PlannedSource {
  /** The last tokens of the subjects, or "*" for all. */
  readonly keys: string;
  /** The first token of the destinations, or "" to keep the subjects. */
  readonly prefix: string;
  /** A sequence, or the time at which the message with that sequence is about to be written. */
  readonly start: { readonly kind: "sequence" | "time"; readonly at: number } | null;
  /** The name of a consumer that the operator creates, or "". */
  readonly consumer: string;
}

export interface EditStep {
  readonly sources: readonly PlannedSource[];
  /** The copy accepts no message after this edit, so the origin builds up a backlog. */
  readonly isBlocked: boolean;
}

export interface EditPlan {
  readonly seed: number;
  /** The retention of the origin. */
  readonly retention: Retention;
  /** Unless it is "limits", a worker finishes the copy's jobs after each step. */
  readonly copyRetention: Retention;
  /** Another consumer keeps the messages of an interest origin. */
  readonly isKept: boolean;
  readonly steps: readonly EditStep[];
}

export interface EditedServer {
  request(subject: string, body: string): Promise<Json>;
  /** Sends a pull request for one message to this subject, and acknowledges the message. */
  finishJob(subject: string): Promise<void>;
  nowMillis(): number;
  /** Waits until `progress` has not changed for a few seconds. */
  settle(progress: () => Promise<string>): Promise<void>;
}

export interface EditOutcome {
  /** `<subject> <body>` for each message that the copy has stored so far. */
  readonly copied: readonly string[];
  /** The bodies that the origin still has. */
  readonly left: readonly number[];
}

const allKeys = "aéc";
/** These are written before the first edit, and after each. */
export const writesPerStep: number = allKeys.length;
const editsPerPlan = 7;
const copyRetentions = ["workqueue", "workqueue", "limits", "interest", "limits"] as const;

/** The origin sequence in an element of `EditOutcome.copied`. */
export function bodyIn(text: string): number {
  return Number(text.split(" ").at(-1));
}

export function keyOf(sequence: number): string {
  return allKeys[(sequence - 1) % writesPerStep] ?? "";
}

export function selects({ keys }: PlannedSource, key: string): boolean {
  return keys === "*" || keys.includes(key);
}

/** Sources with the same identity are one running source to nats-server. */
export function identityOf({ keys, prefix, consumer }: PlannedSource): string {
  return `${consumer} ${consumer === "" ? keys : ""} ${prefix}`;
}

export function editPlan(seed: number): EditPlan {
  const random = new SimulatedRandom(seed);
  const retention = (["limits", "interest", "workqueue"] as const)[seed % 3] ?? "limits";
  const [hasStarts, hasConsumers] = [!random.isOne(4), random.isOne(3)];
  const earlier: PlannedSource[] = [];
  const startAt = (next: number): PlannedSource["start"] => {
    const sequence = random.pick([1 + random.below(next), next, next + 2]);
    const time = next - writesPerStep * random.below((next - 1) / writesPerStep + 1);
    const starts = [null, { kind: "sequence", at: sequence }, { kind: "time", at: time }] as const;
    return hasStarts ? random.pick(starts) : null;
  };
  const varied = (source: PlannedSource, next: number): PlannedSource => {
    const changes = [
      { keys: random.pick(["a", "é", "aé", "éc", "*"]) },
      { prefix: random.pick(["", "x", "y"]) },
      { start: startAt(next) },
      { consumer: hasConsumers ? random.pick(["", "one", "two"]) : "" },
    ];
    const changed: PlannedSource = Object.assign(
      { ...source },
      ...changes.filter(() => random.isOne(3)),
    );
    return changed.consumer === "" ? changed : { ...changed, start: null };
  };
  // Two sources would race for the jobs of a work queue.
  const conflicts = (one: PlannedSource, other: PlannedSource): boolean =>
    identityOf(one) === identityOf(other) ||
    (one.consumer !== "" && one.consumer === other.consumer) ||
    ((retention === "workqueue" || one.prefix === other.prefix) &&
      [...allKeys].some((key) => selects(one, key) && selects(other, key)));
  const steps: EditStep[] = [];
  let sources: PlannedSource[] = [];
  for (let step = 1; step <= editsPerPlan; step++) {
    const next = step * writesPerStep + 1;
    const drawn = sources.filter(() => !random.isOne(5)).map((source) => varied(source, next));
    if (sources.length === 0 || random.isOne(4)) {
      const first = {
        keys: random.pick(["a", "*"]),
        prefix: "",
        start: startAt(next),
        consumer: "",
      };
      drawn.push(varied(random.pick([first, ...earlier]), next));
    }
    sources = drawn.filter((one, at) => !drawn.slice(0, at).some((other) => conflicts(one, other)));
    earlier.push(...sources);
    steps.push({ sources, isBlocked: step < editsPerPlan && random.isOne(4) });
  }
  const copyRetention = copyRetentions[seed % copyRetentions.length] ?? "limits";
  const isKept = retention === "interest" && random.isOne(2);
  return { seed, retention, copyRetention, isKept, steps };
}

export interface StartEdit {
  readonly origin: "A" | "B";
  readonly start: number;
  readonly isFiltered: boolean;
  /** A separate update removes the former source first. */
  readonly isPaused: boolean;
}

/** Switches between two origins with so few starts that most equal that of a removed source. */
export function reusedStarts(seed: number): readonly StartEdit[] {
  const random = new SimulatedRandom(seed);
  return Array.from({ length: editsPerPlan }, () => ({
    origin: random.pick(["A", "B"] as const),
    start: 1 + random.below(writesPerStep),
    isFiltered: random.isOne(2),
    isPaused: random.isOne(2),
  }));
}

export class EditPlayer {
  readonly #server: EditedServer;
  readonly #plan: EditPlan;
  readonly #origin: string;
  readonly #copy: string;
  /** By the sequence of the next message. */
  readonly #times: Map<number, string> = new Map();
  #consumers: readonly string[] = [];
  #written = 0;

  constructor(server: EditedServer, plan: EditPlan) {
    this.#server = server;
    this.#plan = plan;
    this.#origin = `S${plan.seed}`;
    this.#copy = `COPY${plan.seed}`;
  }

  /** Returns the outcome after each step. */
  async play(): Promise<readonly EditOutcome[]> {
    const { retention, copyRetention, isKept, steps } = this.#plan;
    const name = this.#origin;
    await this.#api(`STREAM.CREATE.${name}`, { name, subjects: [`${name}.*`], retention });
    if (isKept) {
      await this.#createConsumer("keeper", { ack_policy: "explicit" });
    }
    await this.#api(`STREAM.CREATE.${this.#copy}`, { name: this.#copy, retention: copyRetention });
    await this.#createConsumer("worker", { ack_policy: "explicit" }, this.#copy);
    if (copyRetention === "limits") {
      // A limit of one message can then block the copy.
      await this.#server.request(this.#copy, "0");
    }
    this.#noteTime();
    await this.#write();
    await this.#server.settle(() => Promise.resolve(""));
    const outcomes: EditOutcome[] = [];
    let finished: readonly string[] = [];
    for (const step of steps) {
      this.#noteTime();
      await this.#edit(step);
      await this.#settle();
      await this.#write();
      await this.#settle();
      const [stored, left] = [await this.#messages(this.#copy), await this.#messages(name)];
      const copied = [...finished, ...stored.filter((text) => bodyIn(text) > 0)];
      outcomes.push({
        copied: copied.map((text) => text.replace(name, "s")),
        left: left.map(bodyIn),
      });
      if (copyRetention !== "limits") {
        finished = copied;
        for (const _ of stored) {
          await this.#server.finishJob(`$JS.API.CONSUMER.MSG.NEXT.${this.#copy}.worker`);
        }
      }
    }
    return outcomes;
  }

  #noteTime(): void {
    this.#times.set(this.#written + 1, new Date(this.#server.nowMillis()).toISOString());
  }

  async #api(subject: string, body: object | null = null): Promise<Json> {
    const reply = await this.#server.request(
      `$JS.API.${subject}`,
      body === null ? "" : JSON.stringify(body),
    );
    if (reply["error"] !== undefined) {
      throw new Error(`seed ${this.#plan.seed}: ${subject}: ${JSON.stringify(reply["error"])}`);
    }
    return reply;
  }

  async #createConsumer(name: string, settings: object, stream = this.#origin): Promise<void> {
    const request = { stream_name: stream, config: { durable_name: name, ...settings } };
    await this.#api(`CONSUMER.CREATE.${stream}.${name}`, request);
  }

  async #write(): Promise<void> {
    for (const key of allKeys) {
      await this.#server.request(`${this.#origin}.${key}`, String(++this.#written));
    }
  }

  async #stateOf(name: string): Promise<{ messages: number; last_seq: number }> {
    return (await this.#api(`STREAM.INFO.${name}`))["state"] as {
      messages: number;
      last_seq: number;
    };
  }

  #settle(): Promise<void> {
    return this.#server.settle(async () => {
      const [copy, origin] = [await this.#stateOf(this.#copy), await this.#stateOf(this.#origin)];
      return `${copy.messages} ${origin.messages}`;
    });
  }

  #filtersOf({ keys }: PlannedSource): readonly string[] {
    return [...keys].map((key) => `${this.#origin}.${key}`);
  }

  async #edit({ sources, isBlocked }: EditStep): Promise<void> {
    const named = sources.filter(({ consumer }) => consumer !== "");
    const isWorkQueue = this.#plan.retention === "workqueue";
    // A work queue rejects overlapping consumers, so all of them are created again.
    for (const name of this.#consumers) {
      if (isWorkQueue || !named.some(({ consumer }) => consumer === name)) {
        await this.#api(`CONSUMER.DELETE.${this.#origin}.${name}`);
      }
    }
    for (const source of named) {
      await this.#createConsumer(source.consumer, {
        ack_policy: "flow_control",
        flow_control: true,
        idle_heartbeat: 1e9,
        deliver_subject: `to.${this.#origin}.${source.consumer}`,
        filter_subjects: this.#filtersOf(source),
      });
    }
    this.#consumers = named.map(({ consumer }) => consumer);
    const name = this.#copy;
    const retention = this.#plan.copyRetention;
    const limit =
      retention === "limits"
        ? { max_msgs: (await this.#stateOf(name)).messages }
        : { max_bytes: 1 };
    await this.#api(`STREAM.UPDATE.${name}`, {
      name,
      retention,
      subjects: [name],
      discard: "new",
      ...(isBlocked && limit),
      sources: sources.map((source) => this.#configOf(source)),
    });
  }

  #configOf(source: PlannedSource): object {
    const { prefix, start, consumer } = source;
    const filters = this.#filtersOf(consumer === "" ? source : { ...source, keys: "*" });
    const transforms = filters.map((src) => ({
      src,
      dest: prefix && src.replace(this.#origin, prefix).replace("*", "{{wildcard(1)}}"),
    }));
    const isPlain = prefix === "" && filters[0]?.endsWith("*");
    return {
      name: this.#origin,
      ...(!isPlain && { subject_transforms: transforms }),
      ...(start?.kind === "sequence" && { opt_start_seq: start.at }),
      ...(start?.kind === "time" && { opt_start_time: this.#times.get(start.at) }),
      ...(consumer !== "" && {
        consumer: { name: consumer, deliver_subject: `to.${this.#origin}.${consumer}` },
      }),
    };
  }

  async #messages(name: string): Promise<readonly string[]> {
    const found: string[] = [];
    const { last_seq: last } = await this.#stateOf(name);
    for (let seq = 1; seq <= last; seq++) {
      const reply = await this.#server.request(`$JS.API.STREAM.MSG.GET.${name}`, `{"seq":${seq}}`);
      const message = reply["message"] as { subject: string; data: string } | undefined;
      if (message !== undefined) {
        found.push(`${message.subject} ${atob(message.data)}`);
      }
    }
    return found;
  }
}
