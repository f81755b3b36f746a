// Counts how often input from other servers was processed. While an account's count stays the same, no client of that account on
// this server can have learned anything from another server, such as the acknowledgement of a write.

import type { AccountIndex } from "../wasm/fabric.ts";
import type { ConnectionSession } from "./connection/connection-session.ts";

export class LinkReads {
  /** The count for links that carry all accounts. */
  #shared = 0;
  readonly #byAccount: number[] = [];

  /** Called before the input of any connection is processed. */
  note(session: ConnectionSession | null): void {
    if (session === null || session.kind === "client" || session.kind === "mqtt") {
      return;
    }
    const { account } = session;
    if (account === null) {
      this.#shared++;
    } else {
      this.#byAccount[account.index] = (this.#byAccount[account.index] ?? 0) + 1;
    }
  }

  countFor(account: AccountIndex): number {
    return this.#shared + (this.#byAccount[account] ?? 0);
  }
}
