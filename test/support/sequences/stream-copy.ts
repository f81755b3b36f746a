// Keeps a mirror or a sourcing stream of a sequence's stream, and checks that it gets each matching
// message once. Unless it is stalled, it catches up after every step, so that a later removal
// cannot race with it.

import type { Json } from "../nats-stores/api-session.ts";
import { type Connection, errorOf } from "./connection.ts";
import type { CopyControl, CopyStep } from "./script.ts";
import { matches, type StreamModel } from "./stream-model.ts";
import { presentIn, type StepDeps, streamInfo } from "./stream-steps.ts";

function isOfCopy({ config }: Json): boolean {
  return config.ack_policy === "flow_control";
}

export class StreamCopy {
  /** The origin sequences, in the order in which they were copied. */
  copied: number[] = [];
  isStalled = false;
  readonly #connection: Connection;
  readonly #model: StreamModel;
  readonly #origin: string;
  /** The step that created the copy, with the current filters. */
  #step: CopyStep | null = null;
  /** The copy's last sequence that has been read. */
  #read = 0;
  #dropped = 0;

  constructor({ connection, model, name }: StepDeps) {
    this.#connection = connection;
    this.#model = model;
    this.#origin = name;
  }

  get name(): string {
    return `${this.#origin}_COPY${this.#dropped || ""}`;
  }

  get exists(): boolean {
    return this.#step !== null;
  }

  async perform(step: CopyStep): Promise<unknown> {
    const { name } = this;
    const { retention, num_replicas: replicas } = this.#model.config;
    const transforms = step.filters.map((filter) => ({
      src: `${this.#origin}.${filter}`,
      dest: "",
    }));
    const origin = { name: this.#origin, subject_transforms: transforms };
    if (this.#step === null) {
      await this.#connection.required(`STREAM.CREATE.${name}`, {
        name,
        num_replicas: replicas,
        retention: step.isWorkQueue ? "workqueue" : "limits",
        ...(step.isMirror ? { mirror: origin } : { sources: [origin] }),
      });
      this.#follow(step);
      return null;
    }
    // The source edits test the other origins, whose consumers are replaced in several steps.
    if (step.isMirror || retention !== "limits") {
      return null;
    }
    const { config } = await streamInfo(this.#connection, name);
    const reply = await this.#connection.api(`STREAM.UPDATE.${name}`, {
      ...config,
      sources: [origin],
    });
    this.#follow({ ...this.#step, filters: step.filters });
    return errorOf(reply);
  }

  #follow(step: CopyStep | null): void {
    this.#step = step;
    this.#model.copy = step && { filters: step.filters, copied: this.copied };
  }

  /** The origin must be a work queue or an interest stream, on which the consumer is durable. */
  async control({ kind }: CopyControl): Promise<unknown> {
    if (this.#step === null || (kind !== "drop" && this.isStalled === (kind === "stall"))) {
      return null;
    }
    const connection = this.#connection;
    const list = `CONSUMER.LIST.${this.#origin}`;
    this.isStalled = kind === "stall";
    if (kind === "drop") {
      const reply = await connection.api(`STREAM.DELETE.${this.name}`);
      await connection.required(list, null, (all) => !all.consumers.some(isOfCopy));
      this.#model.noteCopyDeleted();
      this.#dropped++;
      this.#read = 0;
      this.copied = [];
      this.#follow(null);
      return errorOf(reply);
    }
    // The request of a reconnecting copy could undo the change.
    const { consumers } = await connection.required(list, null, (all) =>
      all.consumers.some((one: Json) => isOfCopy(one) && one.push_bound),
    );
    const subject = `CONSUMER.PAUSE.${this.#origin}.${consumers.find(isOfCopy).name}`;
    const request = this.isStalled ? { pause_until: "2100-01-01T00:00:00Z" } : {};
    return errorOf(await connection.api(subject, request));
  }

  /** A restored copy has a new consumer, which may acknowledge the copied jobs again. */
  noteRestored(): void {
    for (const sequence of this.copied) {
      this.#model.noteCopied(sequence, this.#model.stored.get(sequence)?.subject ?? "", true);
    }
  }

  /** Waits until the copy has the origin's messages, and the origin knows that. */
  async catchUp(): Promise<void> {
    if (this.#step === null || this.isStalled) {
      return;
    }
    const connection = this.#connection;
    const model = this.#model;
    const { filters, isWorkQueue } = this.#step;
    const present = presentIn(await streamInfo(connection, this.#origin));
    const owed = model
      .sequencesOf(filters)
      .filter((sequence) => present.includes(sequence) || !model.isExcused(sequence));
    const before = this.#read;
    await connection.until(`the copy has the messages ${owed}`, async () => {
      await this.#readNew();
      return owed.every((sequence) => this.copied.includes(sequence));
    });
    if (model.config.retention !== "limits") {
      const isIdle = (one: Json): boolean =>
        isOfCopy(one) && one.num_ack_pending + one.num_pending === 0;
      await connection.required(`CONSUMER.LIST.${this.#origin}`, null, ({ consumers }) =>
        consumers.some(isIdle),
      );
    }
    if (isWorkQueue && this.#read > before) {
      // The copy must then remember its position without the headers of its messages.
      await connection.required(`STREAM.PURGE.${this.name}`, { seq: this.#read + 1 });
    }
  }

  async #readNew(): Promise<void> {
    const { report, stored } = this.#model;
    for (;;) {
      const request = { seq: this.#read + 1, next_by_subj: ">" };
      const { message } = await this.#connection.api(`STREAM.MSG.GET.${this.name}`, request, 5000);
      if (message === undefined) {
        return;
      }
      const sourced = /Nats-Stream-Source: \S+ (\d+)/.exec(atob(message.hdrs ?? ""))?.[1];
      const sequence = Number(sourced ?? message.seq);
      const { subject = "", body } = stored.get(sequence) ?? {};
      if (this.copied.includes(sequence)) {
        report("copied twice", `message ${sequence}`);
      } else if (body !== atob(message.data ?? "") || !matches(this.#step?.filters, subject)) {
        report("copied wrongly", `message ${sequence}`);
      }
      this.#read = message.seq;
      this.copied.push(sequence);
      this.#model.noteCopied(sequence, subject);
    }
  }
}
