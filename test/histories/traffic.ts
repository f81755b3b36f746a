// Sends seeded random operations to the streams of one account. It reads their state from the
// server, so it continues after any restart. Nothing that it leaves behind expires within decades,
// so the result reads the same on any day.

import type { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import type { ApiSession, Json } from "../support/nats-stores/api-session.ts";
import { waitUntil } from "../support/wait-until.ts";
import { pull } from "./account-view.ts";

const decadesNanos = 2e18;
const shortestAgeNanos = 1e8;

/**
 * `since` is the minor version of nats-server that a setting needs. A low `max_bytes` gives small
 * blocks.
 */
type Choice = { readonly since?: number } & Record<string, unknown>;

const streamKinds: Readonly<Record<string, Choice>> = {
  PLAIN: { allow_rollup_hdrs: true },
  SMALL: { max_bytes: 120_000, allow_rollup_hdrs: true },
  KEYS: { max_msgs_per_subject: 1, max_bytes: 120_000, allow_rollup_hdrs: true },
  REVISIONS: { max_msgs_per_subject: 3, allow_rollup_hdrs: true },
  QUEUE: { retention: "workqueue", max_bytes: 120_000 },
  INTEREST: { retention: "interest", max_bytes: 120_000 },
  PACKED: { since: 10, compression: "s2", max_bytes: 120_000 },
  LATE: { since: 10, first_seq: 5_000_000_000, max_msgs: 25 },
  TIMED: { since: 11, allow_msg_ttl: true, max_bytes: 120_000 },
};

const edits: readonly Choice[] = [
  { max_msgs: 10 },
  { max_msgs: -1 },
  { max_msgs_per_subject: 2 },
  { max_msgs_per_subject: 5 },
  { description: "edited" },
  { since: 10, compression: "s2" },
  { since: 10, compression: "none" },
];

export interface TrafficDeps {
  readonly session: ApiSession;
  readonly random: SimulatedRandom;
  /** The minor version of nats-server. */
  readonly version: number;
  readonly isClustered: boolean;
  readonly note: (text: string) => void;
}

export class Traffic {
  readonly #deps: TrafficDeps;

  constructor(deps: TrafficDeps) {
    this.#deps = deps;
  }

  /** Creates streams until there are `count`. */
  async addStreams(count: number): Promise<void> {
    const { session, random, version } = this.#deps;
    const names = new Set<string>((await session.require("STREAM.NAMES")).streams);
    const kinds = Object.entries(streamKinds).filter(([, { since = 0 }]) => since <= version);
    while (names.size < count) {
      const [name] = random.pick(kinds);
      if (!names.has(name)) {
        names.add(name);
        await this.#create(name);
      }
    }
  }

  /**
   * With `isDegraded`, a server is down, so only publishes, removals and deliveries with three
   * replicas are used.
   */
  async run(steps: number, isDegraded = false): Promise<void> {
    const { session, random } = this.#deps;
    const names: string[] = [];
    for (const { config } of (await session.require("STREAM.LIST")).streams) {
      names.push(...(isDegraded && config.num_replicas < 3 ? [] : [config.name]));
    }
    for (let step = 0; step < steps && names.length > 0; step++) {
      const info = await session.require(`STREAM.INFO.${random.pick(names.sort())}`);
      await this.#step(info, random.below(isDegraded ? 82 : 100), isDegraded);
    }
  }

  #step(info: Json, roll: number, isDegraded: boolean): Promise<unknown> {
    const operations: readonly (readonly [below: number, () => Promise<unknown>])[] = [
      [38, () => this.#publish(info)],
      [62, () => this.#consume(info, isDegraded)],
      [75, () => this.#deleteMessage(info)],
      [82, () => this.#purge(info)],
      [91, () => this.#addConsumer(info)],
      [93, () => this.#deleteConsumer(info)],
      [98, () => this.#edit(info, this.#choose(edits))],
      [99, () => this.#expire(info)],
      [100, () => this.#recreate(info)],
    ];
    return operations.find(([below]) => roll < below)?.[1]() ?? Promise.resolve();
  }

  #choose(choices: readonly Choice[]): object {
    const { random, version } = this.#deps;
    const { since: _, ...choice } = random.pick(
      choices.filter(({ since = 0 }) => since <= version),
    );
    return choice;
  }

  /** A rejection is part of the history. */
  async #api(subject: string, body?: object): Promise<Json> {
    const reply = await this.#deps.session.api(subject, body);
    this.#deps.note(`  ${subject} ${JSON.stringify(body ?? {})} ${reply.error?.description ?? ""}`);
    return reply;
  }

  async #create(name: string): Promise<void> {
    const { random, isClustered } = this.#deps;
    const { since: _, ...kind } = streamKinds[name] ?? {};
    const config = {
      name,
      subjects: [`${name}.>`],
      duplicate_window: decadesNanos,
      num_replicas: isClustered ? random.pick([1, 3, 3, 3]) : 1,
      ...kind,
    };
    await this.#api(`STREAM.CREATE.${name}`, config);
    await this.#addConsumer({ config, state: { last_seq: 0 } });
  }

  async #recreate({ config }: Json): Promise<void> {
    await this.#api(`STREAM.DELETE.${config.name}`);
    await this.#create(config.name);
  }

  #edit({ config }: Json, changes: object): Promise<Json> {
    return this.#api(`STREAM.UPDATE.${config.name}`, { ...config, ...changes });
  }

  /** Lets all messages expire, and then removes the age limit again. */
  async #expire(info: Json): Promise<void> {
    const { session } = this.#deps;
    if (info.config.allow_msg_ttl !== true) {
      await this.#edit(info, { max_age: shortestAgeNanos, duplicate_window: shortestAgeNanos });
      const isEmpty = async (): Promise<boolean> =>
        (await session.require(`STREAM.INFO.${info.config.name}`)).state.messages === 0;
      await waitUntil("the messages to expire", isEmpty, 30_000);
      await this.#edit(info, {});
    }
  }

  async #publish({ config }: Json): Promise<void> {
    const { session, random, note } = this.#deps;
    const publishes = Array.from({ length: 1 + random.below(14) }, () => {
      const id = random.below(1e9);
      const fields = random.pick<Record<string, string>>([
        {},
        {},
        { "Nats-Msg-Id": `id-${id}` },
        config.allow_msg_ttl === true ? { "Nats-TTL": random.pick(["500000h", "never"]) } : {},
        config.allow_rollup_hdrs && random.isOne(6) ? { "Nats-Rollup": "sub" } : { Trace: "x" },
      ]);
      const body = `${id} `.repeat(random.below(config.max_bytes > 0 ? 400 : 20));
      return session.publish(`${config.name}.${random.below(6)}`, body, fields);
    });
    const sequences = (await Promise.all(publishes)).map(({ seq }) => seq);
    note(`  publish ${config.name} ${sequences.at(0)} to ${sequences.at(-1)}`);
  }

  #recent({ state }: Json): number {
    return Math.max(state.last_seq - this.#deps.random.below(25), 1);
  }

  async #deleteMessage(info: Json): Promise<void> {
    const { session, random } = this.#deps;
    const { first_seq, last_seq } = info.state;
    const seq = random.pick([this.#recent(info), this.#recent(info), first_seq, last_seq]);
    const request = { seq, no_erase: random.isOne(2) };
    // A cluster before 2.11 does not reply if the message is absent.
    if ((await session.api(`STREAM.MSG.GET.${info.config.name}`, { seq })).message !== undefined) {
      await this.#api(`STREAM.MSG.DELETE.${info.config.name}`, request);
    }
  }

  #purge(info: Json): Promise<Json> {
    const { random } = this.#deps;
    const filter = `${info.config.name}.${random.below(6)}`;
    const request = random.pick([
      { filter },
      { filter, keep: 1 },
      { keep: 8 },
      { seq: this.#recent(info) },
      {},
    ]);
    return this.#api(`STREAM.PURGE.${info.config.name}`, request);
  }

  #addConsumer(info: Json): Promise<Json> {
    const { name: stream, retention } = info.config;
    const { random } = this.#deps;
    const name = `c${random.below(1e6)}`;
    const kinds: readonly Choice[] = [
      {},
      { max_deliver: 3 },
      { filter_subject: `${stream}.1` },
      { since: 10, filter_subjects: [`${stream}.2`, `${stream}.3`] },
      { ack_policy: "all" },
      { deliver_policy: "new" },
      { deliver_policy: "last" },
      { deliver_policy: "last", filter_subject: `${stream}.4` },
      { deliver_policy: "last_per_subject", filter_subject: `${stream}.*` },
      { deliver_policy: "by_start_sequence", opt_start_seq: this.#recent(info) },
      retention === "limits" ? { num_replicas: 1 } : {},
    ];
    const kind = this.#choose(retention === "workqueue" ? kinds.slice(0, 4) : kinds);
    return this.#api(`CONSUMER.CREATE.${stream}.${name}`, {
      stream_name: stream,
      config: { name, durable_name: name, ack_policy: "explicit", ack_wait: decadesNanos, ...kind },
    });
  }

  async #pickConsumer(stream: string): Promise<string | null> {
    const { session, random } = this.#deps;
    const names: string[] = (await session.require(`CONSUMER.NAMES.${stream}`)).consumers ?? [];
    return names.length === 0 ? null : random.pick(names.sort());
  }

  async #deleteConsumer({ config }: Json): Promise<void> {
    const name = await this.#pickConsumer(config.name);
    if (name !== null) {
      await this.#api(`CONSUMER.DELETE.${config.name}.${name}`);
    }
  }

  async #consume({ config }: Json, isDegraded: boolean): Promise<void> {
    const { session, random, note } = this.#deps;
    const name = await this.#pickConsumer(config.name);
    if (name === null || (isDegraded && !(await this.#isReplicated(config.name, name)))) {
      return;
    }
    for (const { reply = "" } of await pull(session, config.name, name, 1 + random.below(8))) {
      const answer = random.pick(["+ACK", "+ACK", "+ACK", "+ACK", "+TERM", "-NAK", ""]);
      note(`  ${reply} ${answer}`);
      if (answer === "+ACK") {
        await session.connection.request(reply, answer, { timeout: 10_000 });
      } else if (answer !== "") {
        session.connection.publish(reply, answer);
      }
    }
  }

  async #isReplicated(stream: string, name: string): Promise<boolean> {
    const subject = `$JS.API.CONSUMER.INFO.${stream}.${name}`;
    const reply = await this.#deps.session.connection.request(subject).catch(() => null);
    return reply?.json<Json>().cluster?.replicas?.length === 2;
  }
}
