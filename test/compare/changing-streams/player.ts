// Plays a plan on real servers of one executable, and records the result and the CPU time of each
// step.

import { waitUntil } from "../../support/wait-until.ts";
import { Deployment, type Publish, patienceMillis } from "./deployment.ts";
import { contents, createConsumer, duplicates, operations } from "./operations.ts";
import {
  configOf,
  messageOf,
  oldKeys,
  oldMessages,
  type Plan,
  revisions,
  type Step,
} from "./plan.ts";

export interface Outcome {
  readonly name: string;
  /** JSON, or the error that ended the run. */
  readonly result: string;
  readonly isError: boolean;
  readonly cpuSeconds: number;
  readonly hasFailure: boolean;
  /** True if a search ended only after the stream had stopped changing. */
  readonly isStarved: boolean;
}

const changeMillis = 25;
const idleChangeMillis = 150;
const pollMillis = 8;
/**
 * The pause between the messages that may expire and the others, which is the time left for lifting
 * `max_age`.
 */
const marginMillis = 12_000;

/**
 * Without `isDisturbed`, there are no failures, and each change is made after its operation. The
 * results must not depend on that.
 */
export async function play(
  command: readonly string[],
  plan: Plan,
  isDisturbed: boolean,
): Promise<Outcome[]> {
  await using on = new Deployment(command, plan.replicas);
  const player = new Player(on, plan, isDisturbed);
  await player.record("start", false, async () => {
    await on.start();
    await on.api("STREAM.CREATE.S", configOf(plan));
  });
  await player.record("fill", false, () => player.fill());
  for (const [at, step] of plan.steps.entries()) {
    const { operation, change, failure } = step;
    const name = `${operation} during ${change}${failure === null ? "" : ` and ${failure}`}`;
    const played = isDisturbed ? step : { ...step, failure: null };
    await player.record(name, failure !== null, () => player.step(played, at));
  }
  await player.record("final contents", false, () => player.finish());
  return player.outcomes;
}

class Player {
  readonly outcomes: Outcome[] = [];
  readonly #on: Deployment;
  readonly #plan: Plan;
  readonly #isDisturbed: boolean;
  #isStarved = false;
  #expiringMillis = 0;

  constructor(on: Deployment, plan: Plan, isDisturbed: boolean) {
    this.#isDisturbed = isDisturbed;
    this.#on = on;
    this.#plan = plan;
  }

