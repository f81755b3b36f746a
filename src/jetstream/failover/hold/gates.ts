// Opens and closes the gates of one hold. A gate is an internal subscription that takes one kind of
// a stream's messages, which the fabric then delivers to every subscriber except that stream
// (assembly/delivery/holds.ts).

import { holdRole } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { reservedQueue } from "../../../subjects/reserved.ts";

export type HeldKind = "publish" | "ack" | "pull" | "get";
type GateName = HeldKind | `stray ${HeldKind}`;

export interface GatesDeps {
  readonly client: Pick<InternalClient, "subscribeAsGate">;
  /** The key that the stream's own subscriptions carry. */
  readonly key: number;
  /** The gates take the messages of all servers, and not only those that enter the cluster here. */
  readonly takesAll: boolean;
  readonly onMessage: (kind: HeldKind, message: PassingMessage) => void;
  readonly onStray: (kind: HeldKind, message: PassingMessage) => void;
}

export class Gates {
  readonly #deps: GatesDeps;
  readonly #open: Map<GateName, Disposable> = new Map();

  constructor(deps: GatesDeps) {
    this.#deps = deps;
  }

  /** Does nothing if the gates of this kind are open. */
  open(kind: HeldKind, patterns: readonly string[]): void {
    const { client, key, takesAll, onMessage } = this.#deps;
    const deliver = (message: PassingMessage): void => onMessage(kind, message);
    if (kind === "get") {
      // A direct get goes to one member of a queue group, so its gate joins the group and needs no
      // key.
      const member = { deliver };
      this.#subscribe(kind, patterns, (pattern) =>
        client.subscribeAsGate(pattern, member, takesAll, reservedQueue),
      );
    } else {
      const gate = { deliver, holding: { role: holdRole.gate, key } };
      this.#subscribe(kind, patterns, (pattern) => client.subscribeAsGate(pattern, gate, takesAll));
    }
  }

  /**
   * Subscribes in the place of a stream that has stopped here, and so receives the messages that no
   * gate has taken.
   */
  openForStrays(kind: Exclude<HeldKind, "get">, patterns: readonly string[]): void {
    const { client, key, onStray } = this.#deps;
    const deliver = (message: PassingMessage): void => onStray(kind, message);
    const substitute = { deliver, holding: { role: holdRole.stream, key } };
    this.#subscribe(`stray ${kind}`, patterns, (pattern) =>
      client.subscribeAsGate(pattern, substitute, true),
    );
  }

  #subscribe(
    name: GateName,
    patterns: readonly string[],
    subscribe: (pattern: string) => Disposable,
  ): void {
    if (!this.#open.has(name)) {
      const subscriptions = new DisposableStack();
      for (const pattern of patterns) {
        subscriptions.use(subscribe(pattern));
      }
      this.#open.set(name, subscriptions);
    }
  }

  close(name: GateName): void {
    this.#open.get(name)?.[Symbol.dispose]();
    this.#open.delete(name);
  }

  closeAllExcept(kept: readonly GateName[]): void {
    for (const name of this.#open.keys()) {
      if (!kept.includes(name)) {
        this.close(name);
      }
    }
  }
}
