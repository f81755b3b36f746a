// Keeps a mirror or a sourcing stream of a sequence's stream, and checks that it gets each matching
// message once. It catches up after every step, so that a later removal cannot race with it.

import type { Json } from "../nats-stores/api-session.ts";
import { type Connection, errorOf } from "./connection.ts";
import type { CopyStep } from "./script.ts";
import { matches, type StreamModel } from "./stream-model.ts";
import { presentIn, type StepDeps, streamInfo } from "./stream-steps.ts";

export class StreamCopy {
  readonly name: string;
  /** The origin sequences, in the order in which they were copied. */
  readonly copied: number[] = [];
  readonly #connection: Connection;
  readonly #model: StreamModel;
  readonly #origin: string;
  /** The step that created the copy, with the current filters. */
  #step: CopyStep | null = null;
  /** The copy's last sequence that has been read. */
  #read = 0;

  constructor({ connection, model, name }: StepDeps) {
    this.#connection = connection;
    this.#model = model;
    this.#origin = name;
    this.name = `${name}_COPY`;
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
      this.#step = step;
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
    this.#step = { ...this.#step, filters: step.filters };
    return errorOf(reply);
  }

  /** Waits until the copy has the origin's messages, and the origin knows that. */
  async catchUp(): Promise<void> {
    if (this.#step === null) {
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
      const isIdle = ({
        config,
        num_ack_pending: unconfirmed,
        num_pending: pending,
      }: Json): boolean => config.ack_policy === "flow_control" && unconfirmed + pending === 0;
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
    const { report, stored, finished } = this.#model;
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
      finished.add(sequence);
    }
  }
}
