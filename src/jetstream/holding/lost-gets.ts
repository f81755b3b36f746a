// Repeats the direct gets that have no response when a server or a leaf node link fails. Any replica may have been chosen for them, and
// repeating a read is safe. A batch is ended instead, because a slow replica may still respond, which would mix two batches.

import { byteTextBytes } from "../../base/byte-text.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { isDirectGet, type LoggedMessage, maxLoggedGetBytes } from "../../base/holds.ts";
import { Timer, TimerSet } from "../../base/timer.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { isBatch, readRequest } from "../stream/read/direct-get-request.ts";
import { graceMillis, maxRepeatedMillis, recentLogBytes } from "./failovers.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { stepEntries } from "./lost-publishes.ts";
import { sendNoResponders } from "./refusals.ts";

/** After a server has failed, a batched direct get ends if it has had no response for this long and a round trip. */
const maxBatchPauseMillis = 500;

/** On a thin line, responses queue up. Gets are repeated only once none of them has been answered for this long. */
const quietMillis = 150;
/** How often the repetition of direct gets is postponed because responses are still arriving. */
const maxQuietWaits = 6;

/** Stands for all routes and gateways in `LoggedMessage.link`. */
const anyMeshLink = 0;

/** The parts of the traffic log whose gets may be lost, by link. */
type Losses = Map<number, { readonly from: number; readonly until: number }>;

export class LostGets implements Disposable {
  readonly #deps: HoldingDeps;
  /** The position in the traffic log at the latest failure of a server. */
  #serverLostAt = 0;
  /** By account. */
  #losses: Map<string, Losses> = new Map();
  readonly #timer = new Timer();
  readonly #watches = new TimerSet();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  /** `accounts` are those whose traffic is logged. */
  serverLost(accounts: readonly string[]): void {
    const from = this.#serverLostAt;
    for (const account of accounts) {
      this.#serverLostAt = this.#deps.clientOf(account)?.logPosition ?? this.#serverLostAt;
      this.linkLost(account, anyMeshLink, from);
    }
  }

  /** The link has closed, and carried gets from this position of the log on. */
  linkLost(account: string, link: number, from: number): void {
    const { clientOf, timers, maxRoundTripMillis } = this.#deps;
    const until = clientOf(account)?.logPosition ?? from;
    const losses: Losses = this.#losses.get(account) ?? new Map();
    losses.set(link, {
      from: losses.get(link)?.from ?? Math.max(from, until - recentLogBytes),
      until,
    });
    this.#losses.set(account, losses);
    this.#timer.ensure(timers, graceMillis + maxRoundTripMillis(), () => {
      const all = this.#losses;
      this.#losses = new Map();
      for (const [name, ofAccount] of all) {
        this.#deps.recover(name, (client) => this.#makeUp(name, client, ofAccount));
      }
    });
  }

  *#makeUp(account: string, client: InternalClient, losses: Losses, waits = 0): Gradual<void> {
    const { clock } = this.#deps;
    const from = losses
      .values()
      .reduce((min, loss) => Math.min(min, loss.from), client.logPosition);
    const sinceMillis = clock.monotonicMillis() - maxRepeatedMillis;
    const isLost = ({ link, position, subject }: LoggedMessage): boolean => {
      const loss = losses.get(link);
      return (
        loss !== undefined && position >= loss.from && position < loss.until && isDirectGet(subject)
      );
    };
    // These are by reply subject. Any response ends a single get, but only a status ends a batch.
    const unanswered: Map<string, LoggedMessage[]> = new Map();
    const unfinished: Map<string, LoggedMessage> = new Map();
    let answeredMillis = Number.NEGATIVE_INFINITY;
    yield* forEachInBatches(client.readLog(from), stepEntries, (entry) => {
      if (entry.isResponse) {
        answeredMillis = unanswered.delete(entry.subject) ? entry.millis : answeredMillis;
        entry.isStatus && unfinished.delete(entry.subject);
      } else if (isLost(entry)) {
        unanswered.get(entry.reply)?.push(entry) ?? unanswered.set(entry.reply, [entry]);
        mayBeBatch(entry) && unfinished.set(entry.reply, entry);
      }
    });
    if (waits < maxQuietWaits && clock.monotonicMillis() - answeredMillis < quietMillis) {
      this.#watches.add(this.#deps.timers, quietMillis, () =>
        this.#deps.recover(account, (current) => this.#makeUp(account, current, losses, waits + 1)),
      );
      return;
    }
    yield* forEachInBatches([...unanswered.values()].flat(), stepEntries, (get) => {
      const { subject, reply, body, millis } = get;
      const isRepeated = millis >= sinceMillis && this.#kindOf(get) === "single";
      if (isRepeated && client.publish(subject, byteTextBytes(body), { reply }) === 0) {
        sendNoResponders(client, reply);
      }
    });
    const batches = unfinished.values().filter((get) => this.#kindOf(get) === "batch");
    this.#watch(account, new Set(batches.map(({ reply }) => reply)));
  }

  /** The log does not tell which server was chosen, so a batch is left alone while its messages arrive. */
  #watch(account: string, replies: ReadonlySet<string>): void {
    const { clientOf, maxRoundTripMillis } = this.#deps;
    const client = clientOf(account);
    if (client === null || replies.size === 0) {
      return;
    }
    const from = client.logPosition;
    this.#watches.add(this.#deps.timers, maxBatchPauseMillis + maxRoundTripMillis(), () => {
      if (clientOf(account) === client) {
        this.#watch(account, endStalled(client, replies, from));
      }
    });
  }

  /** The log has only the start of a long request. */
  #kindOf(get: LoggedMessage): "single" | "batch" | null {
    if (get.body.length === maxLoggedGetBytes) {
      return mayBeBatch(get) ? "batch" : null;
    }
    const request = mayBeBatch(get) ? readRequest(byteTextBytes(get.body), this.#deps.log) : "";
    return typeof request !== "string" && isBatch(request) ? "batch" : "single";
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.#watches.close();
  }
}

function mayBeBatch({ body }: LoggedMessage): boolean {
  return body.includes('"batch"') || body.includes('"multi_last"');
}

/** Ends the batches without a response since `from`, and returns those that continue. */
function endStalled(
  client: InternalClient,
  replies: ReadonlySet<string>,
  from: number,
): ReadonlySet<string> {
  const responses = [...client.readLog(from)].filter(({ subject }) => replies.has(subject));
  const active = new Set(responses.map(({ subject }) => subject));
  for (const reply of replies.difference(active)) {
    sendNoResponders(client, reply);
  }
  const ended = responses.filter(({ isStatus }) => isStatus);
  return active.difference(new Set(ended.map(({ subject }) => subject)));
}
