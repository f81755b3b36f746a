// One connection to another server of the cluster, from CONNECT and INFO to its end. Which connections there are, and
// whether one more may be, its keeper knows.

import type { Account } from "../../accounts/account.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { violation } from "../../protocol/violation.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import { type AccountShare, linkKind } from "../../wasm/links.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import { emptyLinkInfo, type LinkInfo, linkInfoLine } from "../link-info.ts";
import { type LinkDeps, LinkSession, type LinkTiming } from "../link-session.ts";
import type { RouteDialTarget } from "./route-target.ts";

/** For an answer of a server that may have lost the connection without a word. */
const livenessTimeoutMillis = 2000;

/** Who keeps the routes of this server. */
export interface RouteManager {
  /** What is said first to a server that is dialled. */
  connectTo(dialTarget: RouteDialTarget): LinkConnect;
  /** What this server says of itself. */
  greetingFor(route: RouteSession): LinkInfo;
  /** Somebody dialled and says who it is. It may end the connection. */
  introduced(route: RouteSession, connect: LinkConnect): void;
  /** The first INFO: the connection gets its place, or ends. */
  join(route: RouteSession, info: LinkInfo): void;
  /** Any later one. */
  onInfo(route: RouteSession, info: LinkInfo): void;
  /** The other side answered since it has its place: it takes us for who we are. */
  proven(route: RouteSession): void;
  /** Interest that the fabric leaves to us. False: it is no such line. */
  interest(route: RouteSession, line: string): boolean;
  left(route: RouteSession): void;
}

/** Where a connection stands among those to the same server. */
export interface RoutePoolSlot {
  /** Among those that all accounts share; -1 is one for an account alone. */
  readonly index: number;
  /** The accounts that it is told of. Null: none fall to it. */
  readonly share: AccountShare | null;
  /** Whose it is alone. */
  readonly account: Account | null;
  /** The other server has no other connection with this one, for whatever account. */
  readonly isOnly: boolean;
  readonly slotOptions: Partial<SlotOptions>;
  /** By which answers across gateways find the other server. */
  readonly hash: string;
}

export class RouteSession extends LinkSession {
  readonly kind = "route" as const;
  /** Why this server dialled the connection. Null if the other server dialled. */
  readonly dialTarget: RouteDialTarget | null;
  /** It was closed because another connection serves the same purpose, or because it led back to this server. */
  isSurplus = false;
  /** As they are configured the two cannot be in one cluster. */
  isIncompatible = false;
  /** What the other server said first of itself, and of its permissions last. */
  info: LinkInfo = emptyLinkInfo;
  poolIndex: RoutePoolSlot | null = null;
  /** When the other server first answered a PING, which shows that it has admitted the connection too. */
  provenMillis: number | null = null;
  #isIntroduced: boolean;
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
    this.#isIntroduced = dialTarget !== null;
  }

  get isProven(): boolean {
    return this.provenMillis !== null;
  }

  /** One connection to each server is enough to notice that the server has restarted. */
  protected override get sendsProbes(): boolean {
    return this.poolIndex?.index === 0;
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

  sendInfo(info: LinkInfo): void {
    this.connection.write(linkInfoLine(info));
  }

  #open(takesOrigin: boolean, namesAccount: boolean, isOnly = false): void {
    const options = {
      kind: linkKind.route,
      cluster: "",
      namesAccount,
      takesOrigin,
      isOnly,
      peer: this.poolIndex?.hash ?? "",
      takesTraces: this.takesTraces,
      isNatsServer: this.info?.go.startsWith("go") ?? false,
    };
    this.deps.broker.fabric.links.open(this.connection.slot, options);
  }

  /** From now on messages pass, and the other server is told who listens here. */
  admit(info: LinkInfo, poolIndex: RoutePoolSlot): void {
    this.info = info;
    this.poolIndex = poolIndex;
    this.remoteName = info.serverName;
    this.remoteProtocol = info.protocol;
    const takesOrigin = info.takesLeafOrigin && info.takesLeafOriginBack;
    this.#open(
      takesOrigin || info.takesNoLeafCluster,
      poolIndex.account === null,
      poolIndex.isOnly,
    );
    this.register(poolIndex.account, { headers: info.headers, ...poolIndex.slotOptions });
    this.sendInterest();
    this.ping();
  }

  /** All that stands here, and every change from now on. */
  sendInterest(): void {
    const share = this.poolIndex?.share ?? null;
    if (share !== null) {
      this.deps.broker.interests.advertiseToLink(this.connection.slot, share);
    }
  }

  protected onConnect(connect: LinkConnect): void {
    if (this.#isIntroduced) {
      this.end(violation.unknownOperation);
      return;
    }
    this.#isIntroduced = true;
    this.#manager.introduced(this, connect);
  }

  protected onInfo(info: LinkInfo): void {
    if (!this.#isIntroduced) {
      this.refuse();
    } else if (this.poolIndex !== null) {
      this.#manager.onInfo(this, info);
    } else if (
      !this.turnsToCompression(info, () => this.sendInfo(this.#manager.greetingFor(this)))
    ) {
      this.#manager.join(this, info);
    }
  }

  /** Who it says it is, it is not. */
  refuse(): void {
    this.log("error", "authentication error");
    this.end(violation.authorization);
  }

  /** For the log and the other server. */
  reject(text: string, reason: ClosedReason = closedReason.protocolViolation): void {
    this.log("error", text);
    this.endWith(text, reason);
  }

  protected onLine(line: string): boolean {
    return this.poolIndex !== null && this.#manager.interest(this, line);
  }

  protected onError(text: string): void {
    this.log("error", `Route Error '${text}'`);
    this.connection.closeFor(closedReason.parseError);
  }

  /** The other side acts as if this connection were gone: it ends unless an answer comes soon. */
  checkLiveness(): void {
    if (!this.#isCheckingLiveness && !this.connection.isHeld) {
      this.#isCheckingLiveness = true;
      this.ping();
      this.connection.dueAfter(livenessTimeoutMillis);
    }
  }

  override onDue(nowMillis: number): void {
    if (this.#isCheckingLiveness && !this.connection.isHeld) {
      this.end(violation.staleConnection);
    } else {
      super.onDue(nowMillis);
    }
  }

  protected override onRoundTrip(): void {
    this.#isCheckingLiveness = false;
    if (this.poolIndex !== null && !this.isProven) {
      this.provenMillis = this.deps.clock.monotonicMillis();
      this.#manager.proven(this);
    }
  }

  onClosed(): void {
    this.#manager.left(this);
  }

  /** Public for its keeper. */
  override log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    super.log(level, text);
  }
}
