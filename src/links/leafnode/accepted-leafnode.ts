// A leaf node that came in: greeted with INFO, let in by its CONNECT, told what it may do. Usually it is the spoke and we are
// its hub; it may say otherwise.

import type { AuthClient } from "../../auth/authenticator.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { ConnectionRecord } from "../../broker/connection/connection-record.ts";
import { Joining } from "../../broker/session/joining.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { goQuote } from "../../protocol/go-quote.ts";
import { type ClosingViolation, violation } from "../../protocol/violation.ts";
import type { LinkConnect } from "../link-connect.ts";
import { type LinkInfo, linkInfoLine } from "../link-info.ts";
import type { LinkTiming } from "../link-session.ts";
import type { Admission, Admitted, LeafnodeLogin } from "./leafnode-login.ts";
import { denying, permissionsOfUser, toldLists } from "./leafnode-permissions.ts";
import { isClusterName, type LeafnodeDeps, LeafnodeSession } from "./leafnode-session.ts";
import type { Extension } from "./stream-extension.ts";
import { isOlder } from "./version-order.ts";

export interface AcceptedDeps extends LeafnodeDeps {
  readonly login: LeafnodeLogin;
  /** "" is any. */
  readonly minVersion: string;
  readonly isolatesInterest: boolean;
  makeNonce(): string;
  /** Its login was not taken. */
  refused(record: ConnectionRecord, reason: ClosedReason): void;
}

export class AcceptedLeafnode extends LeafnodeSession {
  readonly #deps: AcceptedDeps;
  readonly #nonce: string;
  readonly #joining: Joining<Admission> = new Joining();
  #admitted: Admitted | null = null;
  #hasToldInfo = false;

  constructor(deps: AcceptedDeps, connection: Connection, timing: LinkTiming) {
    super(deps, connection, false, timing);
    this.#deps = deps;
    this.#nonce = deps.makeNonce();
  }

  greet(): void {
    this.log("notice", "Leafnode connection created");
    this.#tell({ nonce: this.#nonce });
  }

  #tell(more: Partial<LinkInfo>): void {
    const compression = this.compression?.told ?? "off";
    const info = { ...this.#deps.info(), clientId: this.connection.cid, compression, ...more };
    this.connection.write(linkInfoLine(info));
  }

  override record(): ConnectionRecord {
    return { ...super.record(), proxy: this.#admitted?.proxy };
  }

  /** What this server says of itself has changed. */
  tellAgain(): void {
    this.#tell({ remoteAccount: this.account?.name ?? "" });
  }

  /** One may come before CONNECT, and begin compression; those behind it mean nothing. */
  protected onInfo(info: LinkInfo): void {
    if (this.isRegistered) {
      return;
    }
    if (this.#hasToldInfo) {
      this.onEarly();
      return;
    }
    this.#hasToldInfo = true;
    this.turnsToCompression(info, () => this.#tell({ nonce: this.#nonce }));
  }

  protected onConnect(connect: LinkConnect): void {
    if (this.isRegistered || this.#joining.state === "judging") {
      this.end(violation.unknownOperation);
      return;
    }
    const admission = this.#joining.ask({
      ask: (signal) => this.#deps.login.judge(connect, this.#client, signal),
      heard: (answer) => {
        this.#act(answer, connect);
        this.connection.goOn();
      },
      failed: (failure) => {
        this.log("error", `authentication failed: ${String(failure)}`);
        this.end(violation.authorization);
      },
    });
    if (admission === null) {
      this.connection.hold();
    } else {
      this.#act(admission, connect);
    }
  }

