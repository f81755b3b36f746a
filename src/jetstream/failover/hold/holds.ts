// Keeps the open holds of this server, at most one for each stream and scope, with their shared
// memory limit.

import type { Account } from "../../../accounts/account.ts";
import { assert } from "../../../base/assert.ts";
import { holdTickMillis } from "../timing.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import type { Scope } from "./notice.ts";
import { type HoldSpec, StreamHold } from "./stream-hold.ts";

export class Holds {
  /** The memory of the held messages. Each hold adds its own. */
  bytes = 0;
  /** The subjects of the held streams, and one more for each stream. */
  readonly subjects: Record<Scope, number> = { mesh: 0, hub: 0, domain: 0 };
  readonly #deps: HoldingDeps;
  readonly #open: Map<string, StreamHold> = new Map();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  get(scope: Scope, id: string): StreamHold | null {
    return this.#open.get(`${scope} ${id}`) ?? null;
  }

  of(scope: Scope): readonly StreamHold[] {
    return [...this.#open.values()].filter(({ spec }) => spec.scope === scope);
  }

  /**
   * An open hold continues, unless the stream is now reopened. Returns null if this server does not
   * have the account.
   */
  hold(id: string, spec: HoldSpec): StreamHold | null {
    const { scope, stream, account, isReopening } = spec;
    const name = `${scope} ${id}`;
    const client = this.#deps.clientOf(account);
    const earlier = this.get(scope, id);
    const needsNewHold = earlier === null || (isReopening && !earlier.isReopening);
    if (client === null || !needsNewHold) {
      earlier?.hold();
      return earlier;
    }
    const hold = new StreamHold(this.#deps, spec, client, this, () => {
      this.subjects[scope] -= stream.subjects.length + 1;
      if (this.#open.get(name) === hold) {
        this.#open.delete(name);
      }
      assert(this.#open.size > 0 || this.bytes === 0, "every held message belongs to an open hold");
      ticks[Symbol.dispose]();
    });
    const ticks = this.#deps.timers.every(holdTickMillis, () => hold.tick());
    this.subjects[scope] += stream.subjects.length + 1;
    this.#open.set(name, hold);
    hold.addAll(earlier?.close() ?? []);
    return hold;
  }

  /** Call before the account is closed. Without an argument, it applies to all accounts. */
  dropAccount(closing?: Account): void {
    for (const hold of this.#open.values()) {
      if (closing && hold.spec.account !== closing.name) {
        hold.dropFrom(closing.index);
      } else {
        hold.abandon();
      }
    }
  }
}
