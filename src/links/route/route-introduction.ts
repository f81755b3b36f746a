// Builds the CONNECT of a dialled route, and checks the credentials and cluster name of an accepted
// one. RouteMesh handles everything after that.

import type { SecretMatch } from "../../auth/hash-checks.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import { emptyLinkConnect, type LinkConnect } from "../link-connect.ts";
import type { ClusterName } from "./cluster-name.ts";
import type { RouteSession } from "./route-session.ts";
import type { RouteDialTarget } from "./route-target.ts";

/** Whitespace is not allowed in configured cluster names either. */
const hasWhitespace = /\s/;

export interface IntroductionDeps {
  readonly name: ClusterName;
  /** The INFO that this server sends. */
  readonly ownInfo: () => LinkInfo;
  /** Authenticates an inbound route. */
  readonly isWelcome: (connect: LinkConnect, connection: Connection) => SecretMatch;
  readonly onNameChanged: () => void;
}

export class RouteIntroduction {
  readonly #deps: IntroductionDeps;
  /** Closes the routes to all servers except the given one. */
  readonly #closeOthers: (serverId: string) => void;

  constructor(deps: IntroductionDeps, closeOthers: (serverId: string) => void) {
    this.#deps = deps;
    this.#closeOthers = closeOthers;
  }

  /** The CONNECT to send to a dialled server. */
  connectTo({ url }: RouteDialTarget): LinkConnect {
    const { name, ownInfo } = this.#deps;
    const { serverId, headers, tlsRequired } = ownInfo();
    return {
      ...emptyLinkConnect,
      echo: true,
      headers,
      tlsRequired,
      name: serverId,
      user: url.user,
      password: url.password,
      cluster: name.text,
      clusterDynamic: name.isDynamic,
      takesLeafOrigin: true,
      takesLeafOriginBack: true,
    };
  }

  authenticate(route: RouteSession, connect: LinkConnect): void {
    const welcome = this.#deps.isWelcome(connect, route.connection);
    route.whenAuthenticated(welcome, () => this.#checkConnect(route, connect));
  }

  #checkConnect(route: RouteSession, connect: LinkConnect): void {
    const { lang, gateway, cluster, clusterDynamic, name } = connect;
    if (lang !== "") {
      route.reject(violation.routePort.text, closedReason.wrongPort);
    } else if (gateway !== "") {
      const text = `Rejecting connection from gateway ${goQuote(gateway)} on the Route port`;
      route.reject(text, closedReason.wrongGateway);
    } else if (!this.agreesOnName(cluster, clusterDynamic, name)) {
      const own = this.#deps.name.text;
      const text = `Rejecting connection, cluster name ${goQuote(cluster)} does not match ${goQuote(own)}`;
      route.reject(text, closedReason.clusterNameConflict);
    }
  }

  /**
   * If this server adopts the peer's cluster name, its other routes are closed so that they
   * reconnect and learn it.
   */
  agreesOnName(theirs: string, isDynamic: boolean, serverId: string): boolean {
    const { name, onNameChanged } = this.#deps;
    if (theirs === name.text) {
      return true;
    }
    if (!name.yieldsTo(theirs, isDynamic) || hasWhitespace.test(theirs)) {
      return false;
    }
    name.text = theirs;
    onNameChanged();
    this.#closeOthers(serverId);
    return true;
  }
}
