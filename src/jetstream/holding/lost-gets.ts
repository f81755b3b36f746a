// Repeats the direct gets that have no response when a server fails. Any replica may have been chosen for them, not only a leader, and
// repeating a read is safe. A batch is ended instead, because a slow replica may still respond, which would mix two batches.

import { byteTextBytes } from "../../base/byte-text.ts";
import { type LoggedMessage, maxLoggedGetBytes } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { isBatch, readRequest } from "../stream/read/direct-get-request.ts";
import { graceMillis } from "./failovers.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { maxRepeatedMillis, unansweredRequests } from "./lost-requests.ts";
import { sendNoResponders } from "./refusals.ts";

/** After a server has failed, a batched direct get ends if it has had no response for this long and a round trip. */
const maxBatchPauseMillis = 500;

export class LostGets implements Disposable {
  readonly #deps: HoldingDeps;
  /** The position in the traffic log up to which gets have been repeated, and that of the latest failure. */
  #from = 0;
  #until = 0;
  #timer: Disposable | null = null;
  readonly #watches: Set<Disposable> = new Set();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  /** `accounts` are those whose traffic is logged. */
  serverLost(accounts: readonly string[]): void {
    const { clientOf, timers } = this.#deps;
    const client = accounts[0] === undefined ? null : clientOf(accounts[0]);
    if (client !== null) {
      this.#until = client.logPosition;
      this.#timer ??= timers.after(graceMillis, () => this.#repeat(accounts));
    }
  }

  #repeat(accounts: readonly string[]): void {
    const { clientOf, clock } = this.#deps;
    const [from, until] = [this.#from, this.#until];
    const sinceMillis = clock.monotonicMillis() - maxRepeatedMillis;
    this.#timer = null;
    this.#from = until;
    for (const account of accounts) {
      const client = clientOf(account);
      if (client === null) {
        continue;
      }
      for (const get of unansweredRequests(client, from)) {
        if (get.position < until && get.millis >= sinceMillis && this.#kindOf(get) === "single") {
          client.publish(get.subject, byteTextBytes(get.body), { reply: get.reply });
        }
      }
      this.#watch(account, this.#openBatches(client, from, until));
    }
  }

  /** Returns the reply subjects of the batches that were requested in this part of the log, and have not ended. */
  #openBatches(client: InternalClient, from: number, until: number): ReadonlySet<string> {
    const open: Map<string, LoggedMessage> = new Map();
    for (const logged of client.readLog(from)) {
      if (logged.isStatus) {
        open.delete(logged.subject);
      } else if (logged.position < until && mayBeBatch(logged)) {
        open.set(logged.reply, logged);
      }
    }
    return new Set(
      open
        .values()
        .filter((get) => this.#kindOf(get) === "batch")
        .map(({ reply }) => reply),
    );
  }

  /** The log does not tell which server was chosen, so a batch is left alone while its messages arrive. */
  #watch(account: string, replies: ReadonlySet<string>): void {
    const { clientOf, timers, maxRoundTripMillis } = this.#deps;
    const client = clientOf(account);
    if (client === null || replies.size === 0) {
      return;
    }
    const from = client.logPosition;
    const timer = timers.after(maxBatchPauseMillis + maxRoundTripMillis(), () => {
      this.#watches.delete(timer);
      if (clientOf(account) === client) {
        this.#watch(account, endStalled(client, replies, from));
      }
    });
    this.#watches.add(timer);
  }

  /** The log has only the responses to inboxes, and only the start of a long request. */
  #kindOf(get: LoggedMessage): "single" | "batch" | null {
    if (!(get.subject.startsWith("$JS.API.DIRECT.GET.") && get.reply.startsWith("_"))) {
      return null;
    }
    if (get.body.length === maxLoggedGetBytes) {
      return mayBeBatch(get) ? "batch" : null;
    }
    const request = mayBeBatch(get) ? readRequest(byteTextBytes(get.body), this.#deps.log) : "";
    return typeof request !== "string" && isBatch(request) ? "batch" : "single";
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    for (const timer of this.#watches) {
      timer[Symbol.dispose]();
    }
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
  const responses = client.readLog(from).filter(({ subject }) => replies.has(subject));
  const active = new Set(responses.map(({ subject }) => subject));
  for (const reply of replies.difference(active)) {
    sendNoResponders(client, reply);
  }
  return active.difference(
    new Set(responses.flatMap(({ isStatus, subject }) => (isStatus ? subject : []))),
  );
}
