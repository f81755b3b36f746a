// Creates the workers of a work queue paused, and resumes them later. A job that a worker finishes
// before a copy of the queue has connected would be missing from that copy.

import type { ApiFailure } from "../client/api-request.ts";
import { extensionIn } from "../client/midge-extension.ts";
import { parseGoTime } from "../formats/go-time.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import type { StreamObserver } from "./declared-copies.ts";
import { failed, type Outcome, outcomeOf, type Send } from "./outcome.ts";
import { isPausedForCopies, pauseDeadline } from "./pause-deadline.ts";

export interface PausingDeps extends StreamObserver {
  readonly send: Send;
  /** False if nats-server may respond. */
  readonly isOwnServer: boolean;
  /** Sends an invalid request. Returns null if the server has responded, or else why it has not. */
  probe(operation: string, body: JsonObject): Promise<string | null>;
  warn(text: string): void;
}

export class PausedWorkers {
  readonly #deps: PausingDeps;
  /** The deadline of each worker that this run has paused. */
  readonly #deadlines: Map<Change, string> = new Map();

  constructor(deps: PausingDeps) {
    this.#deps = deps;
  }

  /** Returns the configuration with a pause, or unchanged if the worker must not get one. */
  async withPause(change: Change, config: JsonObject, millis: number): Promise<JsonObject> {
    const { stream, consumer, label } = change.definition;
    const { isOwnServer } = this.#deps;
    this.#deadlines.delete(change);
    const info = await this.#deps.describe(stream);
    // On nats-server, a copy would drain the jobs of a paused worker.
    if (info.ok && !isOwnServer && extensionIn(info.value) === null) {
      return config;
    }
    const unpaused = (cause: string): JsonObject => {
      this.#deps.warn(
        `the copies of ${stream} may lack the first jobs of ${label}, because ${cause}`,
      );
      return config;
    };
    if (!info.ok) {
      return unpaused(`the lookup of its stream failed: ${info.refusal.description}`);
    }
    const obstacle = isOwnServer
      ? null
      : await this.#deps.probe(`CONSUMER.PAUSE.${stream}.${consumer}`, { pause_until: "invalid" });
    if (obstacle !== null) {
      return unpaused(obstacle);
    }
    // The server's clock decides when the pause ends.
    const pause_until = pauseDeadline(parseGoTime(String(info.value["ts"])) ?? 0n, millis);
    this.#deadlines.set(change, pause_until);
    return { ...config, pause_until };
  }

  /** Whether this run or an interrupted one has paused the worker. */
  isPaused(change: Change): boolean {
    return this.#deadlineOf(change) !== undefined;
  }

  /** Leaves a pause alone that a user has requested in the meantime. */
  async resume(change: Change): Promise<Outcome> {
    const { stream, consumer } = change.definition;
    const config = await this.#deps.send(`CONSUMER.INFO.${stream}.${consumer}`);
    const reply =
      config.ok && isPausedForCopies(config.value)
        ? await this.#deps.send(`CONSUMER.PAUSE.${stream}.${consumer}`, {})
        : config;
    return reply.ok
      ? outcomeOf(change, config)
      : this.leavePaused(change, "was not resumed:", reply.refusal);
  }

  /** The pause ends at its deadline, or in the next run. */
  leavePaused(change: Change, cause: string, failure: ApiFailure): Outcome {
    const description = `it is paused until ${this.#deadlineOf(change)}, and ${cause} ${failure.description}`;
    return failed(change, { ...failure, description });
  }

  #deadlineOf(change: Change): unknown {
    return change.kind === "missing" ? this.#deadlines.get(change) : change.config["pause_until"];
  }
}
