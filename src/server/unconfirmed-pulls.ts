// Repeats the pull requests that were lost on a leaf node link, or on the route by which a leaf cluster passed on its hub's request. No tally
// covers them, because their deliveries may take another link. A PONG shows that the peer has taken them (docs/internals/handover.md).

import { forEachInBatches, type Gradual } from "../base/gradual.ts";
import { observed } from "../base/holds.ts";
import type { Broker } from "../broker/broker.ts";
import type { InternalClient } from "../broker/internal-client.ts";
import type { PassingMessage } from "../broker/message.ts";
import { domainQueue } from "../jetstream/api/domain-subjects.ts";
import type { HoldingDeps } from "../jetstream/failover/hold/holding-deps.ts";
import {
  expiryOf,
  isOfHub,
  readPull,
  repeatedMessage,
  type SentPull,
} from "../jetstream/failover/pulls/resumed-pull.ts";
import {
  maxLateStatusMillis,
  maxReconnectMillis,
  staleInterestMillis,
  unconfirmedPullMillis,
  unconfirmedPullPollMillis,
} from "../jetstream/failover/timing.ts";
import { LinkSession } from "../links/link-session.ts";
import { noSlot } from "../wasm/fabric.ts";

const patterns = ["$JS.API.CONSUMER.MSG.NEXT.*.*", "$JS.*.API.CONSUMER.MSG.NEXT.*.*"] as const;
/** The pull requests that a server keeps for one link until the peer confirms them. It does not repeat further ones. */
const maxUnconfirmedPulls = 16_384;
/** The unanswered PINGs for the pull requests of one link. Further requests share the next one. */
const maxPullPings = 32;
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

type Deps = Pick<HoldingDeps, "clock" | "timers" | "later"> & { readonly broker: Broker };

/** Call the result for the account of each leaf node link. */
export function watchLinkedPulls(deps: Deps): (client: InternalClient) => void {
  const byLink: WeakMap<LinkSession, UnconfirmedPulls> = new WeakMap();
  const deliver = (client: InternalClient) => (request: PassingMessage) => {
    const link = deps.broker.connections.at(request.origin)?.session;
    const sent = readPull(request, deps.clock.monotonicMillis());
    const isTallied = link?.kind === "route" && !isOfHub(request);
    if (sent && link instanceof LinkSession && !isTallied && request.account === client.account) {
      byLink.getOrInsertComputed(link, () => new UnconfirmedPulls(deps, link)).add(client, sent);
    }
  };
  return (one) => one.keep(byLink, () => one.observe(patterns, observed.crossings, deliver(one)));
}

class UnconfirmedPulls {
  readonly #deps: Deps;
  readonly #link: LinkSession;
  /** Oldest first. */
  readonly #pulls: Set<Pull> = new Set();
  #pings = 0;
  #pongs = 0;
  #needsPing = false;
  #isPolling = false;

  constructor(deps: Deps, link: LinkSession) {
    this.#deps = deps;
    this.#link = link;
  }

  add(client: InternalClient, sent: SentPull): void {
    const mayBeLost = this.#link.probeIfQuiet();
    const untilMillis = expiryOf(sent, sent.sinceMillis) + maxLateStatusMillis;
    const pull: Pull = { sent, client, ping: this.#pings + 1, mayBeLost, untilMillis };
    // A dead leader keeps its subscription interest, so its successor has got this request too.
    if (this.#pulls.size < maxUnconfirmedPulls && !(mayBeLost && this.#hasOtherWay(pull, ""))) {
      this.#pulls.add(pull);
      if (!this.#needsPing) {
        this.#deps.timers.endOfTurn(this.#ping);
      }
      this.#needsPing = true;
      if (!this.#isPolling) {
        this.#pollLater();
      }
    }
  }

  readonly #ping = (): void => {
    if (this.#needsPing && this.#pings - this.#pongs < maxPullPings) {
      this.#needsPing = false;
      this.#pings++;
      this.#link.flush(this.#confirm);
    }
  };

  readonly #confirm = (): void => {
    const untilMillis = this.#deps.clock.monotonicMillis() + staleInterestMillis;
    this.#pongs++;
    for (const pull of this.#pulls) {
      if (pull.ping > this.#pongs) {
        break;
      }
      pull.untilMillis = Math.min(pull.untilMillis, untilMillis);
      if (!pull.mayBeLost) {
        this.#pulls.delete(pull);
      }
    }
    this.#ping();
  };

  #pollLater(): void {
    this.#isPolling = this.#pulls.size > 0;
    if (this.#isPolling) {
      this.#deps.later(unconfirmedPullPollMillis, this.#review());
    }
  }

  *#review(): Gradual<void> {
    const { connection, remoteName, isMoving } = this.#link;
    const now = this.#deps.clock.monotonicMillis();
    const [oldest] = this.#pulls;
    const isOld = now - (oldest?.sent.sinceMillis ?? now) >= unconfirmedPullMillis;
    const isGivenUp =
      connection.isClosed || (isOld && this.#deps.broker.silentPeers.has(connection));
    const isFailing = connection.isClosed || this.#link.probeIfQuiet();
    const unreachable: Set<string> = new Set();
    yield* forEachInBatches(
      isFailing || oldest?.mayBeLost ? this.#pulls : [],
      stepPulls,
      (pull) => {
        const { client, sent } = pull;
        const isConfirmed = pull.ping <= this.#pongs;
        const group = isGivenUp && !isConfirmed ? domainQueue : "";
        const target = `${client.account} ${sent.subject} ${group}`;
        pull.mayBeLost ||= isFailing;
        if (connection.isClosed) {
          pull.untilMillis = Math.min(
            pull.untilMillis,
            isConfirmed ? now : now + maxReconnectMillis,
          );
        }
        // A link that moves keeps its messages for the next one.
        if (now >= pull.untilMillis || isMoving || client.isClosed) {
          this.#pulls.delete(pull);
        } else if (unreachable.has(target) || !this.#hasOtherWay(pull, group)) {
          unreachable.add(target);
        } else if (pull.mayBeLost) {
          const message = repeatedMessage(sent, now, connection.isClosed ? "" : remoteName);
          this.#pulls.delete(pull);
          client.publish(sent.subject, message.body, message);
        }
      },
    );
    this.#pollLater();
  }

  /** Whether the consumer, or a member of the queue group, is on this server or behind another link whose peer responds. */
  #hasOtherWay({ client, sent: { subject } }: Pull, group: string): boolean {
    return client.fabric.match(client.account, subject).some((one) => {
      const session = this.#deps.broker.connections.at(one.slot)?.session;
      const isResponder = one.queue === "" ? one.subject === subject : one.queue === group;
      const isLinked = session instanceof LinkSession && session !== this.#link;
      return isResponder && (one.slot === noSlot || (isLinked && !session.probeIfQuiet()));
    });
  }
}
