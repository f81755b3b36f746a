// Repeats the direct gets that have no response when a server or a leaf node link fails. Any
// replica may have been chosen for them, and repeating a read is safe. A batch is ended instead,
// because a slow replica may still respond, which would mix two batches.

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import { isDirectGet, type LoggedMessage, maxLoggedGetBytes } from "../../../base/holds.ts";
import { utf8Bytes, utf8Length } from "../../../base/text.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import { isBatch, readRequest } from "../../stream/read/direct-get-request.ts";
import { LogReader, stepEntries } from "../publishes/log-reader.ts";
import {
  getsQuietMillis,
  lateResponseMillis,
  maxGetBatchPauseMillis,
  repeatWindowMillis,
} from "../timing.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { recentLogBytes } from "./log-search.ts";
import { sendNoResponders } from "./refusals.ts";

/** How often the repetition of direct gets is postponed because responses are still arriving. */
const maxQuietWaits = 6;
/** Stands for all routes and gateways in `LoggedMessage.link`. */
export const anyMeshLink = 0;

/** The parts of the traffic log whose gets may be lost, by link. */
type Losses = Map<number, { readonly sinceMillis: number; readonly until: number }>;

export class LostGets {
  readonly #deps: HoldingDeps;
  readonly #losses: WeakMap<InternalClient, Losses> = new WeakMap();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  /** The link has closed, and carried gets from this time on. */
  linkLost(account: string, link: number, sinceMillis: number): void {
    const { clientOf, later, maxRoundTripMillis } = this.#deps;
    const client = clientOf(account);
    if (client !== null) {
      const until = client.logPosition;
      const losses = this.#losses.getOrInsert(client, new Map());
      if (losses.size === 0) {
        const search = this.#search(client, until - recentLogBytes, losses);
        later(lateResponseMillis + maxRoundTripMillis(), search, client);
      }
      losses.set(link, { sinceMillis: losses.get(link)?.sinceMillis ?? sinceMillis, until });
    }
  }

  /**
   * Leaf node links close often, and most have carried no get. The log is decoded only from the
   * first entry of a lost link.
   */
  *#search(client: InternalClient, from: number, losses: Losses): Gradual<void> {
    this.#losses.delete(client);
    const first = client.fabric.holds.findInLog(client.account, from, (link, millis) => {
      const loss = losses.get(link);
      return loss !== undefined && millis >= loss.sinceMillis;
    });
    if (first !== null) {
      yield* this.#repeatGets(new LogReader(client, first), losses);
    }
  }

  *#repeatGets(log: LogReader, losses: Losses, waits = 0): Gradual<void> {
    const now = this.#deps.clock.monotonicMillis();
    const oldestMillis = now - repeatWindowMillis(this.#deps.maxRoundTripMillis());
    const gets: Record<"single" | "batch", LoggedMessage[]> = { single: [], batch: [] };
    yield* log.update();
    yield* forEachInBatches(log.requests, stepEntries, (get) => {
      const loss = losses.get(get.link);
      const mayBeLost =
        loss !== undefined && get.millis >= loss.sinceMillis && get.position < loss.until;
      const kind = mayBeLost ? this.#kindOf(get) : null;
      if (kind !== null) {
        gets[kind].push(get);
      }
    });
    const wasJustAnswered = (get: LoggedMessage): boolean =>
      now - (log.responseTo(get)?.millis ?? 0) < getsQuietMillis;
    if (waits < maxQuietWaits && gets.single.some(wasJustAnswered)) {
      this.#deps.later(getsQuietMillis, this.#repeatGets(log, losses, waits + 1), log.client);
      return;
    }
    yield* forEachInBatches(gets.single, stepEntries, (get) => {
      const { subject, reply, body, millis } = get;
      const isRepeated = millis >= oldestMillis && !log.responseTo(get);
      if (isRepeated && log.client.publish(subject, utf8Bytes(body), { reply }) === 0) {
        sendNoResponders(log.client, reply);
      }
    });
    this.#watchBatches(log, gets.batch);
  }

  /**
   * The log does not tell which server was chosen, so a batch is left alone while its messages
   * arrive.
   */
  #watchBatches(log: LogReader, batches: readonly LoggedMessage[]): void {
    const open = batches.filter((get) => !log.responseTo(get)?.isStatus);
    const next = new LogReader(log.client, log.client.logPosition);
    const millis = maxGetBatchPauseMillis + this.#deps.maxRoundTripMillis();
    if (open.length > 0) {
      this.#deps.later(millis, this.#endStalled(next, open), log.client);
    }
  }

  *#endStalled(log: LogReader, batches: readonly LoggedMessage[]): Gradual<void> {
    yield* log.update();
    const active: LoggedMessage[] = [];
    for (const get of batches) {
      if (log.responseTo(get)) {
        active.push(get);
      } else {
        sendNoResponders(log.client, get.reply);
      }
    }
    this.#watchBatches(log, active);
  }

  /** The log has only the start of a long request. */
  #kindOf({ subject, body }: LoggedMessage): "single" | "batch" | null {
    const mayBeBatch = body.includes('"batch"') || body.includes('"multi_last"');
    if (!isDirectGet(subject) || utf8Length(body) === maxLoggedGetBytes) {
      return mayBeBatch ? "batch" : null;
    }
    if (!mayBeBatch) {
      return "single";
    }
    const request = readRequest(utf8Bytes(body), this.#deps.log);
    return typeof request !== "string" && isBatch(request) ? "batch" : "single";
  }
}
