// Disconnects the clients and accepted links of a stopping server without losing what is in flight.
// Each connection first stops getting the messages of queue groups, is then half-closed at a quiet
// moment, and is read until its peer closes it.

import type { Gradual } from "../../base/gradual.ts";
import { Timer } from "../../base/timer.ts";
import type { Host } from "../../ports/host.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { Broker } from "../broker.ts";
import type { OpenConnection } from "../connection/connection-registry.ts";
import { KeptInboxes, type Owner } from "./kept-inboxes.ts";

const tickMillis = 5;
/** A connection without messages for this long is idle, and leaves at once. */
const idleMillis = 1000;
/** The time that the requests in flight get to finish on the old connection. */
const finishMillis = 400;
/** A connection without messages for this long is between two operations. */
const quietMillis = 15;
/** A closing connection that is never quiet moves on after this long. */
const maxQuietWaitMillis = 150;
/**
 * The `lang` of nats.js with its three transports. It discards what is published while it
 * reconnects.
 */
const discardingLanguages: readonly string[] = ["nats.js", "nats.deno", "nats.ws"];
/**
 * A closing connection of nats.js gets this long to send a request, so that it reconnects while its
 * application waits for the reply.
 */
const maxRequestWaitMillis = 600;
/**
 * A half-closed connection is read for this long if its peer does not close it, and its inboxes are
 * awaited for as long.
 */
const maxCloseWaitMillis = 1000;
/** Like `maxCloseWaitMillis`, but for an idle connection. */
const idleCloseWaitMillis = 50;

interface Departure extends Owner {
  sinceMillis: number;
  isIdle: boolean;
  /** How many subscriptions it had when its inboxes were last taken. */
  subscriptions: number;
}

export interface DeparturesDeps extends Pick<Host, "clock" | "timers"> {
  readonly broker: Broker;
  /**
   * Whether the other servers of the cluster can pass on queue messages and serve kept inboxes
   * without duplicates.
   */
  readonly isSupportedByPeers: () => boolean;
  /** Resolves, within a time limit, when a link's peer has stopped sending. */
  readonly prepareLink: (opened: OpenConnection) => Promise<void>;
  /**
   * Waits a limited time for routes and hubs to read all output so far. A link leaves the resulting
   * set when it has.
   */
  readonly flushPeers: () => Promise<ReadonlySet<unknown>>;
}

export class Departures implements Disposable {
  readonly #deps: DeparturesDeps;
  readonly #inboxes: KeptInboxes;
  readonly #leaving: Map<number, Departure> = new Map();
  readonly #timer = new Timer();

  constructor(deps: DeparturesDeps) {
    this.#deps = deps;
    this.#inboxes = new KeptInboxes(deps.broker, deps);
  }

  /**
   * Whether all connections have closed, and their clients have reconnected elsewhere or are not
   * expected to.
   */
  get isDone(): boolean {
    return this.#leaving.size === 0 && !this.#inboxes.isAwaitingClient;
  }

