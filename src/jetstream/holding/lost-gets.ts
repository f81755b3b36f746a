// Repeats the direct gets that have no response when a server or a leaf node link fails. Any replica may have been chosen for them, and
// repeating a read is safe. A batch is ended instead, because a slow replica may still respond, which would mix two batches.

import { byteTextBytes } from "../../base/byte-text.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { isDirectGet, type LoggedMessage, maxLoggedGetBytes } from "../../base/holds.ts";
import { isBatch, readRequest } from "../stream/read/direct-get-request.ts";
import { graceMillis, recentLogBytes, repeatedMillis } from "./failovers.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { LogReader, stepEntries } from "./lost-publishes.ts";
import { sendNoResponders } from "./refusals.ts";

/** After a server has failed, a batched direct get ends if it has had no response for this long and a round trip. */
const maxBatchPauseMillis = 500;
/** On a thin line, responses queue up. Gets are repeated only once none of them has been answered for this long. */
const quietMillis = 150;
/** How often the repetition of direct gets is postponed because responses are still arriving. */
const maxQuietWaits = 6;
/** Stands for all routes and gateways in `LoggedMessage.link`. */
export const anyMeshLink = 0;

/** The parts of the traffic log whose gets may be lost, by link. */
type Losses = Map<number, { readonly sinceMillis: number; readonly until: number }>;

export class LostGets {
  readonly #deps: HoldingDeps;
  /** By account. */
  readonly #losses: Map<string, Losses> = new Map();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  /** The link has closed, and carried gets from this time on. */
  linkLost(account: string, link: number, sinceMillis: number): void {
    const { clientOf, later, recover, maxRoundTripMillis } = this.#deps;
    const until = clientOf(account)?.logPosition ?? 0;
    const losses: Losses = this.#losses.get(account) ?? new Map();
    if (losses.size === 0) {
      later(graceMillis + maxRoundTripMillis(), () => {
        const from = Math.max(0, until - recentLogBytes);
        this.#losses.delete(account);
        recover(account, (client) => this.#makeUp(account, new LogReader(client, from), losses));
      });
    }
    this.#losses.set(account, losses.set(link, { sinceMillis, ...losses.get(link), until }));
  }

  *#makeUp(account: string, log: LogReader, losses: Losses, waits = 0): Gradual<void> {
    const now = this.#deps.clock.monotonicMillis();
    const oldestMillis = now - repeatedMillis(this.#deps);
    const gets: Record<"single" | "batch", LoggedMessage[]> = { single: [], batch: [] };
    yield* log.update();
    yield* forEachInBatches(log.requests, stepEntries, (get) => {
      const { sinceMillis = 0, until = 0 } = losses.get(get.link) ?? {};
      const kind = get.millis >= sinceMillis && get.position < until && this.#kindOf(get);
      kind && gets[kind].push(get);
    });
    const isRecent = (get: LoggedMessage): boolean =>
      now - (log.responseTo(get)?.millis ?? 0) < quietMillis;
    if (waits < maxQuietWaits && gets.single.some(isRecent)) {
      this.#deps.recover(account, () => this.#makeUp(account, log, losses, waits + 1), quietMillis);
      return;
    }
    yield* forEachInBatches(gets.single, stepEntries, (get) => {
      const { subject, reply, body, millis } = get;
      const isRepeated = millis >= oldestMillis && !log.responseTo(get);
      if (isRepeated && log.client.publish(subject, byteTextBytes(body), { reply }) === 0) {
        sendNoResponders(log.client, reply);
      }
    });
    const unfinished = gets.batch.filter((get) => !log.responseTo(get)?.isStatus);
    this.#watch(account, log, unfinished);
  }

  /** The log does not tell which server was chosen, so a batch is left alone while its messages arrive. */
  #watch(account: string, { client }: LogReader, batches: readonly LoggedMessage[]): void {
    const { recover, maxRoundTripMillis } = this.#deps;
    const log = new LogReader(client, client.logPosition);
    const millis = maxBatchPauseMillis + maxRoundTripMillis();
    batches.length > 0 && recover(account, () => this.#endStalled(account, log, batches), millis);
  }

  *#endStalled(account: string, log: LogReader, batches: readonly LoggedMessage[]): Gradual<void> {
    yield* log.update();
    for (const { reply } of batches.filter((get) => !log.responseTo(get))) {
      sendNoResponders(log.client, reply);
    }
    const active = batches.filter((get) => log.responseTo(get)?.isStatus === false);
    this.#watch(account, log, active);
  }

  /** The log has only the start of a long request. */
  #kindOf({ subject, body }: LoggedMessage): "single" | "batch" | null {
    const mayBeBatch = body.includes('"batch"') || body.includes('"multi_last"');
    if (!isDirectGet(subject) || body.length === maxLoggedGetBytes) {
      return mayBeBatch ? "batch" : null;
    }
    const request = mayBeBatch ? readRequest(byteTextBytes(body), this.#deps.log) : "";
    return typeof request !== "string" && isBatch(request) ? "batch" : "single";
  }
}
