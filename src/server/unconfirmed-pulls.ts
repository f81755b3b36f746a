// Repeats the pull requests that were lost on a leaf node link, or on the route by which a leaf cluster passed on its hub's request. No tally
// covers them, because their deliveries may take another link. A PONG shows that the peer has taken them (docs/internals/handover.md).

import { forEachInBatches, type Gradual } from "../base/gradual.ts";
import { observed } from "../base/holds.ts";
import { Timer } from "../base/timer.ts";
import type { InternalClient } from "../broker/internal-client.ts";
import type { PassingMessage } from "../broker/message.ts";
import { domainQueue } from "../jetstream/api/domain-subjects.ts";
import { maxReconnectMillis } from "../jetstream/consumer/receive/parked-pulls.ts";
import { maxLateStatusMillis } from "../jetstream/consumer/receive/pull-takeover.ts";
import {
  expiryOf,
  isOfHub,
  readPull,
  repeatedMessage,
  type SentPull,
} from "../jetstream/consumer/receive/resumed-pull.ts";
import { LinkSession } from "../links/link-session.ts";
import { noSlot } from "../wasm/fabric.ts";
import type { ServerParts } from "./service.ts";

const patterns = ["$JS.API.CONSUMER.MSG.NEXT.*.*", "$JS.*.API.CONSUMER.MSG.NEXT.*.*"] as const;
/** The pull requests that a server keeps for one link until the peer confirms them. It does not repeat further ones. */
const maxUnconfirmedPulls = 16_384;
/** The unanswered PINGs for the pull requests of one link. Further requests share the next one. */
const maxPullPings = 32;
/** Another server of a domain gets the requests of a silent one after this long. If that one returns, they are served twice. */
const overdueMillis = 4000;
/** After an outage, a former leader's subscription interest is replaced within this time. It may have dropped what it has confirmed. */
const settleMillis = 2000;
const pollMillis = 50;
const stepPulls = 128;

interface Pull {
  readonly sent: SentPull;
  readonly client: InternalClient;
  /** The number of the PING that follows it. */
  readonly ping: number;
  /** It was unconfirmed while the peer sent nothing. */
  mayBeLost: boolean;
  /** When it is forgotten. */
  untilMillis: number;
}

interface Unconfirmed {
  /** Oldest first. */
  readonly pulls: Set<Pull>;
  pings: number;
  pongs: number;
  needsPing: boolean;
}

export class UnconfirmedPulls implements Disposable {
  readonly #deps: ServerParts;
  readonly #watches: Map<InternalClient["account"], Disposable> = new Map();
  readonly #links: Map<LinkSession, Unconfirmed> = new Map();
  readonly #timer = new Timer();

  constructor(deps: ServerParts) {
    this.#deps = deps;
  }

  /** Call this for the account of each leaf node link. */
  watch(client: InternalClient): void {
    if (!this.#watches.has(client.account)) {
      const deliver = (request: PassingMessage): void => this.#add(client, request);
      this.#watches.set(client.account, client.observe(patterns, observed.crossings, deliver));
    }
  }

  onAccountClosing({ index }: { readonly index: InternalClient["account"] }): void {
    this.#watches.get(index)?.[Symbol.dispose]();
    this.#watches.delete(index);
    for (const { pulls } of this.#links.values()) {
      for (const pull of pulls.values().filter(({ client }) => client.account === index)) {
        pulls.delete(pull);
      }
    }
  }

