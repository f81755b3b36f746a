// One connection between two clusters, from its first INFO to its end. Messages go one way on it: from who dialled, who is
// told in turn what is wanted. Which connections there are, its keeper knows.

import type { Connection } from "../../broker/connection/connection.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { goQuote } from "../../protocol/go-quote.ts";
import { violation } from "../../protocol/violation.ts";
import { linkKind } from "../../wasm/links.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import { emptyLinkInfo, type LinkInfo, linkInfoLine } from "../link-info.ts";
import { type LinkDeps, LinkSession, type LinkTiming } from "../link-session.ts";

/** Who keeps the gateways of this server. */
export interface GatewayManager {
  /** What this server says of itself. */
  greeting(): LinkInfo;
  /** Somebody dialled and says who it is. It may end the connection. */
  introduced(gateway: GatewaySession, connect: LinkConnect): void;
  /** The first INFO: the connection is taken, or ends. */
  join(gateway: GatewaySession, info: LinkInfo): void;
  /** Any later one. */
  onInfo(gateway: GatewaySession, info: LinkInfo): void;
  /** Interest that the fabric leaves to us. False: it is no such line. */
  interest(gateway: GatewaySession, line: string): boolean;
  left(gateway: GatewaySession): void;
  /** It is known how far the other cluster is. */
  measured(): void;
}

/** The cluster that was dialled. */
export interface GatewayDialTarget {
  readonly name: string;
  /** By which answers find it. */
  readonly hash: string;
  readonly url: LinkUrl;
}

export class GatewaySession extends LinkSession {
  readonly kind = "gateway" as const;
  /** Lines name their accounts. */
  readonly poolIndex: null = null;
  /** Null: somebody dialled here. */
  readonly dialTarget: GatewayDialTarget | null;
  /** What the other server said first of itself. */
  info: LinkInfo = emptyLinkInfo;
  /** There is no sense in coming back soon. */
  isIncompatible = false;
  #isIntroduced: boolean;
  readonly #manager: GatewayManager;

  constructor(
    deps: LinkDeps,
    manager: GatewayManager,
    connection: Connection,
    dialTarget: GatewayDialTarget | null,
    timing: LinkTiming,
  ) {
    super(deps, connection, dialTarget !== null, timing);
    this.#manager = manager;
    this.dialTarget = dialTarget;
    this.#isIntroduced = dialTarget !== null;
  }

  /** The other cluster's name, "" while it is not known. */
  get cluster(): string {
    return this.dialTarget?.name ?? this.info.gateway;
  }

  #open(): void {
    this.deps.broker.fabric.links.open(this.connection.slot, {
      kind: linkKind.gateway,
      cluster: "",
      namesAccount: true,
      takesOrigin: false,
      peer: this.dialTarget?.hash ?? "",
      isOnly: true,
      takesTraces: this.takesTraces,
    });
  }

  greet(): void {
    this.#open();
    if (this.dialTarget === null) {
      this.log("notice", "Processing inbound gateway connection");
      this.sendInfo(this.#manager.greeting());
    } else {
      this.log(
        "notice",
        `Creating outbound gateway connection to ${goQuote(this.dialTarget.name)}`,
      );
    }
  }

  sendInfo(info: LinkInfo): void {
    this.connection.write(linkInfoLine(info));
  }

  /** To a server that was dialled and has said who it is: messages may leave from now on. */
  enter(info: LinkInfo, connect: LinkConnect): void {
    this.connection.write(linkConnectLine(connect, false));
    this.log("debug", `Gateway connect protocol sent to ${goQuote(this.cluster)}`);
    this.sendInfo(this.#manager.greeting());
    this.#admit(info);
    this.log(
      "notice",
      `Outbound gateway connection to ${goQuote(this.cluster)} (${info.serverId}) registered`,
    );
  }

  /** Who dialled may send from now on, and is told what is wanted here. */
  receive(info: LinkInfo): void {
    this.#admit(info);
    this.deps.broker.interests.advertiseToLink(this.connection.slot);
    this.log(
      "notice",
      `Inbound gateway connection from ${goQuote(info.gateway)} (${info.serverId}) registered`,
    );
  }

  #admit(info: LinkInfo): void {
    this.info = info;
    this.remoteName = info.serverName;
    this.remoteProtocol = info.protocol;
    this.#open();
    // Only who was dialled has a say in what is wanted.
    this.register(null, { headers: info.headers, decidesSubscriptions: !this.isDialled });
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
    } else if (this.isRegistered) {
      this.#manager.onInfo(this, info);
    } else {
      this.#manager.join(this, info);
    }
  }

  /** Who it says it is, it is not. */
  refuse(): void {
    this.log("error", "authentication error");
    this.end(violation.authorization);
  }

  /** `told` is for the other server, `text` for the log. */
  reject(text: string, advertised: string, reason: ClosedReason): void {
    this.log("error", text);
    this.endWith(advertised, reason);
  }

  protected onLine(line: string): boolean {
    const verb = line.slice(0, 2).toUpperCase();
    // Servers before 2.9 tell that an account wants nothing, or something again: they are sent no more than they ask for.
    if (!this.isRegistered || /^A[+-]$/.test(verb)) {
      return this.isRegistered && this.isDialled;
    }
    if (!this.isDialled && verb === "RS") {
      this.log(
        "error",
        `Received ${line.slice(0, 3).toUpperCase()} from gateway on inbound connection`,
      );
      this.connection.closeFor(closedReason.protocolViolation);
      return true;
    }
    return this.#manager.interest(this, line);
  }

  protected onError(text: string): void {
    this.log("error", `Gateway Error '${text}'`);
    this.connection.closeFor(closedReason.parseError);
  }

  protected override onRoundTrip(): void {
    const { connection, deps } = this;
    const microseconds = Math.max(0, Math.round(connection.roundTripMillis * 1000));
    deps.broker.fabric.links.setDistance(connection.slot, microseconds);
    this.#manager.measured();
  }

  onClosed(): void {
    this.#manager.left(this);
  }

  /** Public for its keeper. */
  override log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    super.log(level, text);
  }
}
