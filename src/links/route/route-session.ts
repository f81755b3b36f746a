// Implements the protocol of one route connection, from CONNECT and INFO to its close. The
// RouteManager decides which connections exist and whether another is accepted.

import type { Account } from "../../accounts/account.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { hasMeshExtensions } from "../../formats/link-fields.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import { type AccountShare, linkKind } from "../../wasm/fabric-links.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import type { LinkDeps, LinkTiming } from "../link-session.ts";
import { type MeshManager, MeshSession } from "../mesh-session.ts";
import type { PeerLiveness } from "../peer-liveness.ts";
import type { RouteDialTarget } from "./route-target.ts";

/**
 * The time allowed for a PONG from a server that may have lost the connection without closing it.
 */
const livenessTimeoutMillis = 2000;

/** Manages the routes of this server. */
export interface RouteManager extends MeshManager<RouteSession> {
  /** The CONNECT to send to a dialled server. */
  connectTo(dialTarget: RouteDialTarget): LinkConnect;
  /**
   * Called on the first PONG after admission, which shows that the peer has accepted the connection
   * too.
   */
  proven(route: RouteSession): void;
}

/** The position of a connection among those to the same server. */
export interface RoutePoolSlot {
  /** The index in the shared pool; -1 for a dedicated route. */
  readonly index: number;
  /**
   * The share of accounts whose interest is advertised on this connection. Null if none is assigned
   * to it.
   */
  readonly share: AccountShare | null;
  /** The account of a dedicated route. */
  readonly account: Account | null;
  /** This is the only connection to the other server, and carries all accounts. */
  readonly isOnly: boolean;
  readonly slotOptions: Partial<SlotOptions>;
  /** The hash that routes gateway replies to the other server. */
  readonly hash: string;
  /** Shared by all connections to the other server. */
  readonly liveness: PeerLiveness;
}

export class RouteSession extends MeshSession {
  readonly kind = "route" as const;
  /** Why this server dialled the connection. Null if the other server dialled. */
  readonly dialTarget: RouteDialTarget | null;
  poolSlot: RoutePoolSlot | null = null;
  /**
   * When the other server first answered a PING, which shows that it has admitted the connection
   * too.
   */
  provenMillis: number | null = null;
  #isCheckingLiveness = false;
  protected readonly manager: RouteManager;

  constructor(
    deps: LinkDeps,
    manager: RouteManager,
    connection: Connection,
    dialTarget: RouteDialTarget | null,
    timing: LinkTiming,
  ) {
    super(deps, connection, dialTarget !== null, timing);
    this.manager = manager;
    this.dialTarget = dialTarget;
  }

  get sharesReplication(): boolean {
    return this.poolSlot?.isOnly === true;
  }

  get isProven(): boolean {
    return this.provenMillis !== null;
  }

  /** One connection to each server is enough to notice that the server has restarted. */
  protected override get sendsProbes(): boolean {
    return this.poolSlot?.index === 0;
  }

  protected override get drainsBeforeStop(): boolean {
    return hasMeshExtensions(this.info);
  }

  protected override livenessOfPeer(): PeerLiveness {
    return this.poolSlot?.liveness ?? super.livenessOfPeer();
  }

  greet(): void {
    this.#open(false, true);
    if (this.dialTarget === null) {
      this.sendGreeting();
    } else {
      // The dialling side sends its INFO later, when it knows which server answered and has chosen
      // a pool index.
      this.log("debug", "Route connect msg sent");
      this.connection.write(linkConnectLine(this.manager.connectTo(this.dialTarget), false));
    }
    this.log("notice", "Route connection created");
  }

  #open(takesOrigin: boolean, namesAccount: boolean, isOnly = false): void {
    const options = {
      kind: linkKind.route,
      cluster: "",
      namesAccount,
      takesOrigin,
      isOnly,
      peer: this.poolSlot?.hash ?? "",
      takesTraces: this.takesTraces,
      isNatsServer: this.info?.go.startsWith("go") ?? false,
    };
    this.deps.broker.fabric.links.open(this.connection.slot, options);
  }

  /** From now on messages flow and local interest is advertised to the other server. */
  admit(info: LinkInfo, poolSlot: RoutePoolSlot): void {
    this.identify(info);
    this.poolSlot = poolSlot;
    const takesOrigin = info.takesLeafOrigin && info.takesLeafOriginBack;
    this.#open(takesOrigin || info.takesNoLeafCluster, poolSlot.account === null, poolSlot.isOnly);
    this.register(poolSlot.account, { headers: info.headers, ...poolSlot.slotOptions });
    this.sendInterest();
    this.ping();
  }

  /** Advertises all current interest, and every change from now on. */
  sendInterest(): void {
    const share = this.poolSlot?.share ?? null;
    if (share !== null) {
      this.deps.broker.interests.advertiseToLink(this.connection.slot, share);
    }
  }

  protected onLine(line: string): boolean {
    return this.poolSlot !== null && this.manager.interest(this, line);
  }

  /**
   * Used when the peer acts as if this connection were gone. Closes it unless a PONG or other input
   * arrives soon.
   */
  checkLiveness(): void {
    if (!this.#isCheckingLiveness && !this.connection.isSuspended) {
      this.#isCheckingLiveness = true;
      this.ping();
      const { connection } = this;
      connection.dueAfter(
        livenessTimeoutMillis + Math.min(connection.roundTripMillis, livenessTimeoutMillis),
      );
    }
  }

  override onDue(nowMillis: number): void {
    if (this.#isCheckingLiveness && !this.hasInputSincePing) {
      this.end(violation.staleConnection);
    } else {
      this.#isCheckingLiveness = false;
      super.onDue(nowMillis);
    }
  }

  protected override onRoundTrip(): void {
    this.#isCheckingLiveness = false;
    if (this.poolSlot !== null && !this.isProven) {
      this.provenMillis = this.deps.clock.monotonicMillis();
      this.manager.proven(this);
    }
  }
}