  async record(name: string, hasFailure: boolean, work: () => Promise<unknown>): Promise<void> {
    if (this.outcomes.at(-1)?.isError) {
      return;
    }
    const before = this.#on.cpuSeconds;
    this.#isStarved = false;
    const ended = await work()
      .then(async (seen) => ({
        result: JSON.stringify({ seen, state: await this.#state() }),
        isError: false,
      }))
      .catch((failure) => ({ result: `${failure}`, isError: true }));
    const cpuSeconds = this.#on.cpuSeconds - before;
    this.outcomes.push({ name, ...ended, cpuSeconds, hasFailure, isStarved: this.#isStarved });
  }

  async fill(): Promise<void> {
    const [on, plan] = [this.#on, this.#plan];
    const acks = { ack_policy: "all", ack_wait: 3600e9, max_ack_pending: 10_000 };
    await createConsumer(on, "loader", { ...acks, filter_subject: "s.*.a" });
    await createConsumer(on, "keeper", {
      ...acks,
      filter_subjects: ["s.*.b", "s.*.old", "s.*.lost"],
    });
    const old = (at: number): Publish => ({ subject: `s.o${Math.floor(at / revisions)}.old` });
    const paced = this.#isDisturbed && plan.steps[0]?.change === "max age" ? oldMessages : 0;
    if (paced > 0) {
      const began = Date.now();
      await on.pour(paced, old, revisions, changeMillis);
      this.#expiringMillis = Date.now() - began;
      await Bun.sleep(marginMillis);
    }
    await on.pour(plan.steps.length * oldMessages - paced, (at) => old(paced + at));
    await on.pour(plan.messages, (at) => messageOf(plan, at));
    await on.request({ subject: "s.7.lost", headers: "Nats-Msg-Id: lost\r\n" });
  }

  async step({ operation, change, failure, variant }: Step, at: number): Promise<unknown> {
    const on = this.#on;
    const { isSearch, run } = operations[operation];
    const mayPublish = change !== "rollups" && this.#plan.steps[at]?.failure === null;
    let failing: Promise<void> | null = null;
    const fail = (): Promise<void> => (failing ??= this.#fail(failure));
    let isRunning = this.#isDisturbed;
    const operate = async (): Promise<unknown> => {
      try {
        await Bun.sleep(4 * changeMillis);
        const [seen] = await Promise.all([
          run({ on, plan: this.#plan, variant, mayPublish, fail }),
          isSearch && fail(),
        ]);
        return seen;
      } finally {
        await fail();
        isRunning = false;
      }
    };
    on.isFailingOver = failure !== null;
    const changing =
      change === "max age" && this.#isDisturbed
        ? this.#expire(() => isRunning)
        : this.#remove(change, at, () => isRunning);
    const [seen, removedKeys] = await Promise.all([operate(), changing]);
    this.#isStarved = isSearch && failure === null && removedKeys === oldKeys;
    // The rest of the change is made at once, so that the stream's state does not depend on the
    // operation's duration.
    await on.api("STREAM.PURGE.S", { seq: (at + 1) * oldMessages + 1 });
    if (change === "rollups") {
      await on.pour(oldKeys, (key) => rollupOf(at * oldKeys + key));
    }
    await on.api("CONSUMER.DELETE.S.reader", undefined, 404);
    await on.api("STREAM.DELETE.SIDE", undefined, 404);
    // A source's consumer is deleted in the background. The next source would inherit it if a
    // failure interrupted that.
    const isClean = async (): Promise<boolean> =>
      (await on.api("STREAM.INFO.S")).state.consumer_count === 2;
    await waitUntil("the deletion of the step's consumers", isClean, patienceMillis, 250);
    on.isFailingOver = false;
    return seen;
  }

  async finish(): Promise<unknown> {
    const [on, plan] = [this.#on, this.#plan];
    const { last_seq: last } = (await on.api("STREAM.INFO.S")).state;
    const seen = [await duplicates({ on, plan })];
    for (const start of [1, Math.floor(last / 2), last - 2000]) {
      seen.push(await contents(on, { deliver_policy: "by_start_sequence", opt_start_seq: start }));
    }
    return seen;
  }

  async #state(): Promise<unknown> {
    const { messages, bytes, first_seq, last_seq, num_subjects } = (
      await this.#on.api("STREAM.INFO.S")
    ).state;
    return { messages, bytes, first_seq, last_seq, num_subjects };
  }

  /**
   * Lets the first step's old keys expire at the pace at which they were stored. Returns about how
   * many have expired.
   */
  async #expire(isWanted: () => boolean): Promise<number> {
    const [on, config] = [this.#on, configOf(this.#plan)];
    const first = Date.parse((await on.api("STREAM.INFO.S")).state.first_ts);
    const began = Date.now();
    const nanos = (began - first) * 1e6;
    await on.api("STREAM.UPDATE.S", { ...config, max_age: nanos, duplicate_window: nanos });
    const expired = (): number =>
      Math.min(1, (Date.now() - began) / this.#expiringMillis) * oldKeys;
    while (isWanted() && expired() < oldKeys) {
      await Bun.sleep(changeMillis);
    }
    const keys = expired();
    await on.api("STREAM.UPDATE.S", config);
    return keys;
  }

  /** Removes the step's old keys one at a time, and returns how many. */
  async #remove(change: Step["change"], step: number, isWanted: () => boolean): Promise<number> {
    let done = 0;
    for (; done < oldKeys && isWanted(); done++) {
      const key = step * oldKeys + done;
      const purge =
        change === "key purges" ? { filter: `s.o${key}.old` } : { seq: (key + 1) * revisions + 1 };
      await (change === "rollups"
        ? this.#on.request(rollupOf(key))
        : this.#on.api("STREAM.PURGE.S", purge));
      // The pace follows the servers' CPU time, so that a search meets as many changes on a busy
      // machine as on an idle one.
      const [cpuSeconds, end] = [this.#on.cpuSeconds, performance.now() + idleChangeMillis];
      while (this.#on.cpuSeconds === cpuSeconds && performance.now() < end) {
        await Bun.sleep(pollMillis);
      }
    }
    return done;
  }

  async #fail(failure: Step["failure"]): Promise<void> {
    const on = this.#on;
    if (failure === null) {
      return;
    }
    const leader = (await on.api("STREAM.INFO.S")).cluster?.leader;
    if (failure === "step-down") {
      await on.api("STREAM.LEADER.STEPDOWN.S");
    } else {
      await on.kill(on.servers.filter((_, at) => failure === "kill all" || leader === `n${at}`));
    }
    await on.start();
    await on.api("STREAM.INFO.S");
  }
}

function rollupOf(key: number): Publish {
  return { subject: `s.o${key}.old`, headers: `Nats-Msg-Id: o${key}\r\nNats-Rollup: sub\r\n` };
}
