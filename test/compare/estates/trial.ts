// Takes one estate through its history, the move and further traffic. The target is compared first
// with what the origin had, and then with the control, which has received the same traffic without
// moving.

import assert from "node:assert/strict";
import { BunHost } from "../../../src/host/bun-host.ts";
import type { Dice } from "../../fuzz/delivery-dice.ts";
import { commandResult } from "../../support/run-command.ts";
import { Estate, type Stream } from "./estate.ts";
import { NamedDifferences, type PlannedStream, sourceIdentity } from "./named-differences.ts";
import type { HubAccount, Servers, Sessions } from "./servers.ts";
import { keys } from "./settings.ts";
import {
  isRecount,
  type Mismatch,
  mismatchesOf,
  requireNone,
  type Snapshot,
  takeSnapshot,
} from "./snapshot.ts";
import { eventually, Traffic, untilCaughtUp } from "./traffic.ts";
import { isWorkable, Worker } from "./workers.ts";

interface WorkerPair {
  readonly stream: Stream;
  readonly consumer: string;
  readonly control: Worker;
  readonly live: Worker;
}

const host: BunHost = new BunHost("midge");
/** Replicas and consumers may take a moment to reflect the last change. */
const settleMillis = 5000;

export class Trial {
  readonly estate: Estate;
  /** The reasons that `plan` gave for not moving a stream or an account. */
  readonly refusals: string[] = [];
  /** The commands and their output. */
  readonly transcript: string[] = [];
  readonly #servers: Servers;
  readonly #traffic: Traffic;
  readonly #order: readonly HubAccount[];
  readonly #flags: readonly string[];
  readonly #workers: WorkerPair[] = [];

  constructor(dice: Dice, servers: Servers) {
    this.estate = new Estate(dice, servers);
    this.#servers = servers;
    this.#traffic = new Traffic(this.estate);
    this.#order = dice.onceIn(2) ? ["A", "B"] : ["B", "A"];
    this.#flags = dice.onceIn(3) ? [] : ["--allow-duplicates"];
  }

  /**
   * Throws if the move fails after its plan has passed, or changes something that the plan did not
   * name.
   */
  async run(isTargetMidge: boolean): Promise<"moved" | "refused"> {
    const { estate } = this;
    await estate.createStreams();
    await this.#makeHistory();
    await this.#makeHistory();
    const republished = await recordRepublished(this.#servers.target);
    let named = await this.#plan(true);
    if (named !== null && estate.dice.onceIn(2)) {
      await this.#requireMigrate("copy");
      await this.#makeHistory();
      named = await this.#plan(false);
    }
    if (named === null) {
      await this.#publishEverywhere();
      return "refused";
    }
    const expectedRepublished = await recordRepublished(estate.control);
    await this.#move(named);
    for (const stream of isTargetMidge ? estate.streams : []) {
      await this.#traffic.requireDuplicate(stream, !named.has(stream, "duplicate_ids"));
    }
    await this.#publishEverywhere();
    await this.#compareWithControl(named, "after more publishes", estate.streams);
    await this.#finishJobs(named);
    for (const { name } of this.#exactStreams) {
      const own = (all: string[]): string[] =>
        all.filter((line) => line.startsWith(`out.${name}.`));
      await eventually(
        async () => assert.deepEqual(own(republished), own(expectedRepublished)),
        settleMillis,
      );
    }
    return "moved";
  }

  /** The moved streams whose messages must equal the control's. */
  get #exactStreams(): readonly Stream[] {
    return this.estate.streams.filter(
      (stream) => stream.account !== "leaf" && !this.#traffic.rereading.has(stream),
    );
  }