  begin(opened: OpenConnection): void {
    const { broker, clock, isSupportedByPeers } = this.#deps;
    const { connection } = opened;
    if (connection.isClosed || this.#leaving.has(connection.cid)) {
      return;
    }
    broker.fabric.setAvoided(connection.slot, isSupportedByPeers());
    if (this.#leaving.size === 0) {
      this.#tickLater();
    }
    this.#leaving.set(connection.cid, {
      opened,
      inboxes: new Set(),
      phase: "finishing",
      sinceMillis: clock.monotonicMillis(),
      isIdle: false,
      subscriptions: 0,
    });
  }

  #tickLater(): void {
    const { timers } = this.#deps;
    const tick = (): void => timers.scheduler.connections.run("drain", this.#advanceAll());
    this.#timer.start(timers, tickMillis, tick);
  }

  *#advanceAll(): Gradual<void> {
    const { clock } = this.#deps;
    let now = clock.monotonicMillis();
    for (const [cid, departure] of this.#leaving) {
      if (departure.opened.connection.isClosed) {
        this.#leaving.delete(cid);
      } else if (departure.phase !== "preparing" && this.#advance(departure, now)) {
        yield;
        now = clock.monotonicMillis();
      }
    }
    if (this.#leaving.size > 0) {
      this.#tickLater();
    }
  }

  /** Returns whether the connection has entered its next phase. */
  #advance(departure: Departure, now: number): boolean {
    const { connection } = departure.opened;
    const waited = now - departure.sinceMillis;
    const silence = now - connection.lastActiveMillis;
    const roundTrip = Math.min(connection.roundTripMillis, maxQuietWaitMillis);
    if (departure.phase === "finishing") {
      departure.isIdle = silence >= idleMillis;
      if (silence < finishMillis && !hasWaited(finishMillis, waited, silence)) {
        return false;
      }
      this.#finish(departure);
    } else if (departure.phase === "blocking") {
      if (!(departure.hasMissedMessage || hasWaited(maxRequestWaitMillis, waited, silence))) {
        return false;
      }
      void this.#settle(departure);
    } else if (departure.phase === "settling") {
      const isDue = isSettled(departure, silence) || waited >= maxQuietWaitMillis + roundTrip;
      const isHalfClosed = isDue && connection.halfClose(closedReason.serverShutdown);
      if (!isHalfClosed && waited < maxCloseWaitMillis) {
        return false;
      }
      departure.phase = "reading";
      if (isHalfClosed) {
        this.#takeSubscriptions(departure, true);
      }
    } else if (waited < closeWaitOf(departure) + roundTrip) {
      return false;
    } else {
      connection.closeFor(closedReason.serverShutdown);
    }
    departure.sinceMillis = now;
    return true;
  }

  #finish(departure: Departure): void {
    const { session } = departure.opened;
    const discards =
      session.kind === "client" && discardingLanguages.includes(session.details.language);
    if (discards && !departure.isIdle && this.#deps.isSupportedByPeers()) {
      departure.phase = "blocking";
      this.#keepInboxes(departure);
    } else {
      void this.#settle(departure);
    }
  }

  #keepInboxes(departure: Departure): void {
    departure.opened.connection.afterInput = (): void => this.#takeSubscriptions(departure);
    this.#takeSubscriptions(departure, true);
  }

  async #settle(departure: Departure): Promise<void> {
    const { opened } = departure;
    departure.phase = "preparing";
    if (opened.session.kind === "client") {
      this.#keepInboxes(departure);
      if (!departure.isIdle && opened.session.identity !== null) {
        this.#deps.broker.keepalive.ping(opened.connection);
      }
    } else {
      await this.#deps.prepareLink(opened);
      this.#takeSubscriptions(departure);
    }
    // A server that knows both the old subscription and its successor sends each message to both.
    // The flush also keeps the messages of the next connection from overtaking the last ones of
    // this one.
    departure.outdatedLinks = await this.#deps.flushPeers();
    departure.phase = "settling";
  }

  /** Called again after each input, which may have subscribed to the inbox of a new request. */
  #takeSubscriptions(departure: Departure, isNewPhase = false): void {
    const { broker, isSupportedByPeers } = this.#deps;
    const { connection, session } = departure.opened;
    const count = (): number => broker.fabric.slotCounters(connection.slot).subscriptions;
    if (connection.isClosed || (!isNewPhase && count() === departure.subscriptions)) {
      return;
    }
    if ((session.kind === "client" || session.kind === "leafnode") && isSupportedByPeers()) {
      this.#inboxes.takeFrom(departure, closeWaitOf(departure));
    }
    if (departure.phase === "reading") {
      session.onPeerClosed?.();
    }
    departure.subscriptions = count();
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
    this.#leaving.clear();
    this.#inboxes[Symbol.dispose]();
  }
}

/**
 * A wait ends at the start of a gap in the traffic if possible. A client that sends at intervals
 * then has the most time to reconnect.
 */
function hasWaited(millis: number, waitedMillis: number, silenceMillis: number): boolean {
  const beginsGap = silenceMillis >= quietMillis && silenceMillis < quietMillis + 2 * tickMillis;
  return waitedMillis >= millis + (beginsGap ? 0 : maxQuietWaitMillis);
}

function isSettled({ opened, isIdle }: Departure, silenceMillis: number): boolean {
  return isIdle || (opened.connection.pingsOut === 0 && silenceMillis >= quietMillis);
}

function closeWaitOf({ isIdle }: Departure): number {
  return isIdle ? idleCloseWaitMillis : maxCloseWaitMillis;
}
