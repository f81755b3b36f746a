// Connects the sequences of one run to a real or simulated server. They wait only on the host's
// clock, so the same code runs in real and in simulated time.

import type { Host } from "../../../src/ports/host.ts";
import { type Received, SimulatedClient } from "../../simulation/host/simulated-client.ts";
import type { Json } from "../nats-stores/api-session.ts";
import type { Address } from "../procedures/session.ts";

export type ClientHost = Pick<Host, "clock" | "timers" | "network">;

export const timeoutMillis = 60_000;
const maxPollMillis = 300;

/** The servers did not do what a step needs, so the sequence cannot continue. */
export class StuckError extends Error {}

/** A timeout or a status has the form of an API error. */
export function decoded(reply: Received | null): Json {
  if (reply === null || reply.body === "") {
    return { error: { err_code: reply === null ? "timeout" : statusOf(reply) } };
  }
  return JSON.parse(reply.body);
}

export function statusOf({ headers }: Received): string {
  return /^NATS\/1\.0 (\d+)/.exec(headers)?.[1] ?? "";
}

export function errorOf(reply: Json): number | string | null {
  return reply.error === undefined ? null : (reply.error.err_code ?? reply.error.code);
}

export class Connection implements Disposable {
  readonly host: ClientHost;
  #client: SimulatedClient | null = null;
  #names = 0;

  constructor(host: ClientHost) {
    this.host = host;
  }

  get client(): SimulatedClient {
    if (this.#client === null) {
      throw new Error("the connection is not open");
    }
    return this.#client;
  }

  /** Replaces the client, and waits until JetStream responds. */
  async open(server: Address): Promise<void> {
    const { network, timers } = this.host;
    this.#client?.close();
    this.#client = new SimulatedClient(`c${++this.#names}`, { network, timers, server });
    await this.required("INFO");
  }

  newInbox(): string {
    return `inbox.${++this.#names}`;
  }

  async api(
    subject: string,
    body: object | null = null,
    maxMillis: number = timeoutMillis,
  ): Promise<Json> {
    const text = body === null ? "" : JSON.stringify(body);
    return decoded(await this.client.request(`$JS.API.${subject}`, text, "", maxMillis));
  }

  /** Repeats an idempotent request until it succeeds with a response that `fits`. */
  async required(
    subject: string,
    body: object | null = null,
    fits: (reply: Json) => boolean = (): boolean => true,
  ): Promise<Json> {
    let reply: Json;
    // A request may be lost during an election, but a busy machine may need long to respond.
    let waitMillis = 5000;
    const succeeds = async (): Promise<boolean> => {
      reply = await this.api(subject, body, waitMillis);
      waitMillis *= errorOf(reply) === "timeout" ? 3 : 1;
      return reply.error === undefined && fits(reply);
    };
    if (!(await this.becomesTrue(succeeds))) {
      const { error, cluster, ...rest } = reply;
      throw new StuckError(
        `${subject} responds with ${JSON.stringify(error ?? { cluster, ...rest, config: undefined })}`,
      );
    }
    return reply;
  }

  async until(expectation: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    if (!(await this.becomesTrue(condition))) {
      throw new StuckError(`timed out waiting until ${expectation}`);
    }
  }

  async becomesTrue(
    condition: () => boolean | Promise<boolean>,
    maxMillis: number = timeoutMillis,
  ): Promise<boolean> {
    const { clock } = this.host;
    const end = clock.monotonicMillis() + maxMillis;
    for (let millis = 5; !(await condition()); millis = Math.min(2 * millis, maxPollMillis)) {
      if (clock.monotonicMillis() >= end) {
        return false;
      }
      await this.pause(millis);
    }
    return true;
  }

  pause(millis: number): Promise<void> {
    return new Promise((resolve) => this.host.timers.after(millis, resolve));
  }

  [Symbol.dispose](): void {
    this.#client?.close();
  }
}
