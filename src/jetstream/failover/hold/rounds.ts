// Sends a numbered notice to servers or hubs, and collects their responses. A round ends when all
// have agreed, when one refuses, or at its time limit.

import { assert } from "../../../base/assert.ts";
import { PendingTable } from "../../../base/pending-table.ts";
import { maxHoldConfirmMillis } from "../timing.ts";
import type { HoldingDeps, NoticeLink } from "./holding-deps.ts";
import type { Holds } from "./holds.ts";
import { failureRound, type Notice, type Scope } from "./notice.ts";
import { type Notices, sendOnLink } from "./notices.ts";

/** A server id, or a link to a hub. */
type Party = string | NoticeLink;
type Response = Omit<Extract<Notice, { kind: "holding" }>, "kind">;

export interface RoundRequest {
  readonly scope: Scope;
  readonly notice: (round: number) => Notice;
  /** By default, all servers of the scope. */
  readonly parties?: readonly Party[];
  /** Identifies the round instead of its number. */
  readonly name?: string;
  readonly timeoutMillis?: number;
}

export interface RoundResult {
  readonly outcome: "agreed" | "refused" | "expired";
  /** The clusters of the servers that have responded. */
  readonly clusters: readonly string[];
}

interface Round {
  readonly awaited: Set<Party>;
  readonly clusters: Set<string>;
  readonly end: (outcome: RoundResult["outcome"]) => void;
}

/** What a server needs as a leader, as an entry server and as a hub. */
export interface RoleDeps extends HoldingDeps {
  readonly notices: Notices;
  readonly rounds: Rounds;
  readonly holds: Holds;
}

export class Rounds implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #notices: Notices;
  readonly #open = new PendingTable<string, Round>();
  #last = 0;

  constructor(deps: HoldingDeps, notices: Notices) {
    this.#deps = deps;
    this.#notices = notices;
  }

  /**
   * Calls `onDone` once. An agreement is reported in a later turn, when the messages before the
   * responses have been delivered.
   */
  ask(request: RoundRequest, onDone: (result: RoundResult) => void): void {
    const { timers, isSilent, maxRoundTripMillis } = this.#deps;
    const notice = request.notice(++this.#last);
    const { scope, parties = this.#notices.serversOf(scope), name = `${this.#last}` } = request;
    const report: Round["end"] = (outcome) => onDone({ outcome, clusters: [...round.clusters] });
    const round: Round = {
      awaited: new Set(parties.filter((party) => typeof party !== "string" || !isSilent(party))),
      clusters: new Set(),
      end: (outcome) => {
        if (this.#open.get(name) === round) {
          this.#open.take(name);
          report(outcome);
        }
      },
    };
    assert(round.awaited.size > 0 && !this.#open.get(name), "a round has a party and its own name");
    const timeoutMillis = request.timeoutMillis ?? maxHoldConfirmMillis + 2 * maxRoundTripMillis();
    this.#open.add(name, round, timers, timeoutMillis, () => report("expired"));
    const servers = parties.filter((party) => typeof party === "string");
    const links = parties.filter((party) => typeof party !== "string");
    this.#notices.send(scope, notice, servers);
    if (!links.every((link) => sendOnLink(link, notice))) {
      round.end("refused");
    }
  }

  onResponse({ id, round: number, agrees }: Response, party: Party, cluster?: string): void {
    const round = this.#open.get(number === failureRound ? id : `${number}`);
    if (round === undefined) {
      return;
    }
    if (cluster !== undefined) {
      round.clusters.add(cluster);
    }
    this.#count(round, party, agrees);
  }

  /** A server that is lost counts as having agreed in every open round. */
  onLost(server: string): void {
    for (const name of this.#open.keys()) {
      const round = this.#open.get(name);
      if (round !== undefined) {
        this.#count(round, server, true);
      }
    }
  }

  #count(round: Round, party: Party, agrees: boolean): void {
    const { timers, flushLinks, self } = this.#deps;
    const wasAwaited = round.awaited.delete(party);
    const isDecided = !agrees || round.awaited.size === 0;
    if (!(wasAwaited && isDecided)) {
      return;
    }
    const end = (): void => {
      timers.after(0, () => round.end(agrees ? "agreed" : "refused"));
    };
    if (agrees && round.clusters.values().some((cluster) => cluster !== self().cluster)) {
      // The last messages of another cluster may still be on the route from the server at which
      // they entered this one.
      flushLinks("cluster", end);
    } else {
      end();
    }
  }

  /** Returns whether the round was open. */
  expire(name: string): boolean {
    const round = this.#open.get(name);
    round?.end("expired");
    return round !== undefined;
  }

  [Symbol.dispose](): void {
    this.#open.takeAll();
  }
}
