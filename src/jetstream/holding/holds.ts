// Keeps the open holds of this server, at most one for each stream and scope, with their shared memory limit and clock.

import type { Account } from "../../accounts/account.ts";
import { assert } from "../../base/assert.ts";
import { Timer } from "../../base/timer.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import type { Scope } from "./notice.ts";
import { type HoldSpec, StreamHold, tickMillis } from "./stream-hold.ts";

export class Holds implements Disposable {
  /** The memory of the held messages. Each hold adds its own. */
  bytes = 0;
  /** The subjects of the held streams, and one more for each stream. */
  readonly subjects: Record<Scope, number> = { mesh: 0, hub: 0, domain: 0 };
  readonly #deps: HoldingDeps;
  readonly #open: Map<string, StreamHold> = new Map();
  readonly #placeholders: Map<Disposable, string> = new Map();
  readonly #timer = new Timer();

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  get(scope: Scope, id: string): StreamHold | null {
    return this.#open.get(`${scope} ${id}`) ?? null;
  }

  /** An open hold continues, unless the stream is now reopened. Returns null if this server does not have the account. */
  hold(id: string, spec: HoldSpec): StreamHold | null {
    const { scope, stream, account, isReopening } = spec;
    const name = `${scope} ${id}`;
    const client = this.#deps.clientOf(account);
    const earlier = this.get(scope, id);
    if (client === null || (earlier !== null && !isReopening)) {
      earlier?.hold();
      return earlier;
    }
    const hold = new StreamHold(this.#deps, spec, client, this, () => {
      this.subjects[scope] -= stream.subjects.length + 1;
      if (this.#open.get(name) === hold) {
        this.#open.delete(name);
        spec.onEnded?.();
      }
    });
    this.subjects[scope] += stream.subjects.length + 1;
    this.#open.set(name, hold);
    earlier?.passTo(hold);
    this.#timer.repeat(this.#deps.timers, tickMillis, () => this.#tick());
    return hold;
  }

  #tick(): void {
    for (const hold of this.#open.values()) {
      hold.tick();
    }
    if (this.#open.size === 0) {
      assert(this.bytes === 0, "every held message belongs to an open hold");
      this.#timer.stop();
    }
  }

  /**
   * Keeps a stream's subscription interest after its leader has stopped without a handover, until the result is called. The other
   * servers would answer "no responders" until they hold its messages.
   */
  openPlaceholder(
    account: string,
    patterns: readonly string[],
    subscriber: Subscriber,
  ): () => void {
    const subscriptions = new DisposableStack();
    for (const pattern of patterns) {
      subscriptions.use(this.#deps.clientOf(account)?.subscribe(pattern, subscriber));
    }
    this.#placeholders.set(subscriptions, account);
    subscriptions.defer(() => void this.#placeholders.delete(subscriptions));
    return () => subscriptions.dispose();
  }

  /** Call before the account is closed. Without an argument, it applies to all accounts. */
  dropAccount(closing?: Account): void {
    for (const [placeholder, account] of this.#placeholders) {
      if (account === (closing?.name ?? account)) {
        placeholder[Symbol.dispose]();
      }
    }
    for (const hold of this.#open.values()) {
      closing && hold.spec.account !== closing.name ? hold.dropFrom(closing.index) : hold.abandon();
    }
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    this.dropAccount();
  }
}
