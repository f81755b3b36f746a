// Plays one sequence on one stream, and records the result of each step and the state after it.
// The model checks each run by itself. A run with breaks must also match the run without them.

import type { Json } from "../nats-stores/api-session.ts";
import { allowanceFor, lateRedelivery } from "./allowed-differences.ts";
import type { Breaks } from "./breaks.ts";
import { type Connection, StuckError } from "./connection.ts";
import { ConsumerSteps } from "./consumer-steps.ts";
import type { Script, Step } from "./script.ts";
import { StreamCopy } from "./stream-copy.ts";
import { StreamModel } from "./stream-model.ts";
import { presentIn, StreamSteps } from "./stream-steps.ts";

/** JSON texts by key. The keys that concern one consumer end with `:<name>`. */
export type Observation = Readonly<Record<string, string>>;

export interface Finding {
  readonly step: number;
  readonly kind: string;
  readonly detail: string;
  /** The manual allows this difference, so it is counted but fails nothing. */
  readonly isAllowed: boolean;
}

/** The results of a run without breaks. */
export interface Expected {
  readonly trace: readonly Observation[];
  /** nats-server has played it. */
  readonly isOfOracle?: boolean;
  /** The trace ends here, because nats-server itself has violated the model. */
  readonly failure?: Finding;
}

export interface PlayerDeps {
  readonly breaks: Breaks;
  readonly name: string;
  readonly replicas: number;
  readonly expected: Expected;
}

/** A replicated stream may remove a message just after it has replied. */
const settleMillis = 1500;

/** A consumer that has just started queues its overdue redeliveries from a timer. */
const dueTimerMillis = 2;

/**
 * These steps can miss the queued redeliveries of a consumer that is restarting, so they wait for
 * the end of a scale-down. All other steps may run during it.
 */
const deliveringKinds: readonly Step["kind"][] = ["fetch", "timeout", "drain"];

function observation(values: Readonly<Record<string, unknown>>): Observation {
  const entries = Object.entries(values);
  return Object.fromEntries(entries.map(([key, value]) => [key, JSON.stringify(value ?? null)]));
}

export class Player {
  readonly script: Script;
  readonly trace: Observation[] = [];
  /** The first finding of each kind. */
  findings: Finding[] = [];
  readonly #breaks: Breaks;
  readonly #connection: Connection;
  readonly #name: string;
  readonly #model: StreamModel = new StreamModel((kind, detail) => this.#report(kind, detail));
  readonly #stream: StreamSteps;
  readonly #consumers: ConsumerSteps;
  readonly #copy: StreamCopy;
  /** Empty after the first difference, because further ones would follow from it. */
  #expected: readonly Observation[];
  readonly #hasOracle: boolean;
  #isStuck = false;
  #mayBeDemoted = false;
  /** The stream's leader after its creation or the last break. */
  #leader: string | undefined;

  constructor(script: Script, { breaks, name, replicas, expected }: PlayerDeps) {
    const deps = { connection: breaks.connection, model: this.#model, name };
    this.script = script;
    this.#breaks = breaks;
    this.#connection = breaks.connection;
    this.#name = name;
    this.#expected = expected.trace;
    this.#hasOracle = expected.isOfOracle === true;
    if (expected.failure !== undefined) {
      const { step, kind, detail } = expected.failure;
      this.findings.push({ step, kind: `nats-server: ${kind}`, detail, isAllowed: true });
    }
    this.#stream = new StreamSteps(deps, replicas);
    this.#consumers = new ConsumerSteps(deps);
    this.#copy = new StreamCopy(deps);
  }

  /** The kind of the next step, or of a later one. */
  upcoming(offset = 0): Step["kind"] | undefined {
    return this.#isStuck ? undefined : this.script[this.trace.length + offset]?.kind;
  }

  #report(kind: string, detail: string, isAllowed = false): void {
    if (this.findings.every((finding) => finding.kind !== kind)) {
      this.findings.push({ step: this.trace.length, kind, detail, isAllowed });
    }
  }

