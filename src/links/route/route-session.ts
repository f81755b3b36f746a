// Implements the protocol of one route connection, from CONNECT and INFO to its close. The RouteManager decides which connections
// exist and whether another is accepted.

import type { Account } from "../../accounts/account.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { violation } from "../../protocol/violation.ts";
import { type AccountShare, linkKind, type SlotOptions } from "../../wasm/fabric.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import { emptyLinkInfo, type LinkInfo } from "../link-info.ts";
import { type LinkDeps, LinkSession, type LinkTiming } from "../link-session.ts";
import type { PeerLiveness } from "../peer-liveness.ts";
import type { RouteDialTarget } from "./route-target.ts";

/** The time allowed for a PONG from a server that may have lost the connection without closing it. */
const livenessTimeoutMillis = 2000;

/** Manages the routes of this server. */
export interface RouteManager {
  /** The CONNECT to send to a dialled server. */
  connectTo(dialTarget: RouteDialTarget): LinkConnect;
  /** The INFO that this server sends. */
  greetingFor(route: RouteSession): LinkInfo;
  /** Handles the CONNECT of an inbound connection. May close the connection. */
  introduced(route: RouteSession, connect: LinkConnect): void;
  /** Handles the first INFO by assigning the connection to the pool or closing it. */
  join(route: RouteSession, info: LinkInfo): void;
  /** Handles every later INFO. */
  onInfo(route: RouteSession, info: LinkInfo): void;
  /** Called on the first PONG after admission, which shows that the peer has accepted the connection too. */
  proven(route: RouteSession): void;
  /** Handles an interest line that the fabric did not. Returns false if the line is not about interest. */
  interest(route: RouteSession, line: string): boolean;
  left(route: RouteSession): void;
}

/** The position of a connection among those to the same server. */
export interface RoutePoolSlot {
  /** The index in the shared pool; -1 for a dedicated route. */
  readonly index: number;
  /** The share of accounts whose interest is advertised on this connection. Null if none is assigned to it. */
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

export class RouteSession extends LinkSession {
  readonly kind = "route" as const;
  /** Why this server dialled the connection. Null if the other server dialled. */
  readonly dialTarget: RouteDialTarget | null;
  /** It was closed because another connection serves the same purpose, or because it led back to this server. */
  isSurplus = false;
  /** The two servers cannot be in one cluster as they are configured. */
  isIncompatible = false;
  /** The other server's first INFO, with its latest permissions. */
  info: LinkInfo = emptyLinkInfo;
  poolSlot: RoutePoolSlot | null = null;
  /** When the other server first answered a PING, which shows that it has admitted the connection too. */
  provenMillis: number | null = null;
  /** The CONNECT of an accepted connection, kept to authenticate it again after a reload. */
  connect: LinkConnect | null = null;
  #isCheckingLiveness = false;
  readonly #manager: RouteManager;

  constructor(
    deps: LinkDeps,
    manager: RouteManager,
    connection: Connection,
    dialTarget: RouteDialTarget | null,
    timing: LinkTiming,
  ) {
    super(deps, connection, dialTarget !== null, timing);
    this.#manager = manager;
    this.dialTarget = dialTarget;
  }

  get #isIntroduced(): boolean {
    return this.dialTarget !== null || this.connect !== null;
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

  protected override livenessOfPeer(): PeerLiveness {
    return this.poolSlot?.liveness ?? super.livenessOfPeer();
  }

  greet(): void {
    this.#open(false, true);
    if (this.dialTarget === null) {
      this.sendInfo(this.#manager.greetingFor(this));
    } else {
      // The dialling side sends its INFO later, when it knows which server answered and has chosen a pool index.
      this.log("debug", "Route connect msg sent");
      this.connection.write(linkConnectLine(this.#manager.connectTo(this.dialTarget), false));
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
    this.info = info;
    this.poolSlot = poolSlot;
    this.remoteName = info.serverName;
    this.remoteProtocol = info.protocol;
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

  protected onConnect(connect: LinkConnect): void {
    if (this.#isIntroduced) {
      this.end(violation.unknownOperation);
      return;
    }
    this.connect = connect;
    this.#manager.introduced(this, connect);
  }

  protected onInfo(info: LinkInfo): void {
    if (!this.#isIntroduced) {
      this.refuse();
    } else if (this.poolSlot !== null) {
      this.#manager.onInfo(this, info);
    } else if (
      !this.turnsToCompression(info, () => this.sendInfo(this.#manager.greetingFor(this)))
    ) {
      this.#manager.join(this, info);
    }
  }

  /** Closes the connection with an authentication error. */
  refuse(): void {
    this.log("error", "authentication error");
    this.end(violation.authorization);
  }

  /** Logs `text`, sends it to the other server, and closes. */
  reject(text: string, reason: ClosedReason = closedReason.protocolViolation): void {
    this.log("error", text);
    this.endWith(text, reason);
  }

  protected onLine(line: string): boolean {
    return this.poolSlot !== null && this.#manager.interest(this, line);
  }

  protected onError(text: string): void {
    this.log("error", `Route Error '${text}'`);
    this.connection.closeFor(closedReason.parseError);
  }

  /** Used when the peer acts as if this connection were gone. Closes it unless a PONG or other input arrives soon. */
  checkLiveness(): void {
    if (!this.#isCheckingLiveness && !this.connection.isHeld) {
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
      this.#manager.proven(this);
    }
  }

  onClosed(): void {
    this.#manager.left(this);
  }

  /** Public so that the manager can use it. */
  override log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    super.log(level, text);
  }
}