  #add(client: InternalClient, request: PassingMessage): void {
    const { broker, host } = this.#deps;
    const link = broker.connections.at(request.origin)?.session;
    const sent = readPull(request, host.clock.monotonicMillis());
    const isTallied = link?.kind === "route" && !isOfHub(request);
    if (!(sent && link instanceof LinkSession) || isTallied || request.account !== client.account) {
      return;
    }
    const state = this.#links.get(link) ?? {
      pulls: new Set(),
      pings: 0,
      pongs: 0,
      needsPing: false,
    };
    const mayBeLost = link.probeIfQuiet();
    const untilMillis = expiryOf(sent, sent.sinceMillis) + maxLateStatusMillis;
    const pull: Pull = { sent, client, ping: state.pings + 1, mayBeLost, untilMillis };
    // A dead leader keeps its subscription interest, so its successor has got this request too.
    if (
      state.pulls.size >= maxUnconfirmedPulls ||
      (mayBeLost && this.#hasOtherWay(link, pull, ""))
    ) {
      return;
    }
    state.pulls.add(pull);
    this.#links.set(link, state);
    if (!state.needsPing) {
      state.needsPing = true;
      host.timers.endOfTurn(() => this.#ping(link, state));
      this.#timer.ensure(host.timers, pollMillis, this.#poll);
    }
  }

  #ping(link: LinkSession, state: Unconfirmed): void {
    if (state.needsPing && state.pings - state.pongs < maxPullPings && !link.connection.isClosed) {
      state.needsPing = false;
      state.pings++;
      link.flush(() => this.#confirm(link, state));
    }
  }

  #confirm(link: LinkSession, state: Unconfirmed): void {
    const untilMillis = this.#deps.host.clock.monotonicMillis() + settleMillis;
    state.pongs++;
    for (const pull of state.pulls) {
      if (pull.ping > state.pongs) {
        break;
      }
      pull.untilMillis = Math.min(pull.untilMillis, untilMillis);
      pull.mayBeLost || state.pulls.delete(pull);
    }
    this.#ping(link, state);
  }

  readonly #poll = (): void => {
    this.#deps.host.timers.scheduler.recovery.run("unconfirmed pulls", this.#review());
  };

  *#review(): Gradual<void> {
    for (const [link, state] of this.#links) {
      const [oldest] = state.pulls;
      // A link that moves keeps its messages for the next one.
      if (oldest === undefined || link.isMoving) {
        this.#links.delete(link);
      } else if (oldest.mayBeLost || link.connection.isClosed || link.probeIfQuiet()) {
        yield* this.#reviewLink(link, state, oldest.sent.sinceMillis);
      }
    }
    if (this.#links.size > 0) {
      this.#timer.ensure(this.#deps.host.timers, pollMillis, this.#poll);
    }
  }

  *#reviewLink(link: LinkSession, state: Unconfirmed, sinceMillis: number): Gradual<void> {
    const { broker, host } = this.#deps;
    const { connection } = link;
    const now = host.clock.monotonicMillis();
    const isOverdue = broker.silentPeers.has(connection) && now - sinceMillis >= overdueMillis;
    const isFailing = connection.isClosed || link.probeIfQuiet();
    const unreachable: Set<string> = new Set();
    yield* forEachInBatches(state.pulls, stepPulls, (pull) => {
      const { client, sent } = pull;
      pull.mayBeLost ||= isFailing;
      if (connection.isClosed) {
        pull.untilMillis = Math.min(pull.untilMillis, now + maxReconnectMillis);
      }
      const isConfirmed = pull.ping <= state.pongs;
      const group = !isConfirmed && (connection.isClosed || isOverdue) ? domainQueue : "";
      const target = `${client.account} ${sent.subject} ${group}`;
      if (now >= pull.untilMillis || (isConfirmed && connection.isClosed)) {
        state.pulls.delete(pull);
      } else if (unreachable.has(target) || !this.#hasOtherWay(link, pull, group)) {
        unreachable.add(target);
      } else if (pull.mayBeLost) {
        const message = repeatedMessage(sent, now, connection.isClosed ? "" : link.remoteName);
        state.pulls.delete(pull);
        client.publish(sent.subject, message.body, message);
      }
    });
  }

  /** Whether the consumer, or a member of the queue group, is on this server or behind another link whose peer responds. */
  #hasOtherWay(failed: LinkSession, { client, sent: { subject } }: Pull, group: string): boolean {
    return client.fabric.match(client.account, subject).some((one) => {
      const session = this.#deps.broker.connections.at(one.slot)?.session;
      const isResponder = one.queue === "" ? one.subject === subject : one.queue === group;
      const isLinked = session instanceof LinkSession && session !== failed;
      return isResponder && (one.slot === noSlot || (isLinked && !session.probeIfQuiet()));
    });
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    for (const index of this.#watches.keys()) {
      this.onAccountClosing({ index });
    }
  }
}
