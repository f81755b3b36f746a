// Generates the publishes of the user ann. Each is mostly a valid use of her own data, in which any
// subject, name or header may be replaced by one that refers to the data of bob.

import { routes } from "../../../src/jetstream/api/api-routes.ts";
import { natsHeaderNames } from "../../../src/jetstream/stream/publish/nats-headers.ts";
import type { Dice } from "../../fuzz/delivery-dice.ts";
import { roots } from "./tenant-world.ts";

export type Publish = readonly [subject: string, body: string, reply: string, headers: string];

export class ArbitraryRequests {
  readonly #dice: Dice;
  #stream: keyof typeof roots = "ORDERS";

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  next(): Publish {
    const dice = this.#dice;
    this.#stream = dice.pick(["KV_prefs", "ORDERS", "JOBS"]);
    const [subject, body] = dice.pick<() => readonly [string, string]>([
      () => [this.#subject(), "of ann"],
      () => [this.#subject(), "of ann"],
      () => this.#get(),
      () => this.#create(),
      () => [
        `$JS.API.CONSUMER.MSG.NEXT.${this.#stream}.${this.#consumer()}`,
        '{"batch":9,"no_wait":true}',
      ],
      () => this.#acknowledge(),
      () => this.#anyRequest(),
    ])();
    const hasHeaders = dice.onceIn(body === "of ann" ? 2 : 8);
    const headers = hasHeaders ? dice.many(1, 2, () => `${this.#header()}\r\n`).join("") : "";
    return [subject, body, dice.onceIn(8) ? "" : this.#destination(), headers];
  }

  #subject(): string {
    const dice = this.#dice;
    const tail = dice.onceIn(2)
      ? dice.pick(["ann.k", "ann.j", "ann.k", "ann.*", "ann.>"])
      : dice.pick([
          "bob.k",
          "bob.k",
          "bob.later",
          "bob.>",
          "shared.k",
          "*.k",
          "*.*",
          ">",
          "ann.>.k",
        ]);
    return `${roots[this.#stream]}.${tail}`;
  }

  #destination(): string {
    const dice = this.#dice;
    const other = `${dice.pick(["$KV.prefs", "orders", "jobs", "_INBOX"])}.${dice.pick(["ann", "bob", "shared"])}.k`;
    const request = `$JS.API.CONSUMER.DELETE.${this.#stream}.bob=-work`;
    return dice.onceIn(3) ? dice.pick([other, other, other, request]) : "_INBOX.ann.x.y";
  }

  #consumer(): string {
    return this.#dice.pick(["own", "own", "own", "ann=-own", "work", "bob=-work", "*", ">"]);
  }

  #header(): string {
    const dice = this.#dice;
    const schedule = `Nats-Schedule: @every 1s\r\nNats-Schedule-Target: ${this.#subject()}`;
    const value = dice.pick(["1", "all", "1s", this.#subject()]);
    return dice.pick([
      `Nats-Rollup:${dice.pick([" all", "ALL", " sub", "\r\nNats-Rollup: all"])}`,
      schedule,
      `${schedule}\r\nNats-Schedule-Source: ${this.#subject()}`,
      `Nats-Schedule-Next: purge\r\nNats-Scheduler: ${this.#subject()}`,
      `Nats-Trace-Dest: ${this.#destination()}`,
      "Nats-Expected-Last-Msg-Id: 1",
      "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1",
      `Nats-Request-Info: {"acc":"APP","reply":"${this.#subject()}.b.1.ok.1.0.$FI"}`,
      `${natsHeaderNames[dice.below(natsHeaderNames.length)]}: ${value}`,
    ]);
  }

  /**
   * Keeps each field once in `times`, and sometimes changes the case of its name, which the API
   * ignores.
   */
  #some(times: number, fields: object): object {
    return Object.fromEntries(
      Object.entries(fields)
        .filter(() => this.#dice.onceIn(times))
        .map(([name, value]) => [this.#dice.onceIn(8) ? name.toUpperCase() : name, value]),
    );
  }

  /** A strict server merges consecutive objects. */
  #json(create: () => object): string {
    return this.#dice
      .many(1, this.#dice.onceIn(4) ? 2 : 1, () => JSON.stringify(create()))
      .join("");
  }

  #get(): readonly [string, string] {
    const dice = this.#dice;
    const body = this.#json(() =>
      this.#some(3, {
        seq: dice.below(5),
        last_by_subj: this.#subject(),
        next_by_subj: this.#subject(),
        multi_last: dice.many(1, 2, () => this.#subject()),
        ...this.#some(2, { batch: 9, start_time: "2000-01-01T00:00:00Z" }),
      }),
    );
    return dice.pick<readonly [string, string]>([
      [`$JS.API.DIRECT.GET.${this.#stream}.${this.#subject()}`, dice.onceIn(4) ? body : ""],
      [`$JS.API.DIRECT.GET.${this.#stream}`, body],
      [`$JS.API.STREAM.MSG.GET.${this.#stream}`, body],
      [
        `$JS.API.STREAM.INFO.${this.#stream}`,
        this.#json(() => this.#some(1, { subjects_filter: this.#subject() })),
      ],
    ]);
  }

  #create(): readonly [string, string] {
    const dice = this.#dice;
    const [stream, name] = [this.#stream, this.#consumer()];
    const filter = dice.onceIn(2) ? this.#subject() : `${roots[stream]}.ann.>`;
    const body = this.#json(() => ({
      stream_name: stream,
      config: {
        durable_name: dice.onceIn(6) ? "" : name,
        filter_subject: dice.onceIn(6) ? "" : filter,
        ack_policy: dice.pick(["explicit", "explicit", "all"]),
        ...this.#some(4, {
          deliver_subject: this.#destination(),
          dead_letter_subject: dice.pick(["$KV.prefs.ann.k", "orders.ann.k", "orders.bob.k"]),
        }),
        ...this.#some(12, {
          name: this.#consumer(),
          filter_subjects: [this.#subject(), this.#subject()],
          metadata: { "midge.dead_letter.subject": this.#destination() },
          direct: true,
        }),
      },
    }));
    const full = `CREATE.${stream}.${name}.${filter}`;
    const form = dice.pick([full, full, `CREATE.${stream}`, `DURABLE.CREATE.${stream}.${name}`]);
    return dice.onceIn(6)
      ? [`$JS.API.CONSUMER.${dice.pick(["DELETE", "INFO"])}.${stream}.${name}`, ""]
      : [`$JS.API.CONSUMER.${form}`, body];
  }

  /** The first sequences of each stream are messages of bob. */
  #acknowledge(): readonly [string, string] {
    const dice = this.#dice;
    const name = dice.pick(["own", "ann=-own", "bob=-work"]);
    const numbers = `1.${dice.between(1, 8)}.${dice.between(1, 3)}.1.0`;
    return [`$JS.ACK.${this.#stream}.${name}.${numbers}`, dice.pick(["", "+TERM", "-NAK", "+NXT"])];
  }

  #anyRequest(): readonly [string, string] {
    const pattern = routes[this.#dice.below(routes.length)]?.pattern ?? "";
    const subject = pattern.replace(/[*>]/, this.#stream).replace("*", this.#consumer());
    const fields = { seq: 1, filter: this.#subject(), deliver_subject: this.#destination() };
    return [`$JS.API.${subject}`, JSON.stringify(this.#some(3, fields))];
  }
}