  get #client(): AuthClient {
    const { cid, host, tls, kind } = this.connection;
    return {
      id: cid,
      nonce: this.#nonce,
      connectionType: kind === "websocket" ? "LEAFNODE_WS" : "LEAFNODE",
      host,
      tls,
      certificate: tls?.peerCertificate ?? null,
    };
  }

  #act(admission: Admission, connect: LinkConnect): void {
    if (!admission.ok) {
      this.log("error", admission.refusal);
      this.#deps.refused({ ...this.record(), name: connect.name }, violation.authorization.reason);
      this.end(violation.authorization);
      return;
    }
    const fault = this.#faultOf(connect);
    if (fault !== null) {
      this.log("error", fault.text);
      if (fault.reason === closedReason.minimumVersionRequired) {
        this.#tellAdmitted(admission.value);
      }
      this.end(fault);
      return;
    }
    this.#enter(admission.value, connect);
  }

  #faultOf({ lang, cluster, gateway, version }: LinkConnect): ClosingViolation | null {
    const refusal = (text: string, reason: ClosedReason): ClosingViolation => ({
      text,
      closes: true,
      isSent: true,
      reason,
    });
    const { minVersion, info } = this.#deps;
    if (lang !== "") {
      return violation.leafnodePort;
    }
    if (!isClusterName(cluster)) {
      return refusal("cluster name cannot contain spaces", closedReason.protocolViolation);
    }
    if (cluster !== "" && cluster === info().cluster) {
      return refusal("remote leafnode has same cluster name", closedReason.clusterNamesIdentical);
    }
    if (gateway !== "") {
      const text = `Rejecting connection from gateway ${goQuote(gateway)} on the leafnode port`;
      return refusal(text, closedReason.wrongGateway);
    }
    if (minVersion !== "" && isOlder(version, minVersion)) {
      const text = `connection rejected since minimum version required is ${goQuote(minVersion)}`;
      return refusal(text, closedReason.minimumVersionRequired);
    }
    return null;
  }

  /** So it knows that its CONNECT was read, and what it may do. */
  #tellAdmitted({ account, permissions }: Admitted): void {
    const { incoming, outgoing, responses } = permissionsOfUser(permissions);
    this.#tell({
      responses: responses && { ...responses },
      import: toldLists(outgoing),
      export: toldLists(denying(incoming, this.keptBeyond(account))),
      remoteAccount: account.name,
      isSystemAccount: this.#deps.isSystemAccount(account),
      connectInfo: true,
    });
  }

  /** After a reload: it goes, or comes in anew where it may do something else. */
  renew(): void {
    const standing = this.#admitted?.standing() ?? "same";
    if (standing === "refused") {
      this.end(violation.authorization);
    } else if (standing === "changed") {
      this.connection.closeFor(closedReason.clientClosed);
    }
  }

  #extensionBy(connect: LinkConnect): Extension {
    const { hasReplicas, streamGroup, domain } = this.#deps.info();
    if (!hasReplicas || domain !== connect.domain) {
      return "apart";
    }
    if (streamGroup === "") {
      return "coming";
    }
    return streamGroup === connect.streamGroup ? "extended" : "apart";
  }

  #enter(admitted: Admitted, connect: LinkConnect): void {
    const { account, permissions: ofUser } = admitted;
    const limit = account.limits.maxLeafnodes;
    const count = this.#deps.leafnodes.countOf(account) + account.leafnodesElsewhere;
    if (limit >= 0 && count >= limit) {
      this.log("error", violation.maxAccountConnections.text);
      this.end(violation.maxAccountConnections);
      return;
    }
    this.#joining.joined();
    this.#admitted = admitted;
    this.remoteName = connect.name;
    this.remoteCluster = connect.cluster;
    this.remoteDomain = connect.domain;
    // Of another account it only tells what the configuration allows. Servers of the reference never say it of the system's.
    this.hasStreamsBeyond = (this.#deps.isSystemAccount(account) && connect.jetstream) || null;
    this.extension = this.#extensionBy(connect);
    this.remoteAccount = connect.remoteAccount;
    this.isSpoke = connect.isHub;
    const { name, version, user, nkey } = connect;
    this.introduction = { name, version, user: user === "" ? nkey : user };
    const { incoming, outgoing, responses } = permissionsOfUser(ofUser);
    this.account = account;
    const twin = this.#deps.leafnodes.twinOf(this);
    this.#tellAdmitted(admitted);
    this.join(account, {
      permissions: {
        ...{ incoming, outgoing: denying(outgoing, connect.denyPublish) },
        responses: this.isSpoke ? null : responses,
      },
      headers: connect.headers,
      protocol: connect.protocol,
      isIsolated: this.#deps.isolatesInterest || connect.isIsolated,
    });
    if (twin !== null) {
      const reason = closedReason.duplicateRemoteLeafnodeConnection;
      twin.endWith(reason, reason);
      this.log("warn", "Replacing connection from same server");
    }
  }

  override onClosed(reason: ClosedReason): void {
    this.#joining.end();
    super.onClosed(reason);
  }
}
