// Implements the protocol of one gateway connection. Messages flow from the dialling side, and
// subscription interest flows back to it. The GatewayManager decides which connections exist.

import type { Connection } from "../../broker/connection/connection.ts";
import type { ConnectionRecord, MessageCount } from "../../broker/connection/connection-record.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { accountOfField } from "../../protocol/account-field.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { type AccountIndex, noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import { type LinkOptions, linkKind } from "../../wasm/fabric-links.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import type { LinkDeps, LinkTiming } from "../link-session.ts";
import { type MeshManager, MeshSession } from "../mesh-session.ts";
import type { PeerLiveness } from "../peer-liveness.ts";

/** Manages the gateways of this server. */
export interface GatewayManager extends MeshManager<GatewaySession> {
  /** Called when the round-trip time to the other cluster has been measured. */
  measured(): void;
}

/** The cluster that was dialled. */
export interface GatewayDialTarget {
  readonly name: string;
  /** The cluster's hash in reply subjects. */
  readonly hash: string;
  readonly url: LinkUrl;
  /** Set for the second connection of a gateway. */
  readonly isSystemGateway?: boolean;
}

interface SystemCarrier {
  readonly account: AccountIndex;
  readonly connection: Connection;
}

export class GatewaySession extends MeshSession {
  readonly kind = "gateway" as const;
  /** Always null: gateways are not pooled, and every line names its account. */
  readonly poolSlot: null = null;
  /** Null for an inbound connection. */
  readonly dialTarget: GatewayDialTarget | null;
  protected readonly manager: GatewayManager;
  /** The other of the two connections of a gateway: see system-gateway.ts. */
  #partner: GatewaySession | null = null;
  #system: SystemCarrier | null = null;
  #backlogSlot: SlotIndex | null = null;
  #liveness: PeerLiveness | null = null;

  constructor(
    deps: LinkDeps,
    manager: GatewayManager,
    connection: Connection,
    dialTarget: GatewayDialTarget | null,
    timing: LinkTiming,
  ) {
    super(deps, connection, dialTarget !== null, timing);
    this.manager = manager;
    this.dialTarget = dialTarget;
  }

  /** The other cluster's name, "" while it is not known. */
  get cluster(): string {
    return this.dialTarget?.name ?? this.info.gateway;
  }

  get isSystemGateway(): boolean {
    return (this.dialTarget ?? this.connect)?.isSystemGateway === true;
  }

  protected override get drainsBeforeStop(): boolean {
    return this.isMovable || this.isSystemGateway;
  }

  override get followsPartner(): boolean {
    return this.isSystemGateway && this.#partner?.connection.isClosed === false;
  }

  get sharesReplication(): boolean {
    return this.isSystemGateway || this.#partner?.connection.isClosed !== false;
  }

  /** Call this before this connection is registered. */
  pairWith(registered: GatewaySession): void {
    this.#partner = registered;
    registered.#partner = this;
    this.#liveness = registered.#liveness;
  }

  protected override livenessOfPeer(): PeerLiveness {
    this.#liveness ??= super.livenessOfPeer();
    return this.#liveness;
  }

  /** The second connection of this gateway, while it is open. */
  get systemRecord(): ConnectionRecord | undefined {
    return this.sharesReplication ? undefined : this.#partner?.record();
  }

  /** The counters cover both connections, because tools expect one for each gateway. */
  override record(): ConnectionRecord {
    const own = super.record();
    const system = this.systemRecord;
    if (system === undefined) {
      return own;
    }
    const { received, sent, pendingBytes } = system;
    return {
      ...own,
      received: sumOf(own.received, received),
      sent: sumOf(own.sent, sent),
      pendingBytes: own.pendingBytes + pendingBytes,
    };
  }

  /** Sets the connection that carries the system account's messages. */
  divertSystem(system: SystemCarrier | null): void {
    this.#system = system;
    this.divertAll(this.#backlogSlot);
  }

  /**
   * The kept frames of the system account take the same connection as its later ones, which would
   * otherwise overtake them.
   */
  carrierOf(account: string): Connection {
    const system = this.#system;
    return system !== null && this.deps.broker.indexOf(accountOfField(account)) === system.account
      ? system.connection
      : this.connection;
  }

  divertAll(to: SlotIndex | null): void {
    const { connection, deps } = this;
    const system = this.#system;
    this.#backlogSlot = to;
    if (to === null && system !== null) {
      deps.broker.fabric.links.divert(connection.slot, system.account, system.connection.slot);
    } else {
      deps.broker.fabric.links.divert(connection.slot, null, to ?? noSlot);
    }
  }

  get linkOptions(): LinkOptions {
    return {
      kind: linkKind.gateway,
      cluster: "",
      namesAccount: true,
      takesOrigin: false,
      peer: this.dialTarget?.hash ?? "",
      isOnly: true,
      takesTraces: this.takesTraces,
    };
  }

  greet(): void {
    // A response to that cluster must not precede the handshake, or the peer would close the
    // connection.
    this.deps.broker.fabric.links.open(this.connection.slot, { ...this.linkOptions, peer: "" });
    if (this.dialTarget === null) {
      this.log("notice", "Processing inbound gateway connection");
      this.sendGreeting();
    } else {
      this.log(
        "notice",
        `Creating outbound gateway connection to ${goQuote(this.dialTarget.name)}`,
      );
    }
  }

  /** Registers an outbound connection after the peer's INFO. Messages may be sent from now on. */
  enter(info: LinkInfo, connect: LinkConnect): void {
    this.isMovable = info.movesLinks && !this.isSystemGateway;
    this.introduce(connect);
    this.#admit(info);
    this.log(
      "notice",
      `Outbound gateway connection to ${goQuote(this.cluster)} (${info.serverId}) registered`,
    );
  }

  /** Sends the CONNECT and INFO of an outbound connection. */
  introduce(connect: LinkConnect): void {
    this.connection.write(linkConnectLine({ ...connect, movesLinks: this.isMovable }, false));
    this.log("debug", `Gateway connect protocol sent to ${goQuote(this.cluster)}`);
    this.sendGreeting();
  }

  /** Registers an inbound connection and starts advertising this server's interest on it. */
  receive(info: LinkInfo): void {
    this.isMovable = this.connect?.movesLinks === true;
    this.#admit(info);
    if (!this.isSystemGateway) {
      this.deps.broker.interests.advertiseToLink(this.connection.slot);
    }
    this.log(
      "notice",
      `Inbound gateway connection from ${goQuote(info.gateway)} (${info.serverId}) registered`,
    );
  }

  #admit(info: LinkInfo): void {
    this.identify(info);
    this.deps.broker.fabric.links.open(this.connection.slot, this.linkOptions);
    // Only the accepting side may send interest, so interest on an inbound connection goes to
    // `onLine` to be rejected.
    this.register(null, { headers: info.headers, decidesSubscriptions: !this.isDialled });
  }

  protected onLine(line: string): boolean {
    const verb = line.slice(0, 2).toUpperCase();
    // Servers before 2.9 send A- and A+ for the interest of a whole account. These are ignored,
    // because peers are only sent what they subscribe to.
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
    return this.manager.interest(this, line);
  }

  protected override onRoundTrip(): void {
    const { connection, deps } = this;
    const microseconds = Math.max(0, Math.round(connection.roundTripMillis * 1000));
    deps.broker.fabric.links.setDistance(connection.slot, microseconds);
    this.manager.measured();
  }

  override log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    super.log(level === "notice" && this.isSystemGateway ? "debug" : level, text);
  }
}

function sumOf(one: MessageCount, other: MessageCount): MessageCount {
  return { messages: one.messages + other.messages, bytes: one.bytes + other.bytes };
}