  async advance(): Promise<void> {
    const step = this.script[this.trace.length];
    if (step === undefined) {
      return;
    }
    try {
      const result = await this.#perform(step);
      await this.#copy.catchUp();
      // A break must follow its step at once, so the state is read only after the break.
      const isHurried = this.upcoming(1) === "break" && step.kind !== "break";
      const seen = { ...observation(result), ...(!isHurried && (await this.#observe(step))) };
      await this.#compare(step, seen);
      this.trace.push(seen);
    } catch (failure) {
      if (!(failure instanceof StuckError)) {
        throw failure;
      }
      this.#isStuck = true;
      this.#report("stuck", failure.message);
    }
  }

  async #perform(step: Step): Promise<Readonly<Record<string, unknown>>> {
    if (this.#mayBeDemoted && deliveringKinds.includes(step.kind)) {
      this.#mayBeDemoted = false;
      await this.#breaks.untilDemoted(this.#name);
      await this.#connection.pause(dueTimerMillis);
    }
    if ("consumer" in step) {
      return { [`result:${step.consumer}`]: await this.#consumers.perform(step) };
    }
    switch (step.kind) {
      case "break":
        await this.#breaks.disturbStream(this.#name);
        this.#mayBeDemoted ||= this.#breaks.kind === "scale" || this.#breaks.kind === "move";
        await this.#disturbCopy();
        await this.#connection.pause(dueTimerMillis);
        for (const consumer of this.#model.consumers.values()) {
          consumer.noteBreak();
          await this.#consumers.repeatCreation(consumer, this.#breaks.kind === "restore");
        }
        return {};
      case "drain":
        return await this.#drain();
      case "copy":
        return { result: await this.#copy.perform(step) };
      case "stall":
      case "unstall":
      case "drop":
        return { result: await this.#copy.control(step) };
      case "publish":
        return { result: await this.#publish(step.messages) };
      default:
        return { result: await this.#stream.perform(step) };
    }
  }

  async #disturbCopy(): Promise<void> {
    const isRestore = this.#breaks.kind === "restore";
    // A restore deletes the copy first, and with it the paused consumer.
    if (this.#copy.exists && !(isRestore && this.#copy.isStalled)) {
      await this.#breaks.disturbStream(this.#copy.name);
      if (isRestore) {
        this.#copy.noteRestored();
      }
    }
  }

  /** With a copy, a message could otherwise evict an earlier one before it is copied. */
  async #publish(messages: readonly Json[]): Promise<unknown> {
    const results: unknown[] = [];
    for (const part of this.#copy.exists ? messages.map((one) => [one]) : [messages]) {
      await (results.length > 0 ? this.#copy.catchUp() : null);
      results.push(await this.#stream.perform({ kind: "publish", messages: part }));
    }
    return results;
  }

  async #drain(): Promise<Readonly<Record<string, unknown>>> {
    const results: Record<string, unknown> = {};
    const { stored, consumers } = this.#model;
    for (const [seq, { subject, body }] of stored) {
      const message = await this.#read(seq);
      if (message === undefined) {
        const info = await this.#stream.settled();
        this.#model.check(presentIn(info), info.state.last_seq);
        continue;
      }
      const data = atob(message.data ?? "");
      if (message.subject !== `${this.#name}.${subject}` || (body ?? data) !== data) {
        this.#report("changed", `message ${seq} is ${message.subject} ${data.slice(0, 20)}`);
      }
      results[`message ${seq}`] = data.slice(0, 20);
    }
    for (const consumer of consumers.values()) {
      results[`result:${consumer.name}`] = await this.#consumers.drain(consumer);
    }
    const refusal = await this.#stream.perform({ kind: "update", settings: {} });
    if (refusal !== null) {
      this.#report("not editable", `the stream rejects its own configuration: ${refusal}`);
    }
    const subject = `dead.${this.#name}`;
    const { state } = await this.#connection.required("STREAM.INFO.DEAD", {
      subjects_filter: subject,
    });
    return { ...results, "dead letters": state.subjects?.[subject] };
  }

  /**
   * Returns undefined if a new leader has just removed the message. The model checks that no
   * consumer needed it.
   */
  async #read(seq: number): Promise<Json> {
    let message: Json;
    await this.#connection.until(`message ${seq} is read or removed`, async () => {
      ({ message } = await this.#connection.api(`STREAM.MSG.GET.${this.#name}`, { seq }, 5000));
      return message !== undefined || !presentIn(await this.#stream.settled()).includes(seq);
    });
    return message;
  }

  async #observe({ kind }: Step): Promise<Observation> {
    const wanted = this.#expected[this.trace.length];
    let info: Json;
    let seen: Observation = {};
    const isAsExpected = async (): Promise<boolean> => {
      info = await this.#stream.settled();
      seen = await this.#stateIn(info, kind === "break" || kind === "drain");
      return Object.entries(seen).every(([key, value]) => (wanted?.[key] ?? value) === value);
    };
    await this.#connection.becomesTrue(isAsExpected, settleMillis);
    if (kind === "create" || kind === "break") {
      this.#leader = info.cluster?.leader;
    }
    const present = presentIn(info);
    if (present.length !== info.state.messages) {
      this.#report("miscounted", JSON.stringify(info.state));
    }
    this.#model.config = info.config;
    this.#model.check(present, info.state.last_seq);
    return seen;
  }

  async #stateIn(info: Json, isFull: boolean): Promise<Observation> {
    const { last_seq: last, bytes, num_subjects: subjects } = info.state;
    const { copied } = this.#copy;
    const state: Record<string, unknown> = {
      stored: presentIn(info),
      last,
      bytes,
      subjects,
      copied,
    };
    if (isFull) {
      const placing = { metadata: undefined, num_replicas: undefined, placement: undefined };
      state["config"] = { ...info.config, ...placing };
      for (const name of this.#model.consumers.keys()) {
        const consumer = await this.#consumers.info(name);
        state[`unacknowledged:${name}`] = consumer.num_ack_pending;
        state[`pending:${name}`] = consumer.num_pending;
      }
    }
    return observation(state);
  }

  async #compare(step: Step, seen: Observation): Promise<void> {
    const wanted = this.#expected[this.trace.length];
    const keys = Object.keys(wanted ?? {}).filter((one) => wanted?.[one] !== seen[one]);
    // The stored messages decide whether a limit rejects a publish.
    const key = step.kind === "publish" && keys.includes("stored") ? "stored" : keys[0];
    if (key === undefined) {
      return;
    }
    this.#expected = [];
    const other = this.#hasOracle ? "on nats-server" : "without breaks";
    const detail = `${key} is ${seen[key]} after a ${step.kind}, but ${wanted?.[key]} ${other}`;
    const allowance = allowanceFor(this.#model, {
      key,
      step: step.kind,
      hasOracle: this.#hasOracle,
      wanted: wanted?.[key] ?? "",
      seen: seen[key] ?? "",
      isRebalanced: (await this.#stream.settled()).cluster?.leader !== this.#leader,
    });
    if (allowance === lateRedelivery) {
      // A drain has also reported the same redeliveries.
      this.findings = this.findings.filter(({ kind }) => kind !== "undelivered");
    }
    this.#report(
      allowance || `different ${/^\D[^:\d]*/.exec(key)?.[0].trim()}`,
      detail,
      !!allowance,
    );
  }

  /** The steps so far with their results, and the findings. */
  get history(): readonly string[] {
    const steps = this.script.slice(0, this.trace.length + 1).map((step, at) => {
      const seen = Object.entries(this.trace[at] ?? {}).filter(([key]) =>
        /^(result|stored)|:/.test(key),
      );
      return `${at} ${JSON.stringify(step)} ${seen.map((entry) => entry.join("=")).join(" ")}`;
    });
    return [
      ...steps,
      ...this.findings.map((one) => `step ${one.step}: ${one.kind}: ${one.detail}`),
    ];
  }
}
