// Repeats the pull requests that were lost on a leaf node link, or on the route by which a leaf
// cluster passed on its hub's request. No tally covers them, because their deliveries may take
// another link. A PONG shows that the peer has taken them (docs/internals/handover.md).

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import { observed } from "../../../base/holds.ts";
import type { Broker } from "../../../broker/broker.ts";
import type { Connection } from "../../../broker/connection/connection.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { HoldingDeps } from "../hold/holding-deps.ts";
import {
  maxLateStatusMillis,
  maxReconnectMillis,
  staleInterestMillis,
  unconfirmedPullMillis,
  unconfirmedPullPollMillis,
} from "../timing.ts";
import { expiryOf, isOfHub, readPull, repeatedMessage, type SentPull } from "./resumed-pull.ts";

const patterns = ["$JS.API.CONSUMER.MSG.NEXT.*.*", "$JS.*.API.CONSUMER.MSG.NEXT.*.*"] as const;
/**
 * The pull requests that a server keeps for one link until the peer confirms them. It does not
 * repeat further ones.
 */
const maxUnconfirmedPulls = 16_384;
/** The unanswered PINGs for the pull requests of one link. Further requests share the next one. */
const maxPullPings = 32;
const stepPulls = 128;

interface Pull {
  readonly sent: SentPull;
  readonly client: InternalClient;
  /** The number of the first PING after the request. Its PONG confirms the request. */
  readonly ping: number;
  /** The request was unconfirmed while the peer sent nothing. */
  mayBeLost: boolean;
  /** When the request is forgotten. */
  untilMillis: number;
}

/** The state of the link when a review of its requests began. */
interface Review extends Pick<PullLink, "remoteName" | "isMoving"> {
  readonly now: number;
  /** The link is closed or quiet, so a request is repeated if its consumer appears elsewhere. */
  readonly isFailing: boolean;
  /**
   * The link is closed or has long been silent, so any other server of the domain may get a
   * request.
   */
  readonly isGivenUp: boolean;
  /** The destinations to which this review has found no other way. */
  readonly unreachable: Set<string>;
}

type Slot = PassingMessage["origin"];

/** A connection to another server. */
export interface PullLink {
  readonly kind: "route" | "gateway" | "leafnode";
  readonly connection: Connection;
  readonly remoteName: string;
  /** The link is being handed over to another server, and keeps its messages for the next link. */
  readonly isMoving: boolean;
  /** Sends a PING, and calls back at its PONG. */
  flush(onFlushed: () => void): void;
  /** Returns whether the peer has sent nothing for a while. */
  probeIfQuiet(): boolean;
}

export interface UnconfirmedPullsDeps extends Pick<HoldingDeps, "clock" | "timers" | "later"> {
  readonly silentPeers: Pick<Broker["silentPeers"], "has">;
  /** Returns null unless the connection is a link. */
  readonly linkAt: (slot: Slot) => PullLink | null;
  /** The slot of this server's internal subscribers. */
  readonly internalSlot: Slot;
  /** The queue group in which every server of a JetStream domain takes requests for it. */
  readonly domainQueue: string;
}

/**
 * Returns a function that watches an account's pull requests. Call it for the account of each leaf
 * node link.
 */
export function watchLinkedPulls(deps: UnconfirmedPullsDeps): (client: InternalClient) => void {
  const byLink: WeakMap<PullLink, UnconfirmedPulls> = new WeakMap();
  const onSent = (client: InternalClient, request: PassingMessage): void => {
    const link = deps.linkAt(request.origin);
    const sent = readPull(request, deps.clock.monotonicMillis());
    if (link === null || sent === null || request.account !== client.account) {
      return;
    }
    const isTallied = link.kind === "route" && !isOfHub(request);
    if (!isTallied) {
      byLink.getOrInsertComputed(link, () => new UnconfirmedPulls(deps, link)).add(client, sent);
    }
  };
  return (client) =>
    client.keep(byLink, () =>
      client.observe(patterns, observed.crossings, (request) => onSent(client, request)),
    );
}

class UnconfirmedPulls {
  readonly #deps: UnconfirmedPullsDeps;
  readonly #link: PullLink;
  /** Oldest first. */
  readonly #pulls: Set<Pull> = new Set();
  #pings = 0;
  #pongs = 0;
  #needsPing = false;
  #isPolling = false;

  constructor(deps: UnconfirmedPullsDeps, link: PullLink) {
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
    const isOld = oldest !== undefined && now - oldest.sent.sinceMillis >= unconfirmedPullMillis;
    const review: Review = {
      now,
      remoteName,
      isMoving,
      isGivenUp: connection.isClosed || (isOld && this.#deps.silentPeers.has(connection)),
      isFailing: connection.isClosed || this.#link.probeIfQuiet(),
      unreachable: new Set(),
    };
    const doubtful = review.isFailing || oldest?.mayBeLost ? this.#pulls : [];
    yield* forEachInBatches(doubtful, stepPulls, (pull) => this.#reviewPull(pull, review));
    this.#pollLater();
  }

  /** Forgets the request, repeats it, or leaves it for the next review. */
  #reviewPull(pull: Pull, review: Review): void {
    const { client, sent } = pull;
    const { now, unreachable } = review;
    const { isClosed } = this.#link.connection;
    const isConfirmed = pull.ping <= this.#pongs;
    if (review.isFailing) {
      pull.mayBeLost = true;
    }
    if (isClosed) {
      pull.untilMillis = Math.min(pull.untilMillis, isConfirmed ? now : now + maxReconnectMillis);
    }
    if (now >= pull.untilMillis || review.isMoving || client.isClosed) {
      this.#pulls.delete(pull);
      return;
    }
    const group = review.isGivenUp && !isConfirmed ? this.#deps.domainQueue : "";
    const target = `${client.account} ${sent.subject} ${group}`;
    if (unreachable.has(target) || !this.#hasOtherWay(pull, group)) {
      unreachable.add(target);
    } else if (pull.mayBeLost) {
      const message = repeatedMessage(sent, now, isClosed ? "" : review.remoteName);
      this.#pulls.delete(pull);
      client.publish(sent.subject, message.body, message);
    }
  }

  /**
   * Whether the consumer, or a member of the queue group, is on this server or behind another link
   * whose peer responds.
   */
  #hasOtherWay({ client, sent: { subject } }: Pull, group: string): boolean {
    return client.fabric.match(client.account, subject).some((one) => {
      const isResponder = one.queue === "" ? one.subject === subject : one.queue === group;
      return (
        isResponder && (one.slot === this.#deps.internalSlot || this.#isOtherLiveLink(one.slot))
      );
    });
  }

  #isOtherLiveLink(slot: Slot): boolean {
    const link = this.#deps.linkAt(slot);
    return link !== null && link !== this.#link && !link.probeIfQuiet();
  }
}
