// Repeats the direct gets that have no response when a server fails. Any replica may have been chosen for them, not only a leader, and
// repeating a read is safe.

import { byteTextBytes } from "../../base/byte-text.ts";
import type { LoggedMessage } from "../../base/holds.ts";
import { graceMillis } from "./failovers.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import { maxRepeatedMillis, unansweredRequests } from "./lost-requests.ts";

export class LostGets implements Disposable {
  readonly #deps: HoldingDeps;
  /** The position in the traffic log up to which gets have been repeated, and that of the latest failure. */
  #from = 0;
  #until = 0;
  #timer: Disposable | null = null;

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
    for (const client of accounts.flatMap((account) => clientOf(account) ?? [])) {
      for (const get of unansweredRequests(client, from)) {
        if (get.position < until && get.millis >= sinceMillis && isSingleGet(get)) {
          client.publish(get.subject, byteTextBytes(get.body), { reply: get.reply });
        }
      }
    }
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
  }
}

/** The log has only the responses to inboxes. A slow replica may still respond, which would mix two batches. */
function isSingleGet({ subject, reply, body }: LoggedMessage): boolean {
  return (
    subject.startsWith("$JS.API.DIRECT.GET.") &&
    reply.startsWith("_") &&
    !body.includes('"batch"') &&
    !body.includes('"multi_last"')
  );
}