  get #accounts(): readonly HubAccount[] {
    return this.#order.filter((account) =>
      this.estate.streams.some((stream) => stream.account === account),
    );
  }

  async #makeHistory(): Promise<void> {
    const { dice, streams, control, live } = this.estate;
    for (const stream of streams) {
      if (stream.account !== "leaf" && !dice.onceIn(3)) {
        await this.#addConsumer(stream);
      }
      for (const key of dice.many(0, 9, () => dice.pick(keys))) {
        await this.#traffic.publish(stream, key);
      }
      for (const pair of this.#workers.filter((one) => one.stream === stream)) {
        const [jobs, salt] = [dice.below(7), dice.below(1000)];
        await pair.control.work(control[stream.account], jobs, salt);
        await pair.live.work(live[stream.account], jobs, salt);
      }
      if (dice.onceIn(3)) {
        await this.#traffic.remove(stream);
      }
      if (dice.onceIn(8)) {
        await this.#traffic.update(stream);
      }
    }
  }

  async #addConsumer(stream: Stream): Promise<void> {
    const config = await this.estate.createConsumer(stream);
    if (config !== null && isWorkable(config)) {
      this.#workers.push({
        stream,
        consumer: config.name,
        control: new Worker(stream.name, config),
        live: new Worker(stream.name, config),
      });
    }
  }

  async #publishEverywhere(): Promise<void> {
    for (const stream of this.estate.streams) {
      for (const key of keys) {
        await this.#traffic.publish(stream, key);
      }
    }
  }

  /**
   * Returns null if the move is refused. With `mayDelete`, refused streams are deleted so that the
   * rest of the estate is still tried.
   */
  async #plan(mayDelete: boolean): Promise<NamedDifferences | null> {
    const planned: PlannedStream[] = [];
    for (const account of this.#accounts) {
      const { text, code } = await this.#migrate(account, "plan", "--json");
      assert.ok(text.startsWith("{"), `plan failed: ${text}`);
      const plan: { errors: string[]; streams: PlannedStream[] } = JSON.parse(text);
      planned.push(...plan.streams);
      if (code === 0) {
        continue;
      }
      this.refusals.push(...plan.errors, ...plan.streams.flatMap(({ errors }) => errors));
      await this.#requireRefusal(account);
      const refused = this.estate.streams.filter((stream) =>
        plan.streams.some(({ name, errors }) => name === stream.name && errors.length > 0),
      );
      if (!mayDelete || refused.length === 0) {
        return null;
      }
      for (const stream of refused) {
        await this.estate.delete(stream);
      }
      return this.#plan(mayDelete);
    }
    return planned.length === 0 ? null : new NamedDifferences(planned);
  }

  async #requireRefusal(account: HubAccount): Promise<void> {
    const before = await this.#snapshots(account);
    assert.equal((await this.#migrate(account, "cutover")).code, 1, "cutover ignored a refusal");
    for (const [{ name }, snapshot] of before) {
      const after = await takeSnapshot(this.estate.live[account], name);
      requireNone(`${name} after a refusal`, mismatchesOf(snapshot, after));
    }
  }

  async #move(named: NamedDifferences): Promise<void> {
    const { estate } = this;
    const before = await this.#snapshots("A", "B", "leaf");
    await this.#requireMigrate("cutover");
    await this.#servers.switchOver();
    const switched = performance.now();
    estate.live = this.#servers.target;
    this.#traffic.hasMoved = true;
    for (const [stream, snapshot] of before) {
      if (named.rereads(stream) > 0) {
        this.#traffic.rereading.add(stream);
        await untilCaughtUp(estate.live[stream.account], stream.name, switched);
      }
      await eventually(
        async () =>
          requireNone(
            `${stream.name} after the move`,
            await this.#unexplained(named, stream, snapshot),
          ),
        settleMillis,
      );
    }
    for (const account of this.#accounts) {
      const { streams } = await estate.live[account].require("STREAM.NAMES");
      const moved = estate.streams.filter((stream) => stream.account === account);
      assert.deepEqual(streams.sort(), moved.map(({ name }) => name).sort());
    }
  }

  async #finishJobs(named: NamedDifferences): Promise<void> {
    const { control, live } = this.estate;
    const streams = this.#exactStreams;
    for (const pair of this.#workers.filter((one) => streams.includes(one.stream))) {
      const { stream, consumer } = pair;
      await pair.control.returnOpenJobs(control[stream.account]);
      if (!named.restarts(stream, consumer)) {
        await pair.live.returnOpenJobs(live[stream.account]);
      }
      const expected = await pair.control.finishAll(control[stream.account]);
      named.requireJobs(
        stream,
        consumer,
        expected,
        await pair.live.finishAll(live[stream.account]),
      );
    }
    // Acknowledgements remove messages from these streams. An exhausted job that came again is
    // removed only at the target.
    const consumed = streams.filter(
      (stream) =>
        stream.config.retention !== "limits" &&
        !stream.consumers.some(({ name }) => named.has(stream, "retained_messages", name)) &&
        !stream.consumers.some(
          ({ name, max_deliver }) => max_deliver && named.extraJobs(stream, name) > 0,
        ),
    );
    await this.#compareWithControl(named, "after its jobs", consumed);
  }

  /** The control has its own timestamps. Its consumers are compared by what they deliver. */
  async #compareWithControl(
    named: NamedDifferences,
    when: string,
    streams: readonly Stream[],
  ): Promise<void> {
    const isContent = ({ path }: Mismatch): boolean =>
      /^(?:state|messages)\./.test(path) &&
      !path.endsWith(".time") &&
      !path.endsWith(sourceIdentity);
    for (const stream of streams) {
      await eventually(async () => {
        const expected = await takeSnapshot(this.estate.control[stream.account], stream.name);
        const mismatches = await this.#unexplained(named, stream, expected);
        requireNone(`${stream.name} ${when}`, mismatches.filter(isContent));
      }, settleMillis);
    }
  }

  /**
   * Of a stream that has stored messages again within the announced number, only the settings can
   * be compared.
   */
  async #unexplained(
    named: NamedDifferences,
    stream: Stream,
    expected: Snapshot,
  ): Promise<readonly Mismatch[]> {
    const actual = await takeSnapshot(this.estate.live[stream.account], stream.name);
    const growth = (path: string): number => Number(actual.get(path)) - Number(expected.get(path));
    // A mirror that reads its origin again also repeats the gaps, so its sequence is no measure.
    const added = growth(stream.config.mirror ? "state.messages" : "state.last_seq");
    const allowed = named.rereads(stream);
    const hasReread = allowed > 0 && growth("state.last_seq") > 0 && added <= allowed;
    const stale = this.#staleCounters(stream, expected);
    return mismatchesOf(expected, actual)
      .filter(({ path }) => !hasReread || path.includes("config."))
      .filter((mismatch) => !isRecount(expected, mismatch))
      .filter(({ path }) => !stale.some((prefix) => path.startsWith(prefix)))
      .filter((mismatch) => !named.explains(stream, mismatch));
  }

  /**
   * nats-server counts an open job whose message was removed until its `ack_wait` ends. Such a
   * consumer is compared by its deliveries.
   */
  #staleCounters(stream: Stream, snapshot: Snapshot): readonly string[] {
    const isRemoved = (sequence: number): boolean => !snapshot.has(`messages.${sequence}.subject`);
    return this.#workers
      .filter((pair) => pair.stream === stream && pair.live.openJobs.some(isRemoved))
      .flatMap(({ consumer }) =>
        ["ack_floor", "num_ack_pending", "num_redelivered"].map(
          (key) => `consumers.${consumer}.${key}`,
        ),
      );
  }

  async #snapshots(...accounts: readonly string[]): Promise<ReadonlyMap<Stream, Snapshot>> {
    const snapshots = new Map<Stream, Snapshot>();
    for (const stream of this.estate.streams.filter(({ account }) => accounts.includes(account))) {
      snapshots.set(stream, await takeSnapshot(this.estate.live[stream.account], stream.name));
    }
    return snapshots;
  }

  async #requireMigrate(action: string): Promise<void> {
    for (const account of this.#accounts) {
      const { text, code } = await this.#migrate(account, action);
      assert.ok(code === 0, `${action} of ${account} failed after its plan had passed:\n${text}`);
    }
  }

  async #migrate(
    account: HubAccount,
    ...words: readonly string[]
  ): ReturnType<typeof commandResult> {
    const { urlOf } = this.#servers;
    const sides = ["--from", urlOf("origin", account), "--to", urlOf("target", account)];
    const command = ["migrate", ...words, ...this.#flags, ...sides];
    const result = await commandResult(host, command);
    this.transcript.push(command.join(" "), result.text);
    return result;
  }
}

async function recordRepublished({ A, B }: Sessions): Promise<string[]> {
  const lines: string[] = [];
  for (const { connection } of [A, B]) {
    connection.subscribe("out.>", {
      callback: (_, message) => {
        lines.push(
          `${message.subject} ${message.headers?.get("Nats-Sequence")} ${message.string()}`,
        );
      },
    });
    await connection.flush();
  }
  return lines;
}
