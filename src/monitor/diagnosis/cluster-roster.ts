// Lists the other servers of the cluster, including those that are down. It combines the members of
// the meta group with the servers that this server has, or recently had, a route to.

import type { Clock } from "../../ports/clock.ts";
import type { RouteRecord, ServerView } from "../server-view.ts";

/**
 * A server outside the meta group cannot be removed by an operator, so it is forgotten after being
 * down for this long.
 */
const maxDownMillis = 24 * 60 * 60 * 1000;
const maxRememberedServers = 1000;

export interface RosterEntry {
  readonly name: string;
  readonly cluster: string;
  /** An "unreachable" server is connected to other servers, but not to this one. */
  readonly state: "up" | "unreachable" | "down";
  /** The wall time of the last contact with a server that is not up; otherwise 0. */
  readonly lastSeenMillis: number;
  /** The time since that contact. */
  readonly silentMillis?: number;
  /**
   * Set for a member of the meta group that answers on its routes, but no longer takes part in
   * replication.
   */
  readonly isJetStreamStopped?: boolean;
  /** Set for a server that is not up: whether it belongs to the meta group. */
  readonly isMember?: boolean;
}

interface RoutedServer {
  readonly serverId: string;
  readonly listener: string;
  lastSeenMillis: number;
  /**
   * Whether this run of the server has ever been in the meta group. It may keep running after its
   * removal.
   */
  readonly wasMember: boolean;
  readonly isRefusedCopy: boolean;
}

interface Member {
  readonly cluster: string;
  readonly silentMillis: number | null;
}

export class ClusterRoster {
  readonly #view: ServerView;
  readonly #clock: Pick<Clock, "wallMillis">;
  /** By server name. */
  readonly #routed: Map<string, RoutedServer> = new Map();
  /**
   * The count of route changes at which all known servers were connected and had joined the meta
   * group, if there is one.
   */
  #completeAt: number | null = null;

  constructor(view: ServerView, clock: Pick<Clock, "wallMillis">) {
    this.#view = view;
    this.#clock = clock;
  }

  /**
   * Call this regularly: a server outside the meta group is remembered only if a call has seen its
   * route.
   */
  observe(): void {
    const now = this.#clock.wallMillis();
    if (this.#completeAt !== this.#view.routedServerChanges()) {
      this.#observeRoutes(this.#view.routes(), this.#members(), now);
      return;
    }
    for (const server of this.#routed.values()) {
      server.lastSeenMillis = now;
    }
  }

  others(): readonly RosterEntry[] {
    const now = this.#clock.wallMillis();
    const members = this.#members();
    const routes = this.#view.routes();
    const connected = this.#observeRoutes(routes, members, now);
    const status = this.#view.jetStream()?.context.cluster?.status;
    const answering = new Map(
      routes
        .filter(({ isSilent }) => !isSilent)
        .map(({ connection, peer = "" }) => [connection.name, peer]),
    );
    const missing = this.#view.missingLinks().filter(({ kind }) => kind === "route");
    const unreachable = new Set(missing.map(({ name }) => name));
    const own = this.#view.identity();
    const names = new Set([...members.keys(), ...this.#routed.keys(), ...unreachable]);
    names.delete(own.name);
    return [...names].sort().map((name): RosterEntry => {
      const { cluster = own.cluster, silentMillis = null } = members.get(name) ?? {};
      const routed = this.#routed.get(name);
      const isLinked = connected.has(name) || (routed === undefined && !unreachable.has(name));
      if (isLinked && silentMillis === null) {
        return { name, cluster, state: "up", lastSeenMillis: 0 };
      }
      const peer = answering.get(name);
      if (peer !== undefined) {
        // A server that has lost its disk runs with an ID that is not a member yet.
        return {
          name,
          cluster,
          state: "up",
          lastSeenMillis: 0,
          isJetStreamStopped: !status?.isLinked(peer),
        };
      }
      const lastSeen = silentMillis === null ? (routed?.lastSeenMillis ?? 0) : now - silentMillis;
      const state = unreachable.has(name) ? "unreachable" : "down";
      return {
        name,
        cluster,
        state,
        lastSeenMillis: Math.round(lastSeen),
        silentMillis: now - lastSeen,
        isMember: members.has(name) || routed?.wasMember === true,
      };
    });
  }

  /** Of several identities with one name, the one with the most recent contact counts. */
  #members(): ReadonlyMap<string, Member> {
    const all = this.#view.jetStream()?.context.cluster?.status.members() ?? [];
    const recentLast = all.toSorted(
      (one, other) => (other.silentMillis ?? -1) - (one.silentMillis ?? -1),
    );
    return new Map(recentLast.map((member) => [member.name, member]));
  }

  /** Returns the names of the servers that have a route now. */
  #observeRoutes(
    routes: readonly RouteRecord[],
    members: ReadonlyMap<string, Member>,
    now: number,
  ): ReadonlySet<string> {
    const connected = new Map(routes.map((route) => [route.connection.name, route]));
    const listeners = new Set(routes.map(({ listener = "" }) => listener));
    for (const [name, { listener, lastSeenMillis, wasMember, isRefusedCopy }] of this.#routed) {
      // A server without a configured name has a new name after each restart, but the same
      // listener.
      const isReplaced = listeners.has(listener);
      const isRemoved = wasMember && members.size > 0 && !members.has(name);
      const isExpired = now - lastSeenMillis > maxDownMillis;
      if (!connected.has(name) && (isReplaced || isRemoved || isRefusedCopy || isExpired)) {
        this.#routed.delete(name);
      }
    }
    for (const [name, { serverId, listener = "", peer = "", isRefusedCopy = false }] of connected) {
      const known = this.#routed.get(name);
      if (known !== undefined || this.#routed.size < maxRememberedServers) {
        // A server without a meta group of its own knows the members only by their peer IDs.
        const isMember = members.size > 0 ? members.has(name) : peer !== "";
        const wasMember = isMember || (known?.serverId === serverId && known.wasMember);
        this.#routed.set(name, {
          serverId,
          listener,
          lastSeenMillis: now,
          wasMember,
          isRefusedCopy,
        });
      }
    }
    const isComplete = [...this.#routed].every(
      ([name, { wasMember }]) => connected.has(name) && (wasMember || members.size === 0),
    );
    this.#completeAt = isComplete ? this.#view.routedServerChanges() : null;
    return new Set(connected.keys());
  }
}
