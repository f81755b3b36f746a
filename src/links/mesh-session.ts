// MeshSession is the handshake that routes and gateways share: an accepted connection sends one
// CONNECT before anything else, and the first INFO then registers or closes the connection.

import type { SecretMatch } from "../auth/hash-checks.ts";
import { maxLoginQueueMillis } from "../config/options/auth-timeout.ts";
import { type ClosedReason, closedReason } from "../protocol/closed-reason.ts";
import { emptyLinkInfo, type LinkInfo } from "../protocol/server-info.ts";
import { violation } from "../protocol/violation.ts";
import type { LinkConnect } from "./link-connect.ts";
import { LinkSession } from "./link-session.ts";

/** Decides which routes or gateways exist. */
export interface MeshManager<Session> {
  /** The INFO that this server sends. */
  greetingFor(link: Session): LinkInfo;
  /** Handles the CONNECT of an inbound connection. May close the connection. */
  introduced(link: Session, connect: LinkConnect): void;
  /** Handles the first INFO by registering or closing the connection. */
  join(link: Session, info: LinkInfo): void;
  /** Handles every later INFO. */
  onInfo(link: Session, info: LinkInfo): void;
  /**
   * Handles an interest line that the fabric did not. Returns false if the line is not about
   * interest.
   */
  interest(link: Session, line: string): boolean;
  /** Handles the -ERR of a server that was dialled or has authenticated. */
  onError(text: string): void;
  left(link: Session, reason: ClosedReason): void;
}

export abstract class MeshSession extends LinkSession {
  /** The other server's first INFO. A route keeps the latest permissions in it. */
  info: LinkInfo = emptyLinkInfo;
  /** The CONNECT of an accepted connection, kept to authenticate it again after a reload. */
  connect: LinkConnect | null = null;
  /** The two sides cannot be linked as configured, so redialling soon is pointless. */
  isIncompatible = false;
  /**
   * The connection was closed because another connection may serve the same purpose, or because it
   * led back to this server.
   */
  isSurplus = false;
  protected abstract readonly manager: MeshManager<this>;

  get #isIntroduced(): boolean {
    return this.isDialled || this.connect !== null;
  }

  sendGreeting(): void {
    this.sendInfo(this.manager.greetingFor(this));
  }

  protected identify(info: LinkInfo): void {
    this.info = info;
    this.remoteName = info.serverName;
    this.remoteId = info.serverId;
    this.remoteProtocol = info.protocol;
  }

  protected onConnect(connect: LinkConnect): void {
    if (this.#isIntroduced) {
      this.end(violation.unknownOperation);
      return;
    }
    this.connect = connect;
    this.manager.introduced(this, connect);
  }

  protected onInfo(info: LinkInfo): void {
    if (!this.#isIntroduced) {
      this.refuse();
    } else if (this.isRegistered) {
      this.manager.onInfo(this, info);
    } else if (!this.turnsToCompression(info, () => this.sendGreeting())) {
      this.manager.join(this, info);
    }
  }

  protected onError(text: string): void {
    this.log("error", `${this.kind === "route" ? "Route" : "Gateway"} Error '${text}'`);
    this.connection.closeFor(closedReason.parseError);
    if (this.#isIntroduced) {
      this.manager.onError(text);
    }
  }

  /**
   * Calls `onValid` if the credentials are valid, and otherwise closes. No input is read while the
   * check is pending.
   */
  whenAuthenticated(check: SecretMatch, onValid: () => void): void {
    if (check === null) {
      this.reject(violation.loginUnavailable.text, closedReason.loginUnavailable);
      return;
    }
    const decide = (isValid: boolean): void => (isValid ? onValid() : this.refuse());
    if (typeof check === "boolean") {
      decide(check);
      return;
    }
    this.connection.suspendInput();
    this.connection.dueAfter(maxLoginQueueMillis);
    const resume = (isValid: boolean): void => {
      if (!this.connection.isClosed) {
        decide(isValid);
        this.connection.resumeInput();
      }
    };
    check.then(resume, () => resume(false));
  }

  /** Closes the connection with an authentication error. */
  refuse(): void {
    this.log("error", "authentication error");
    this.end(violation.authorization);
  }

  /** Logs `text`, sends `advertised` to the other server, and closes. */
  reject(
    text: string,
    reason: ClosedReason = closedReason.protocolViolation,
    advertised: string = text,
  ): void {
    this.log("error", text);
    this.endWith(advertised, reason);
  }

  onClosed(reason: ClosedReason): void {
    this.manager.left(this, reason);
  }

  /** Public so that the manager can use it. */
  override log(level: "error" | "warn" | "notice" | "debug", text: string): void {
    super.log(level, text);
  }
}
