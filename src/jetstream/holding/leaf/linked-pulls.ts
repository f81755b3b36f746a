// Ends the pull requests that a failed leader had received over a leaf node link, in either direction. No entry server survives to do that,
// so a leader reports these requests to the other servers of its cluster, and the next leader ends them.

import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { bytes, decode, encode, list, record, text } from "../../codec.ts";
import { idOf, type NamedStream, nameOf } from "../../stream/stream-name.ts";
import { graceMillis } from "../failovers.ts";
import { ForwardedPulls } from "../forwarded-pulls.ts";
import type { HoldingDeps } from "../holding-deps.ts";

/** Followed by a server id. Servers of older releases do not subscribe. */
const prefix = "$MIDGE.LEAFHOLD.PULLS.";
const maxPullsPerReport = 256;
/** A pull request with a longer body is not reported to the other servers. */
const maxReportedBytes = 1024;
/** A new leader waits this long for the leaf nodes of its predecessor's server to reconnect, in order to end their pull requests. */
const maxReconnectMillis = 10_000;

interface Reported {
  readonly id: string;
  readonly account: string;
  readonly reply: string;
  readonly body: Uint8Array;
}

const codec = record<{ readonly leader: string; readonly pulls: readonly Reported[] }>({
  leader: text(),
  pulls: list(record<Reported>({ id: text(), account: text(), reply: text(), body: bytes })),
});

interface Kept {
  readonly leader: string;
  readonly account: string;
  readonly pulls: ForwardedPulls;
  /** Set once this server has succeeded the leader. */
  timer: Disposable | null;
}

export class LinkedPulls implements Disposable {
  readonly #deps: HoldingDeps;
  /** By stream id. */
  readonly #kept: Map<string, Kept> = new Map();
  readonly #unsent: Reported[] = [];
  #systemClient: InternalClient | null = null;
  #subscription: Disposable | null = null;

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
  }

  listen(systemClient: InternalClient): void {
    this.#systemClient = systemClient;
    this.#subscription = systemClient.subscribe(prefix + this.#deps.self().id, {
      deliver: ({ body }) => {
        const { leader = "", pulls = [] } = decode(codec, body) ?? {};
        for (const pull of pulls) {
          this.#keep(leader, pull);
        }
      },
    });
  }

  // --- on the leader

  report(stream: NamedStream, pull: PassingMessage): void {
    const { leafLinkOf, timers } = this.#deps;
    if (leafLinkOf(pull) === null || pull.bodyLength > maxReportedBytes) {
      return;
    }
    if (this.#unsent.length === 0) {
      timers.endOfTurn(() => this.#flush());
    }
    const name = nameOf(stream);
    const { reply, body } = pull;
    this.#unsent.push({ id: idOf(name), account: name.account, reply, body: body.slice() });
  }

  #flush(): void {
    const { self, routedServers } = this.#deps;
    while (this.#unsent.length > 0) {
      const pulls = this.#unsent.splice(0, maxPullsPerReport);
      const report = encode(codec, { leader: self().id, pulls });
      for (const server of routedServers()) {
        this.#systemClient?.publish(prefix + server, report);
      }
    }
  }

  // --- on the other servers

  #keep(leader: string, { id, account, reply, body }: Reported): void {
    const { clientOf, clock } = this.#deps;
    const client = clientOf(account);
    if (client !== null && !this.#kept.has(id)) {
      this.#kept.set(id, { leader, account, pulls: new ForwardedPulls(client), timer: null });
    }
    this.#kept.get(id)?.pulls.add(reply, body, 0, body.length, clock.monotonicMillis());
  }

  /** The delay lets the new leader's subscription interest reach the clients' servers before they pull again. */
  leading(leader: string, id: string): void {
    const { self, clock, timers } = this.#deps;
    const kept = this.#kept.get(id);
    if (kept === undefined || kept.leader === leader) {
      return;
    }
    if (leader !== self().id) {
      this.#drop(id);
      return;
    }
    const sinceMillis = clock.monotonicMillis();
    kept.timer ??= timers.every(graceMillis, () => {
      kept.pulls.expireReachable(sinceMillis, this.#deps, kept.account);
      if (clock.monotonicMillis() - sinceMillis >= maxReconnectMillis) {
        this.#drop(id);
      }
    });
  }

  /** The leader has ended its requests itself. */
  left(leader: string, id: string): void {
    if (this.#kept.get(id)?.leader === leader) {
      this.#drop(id);
    }
  }

  /** Call before the account is closed. */
  dropAccount(name: string): void {
    for (const [id, { account }] of this.#kept) {
      if (account === name) {
        this.#drop(id);
      }
    }
  }

  #drop(id: string): void {
    this.#kept.get(id)?.timer?.[Symbol.dispose]();
    this.#kept.delete(id);
  }

  [Symbol.dispose](): void {
    this.#subscription?.[Symbol.dispose]();
    this.#systemClient = null;
    for (const id of this.#kept.keys()) {
      this.#drop(id);
    }
  }
}
