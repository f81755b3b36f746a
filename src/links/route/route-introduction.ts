// Builds the CONNECT of a dialled route, and checks the credentials and cluster name of an accepted
// one. RouteMesh handles everything after that.

import type { SecretMatch } from "../../auth/hash-checks.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { ClusterOptions } from "../../config/options/cluster-options.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import { isBcryptHash } from "../../formats/bcrypt-hash.ts";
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
  readonly options: () => ClusterOptions;
  /** The INFO that this server sends. */
  readonly ownInfo: () => LinkInfo;
  /** Authenticates an inbound route. */
  readonly isWelcome: (connect: LinkConnect, connection: Connection) => SecretMatch;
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
  connectTo(dialTarget: RouteDialTarget): LinkConnect {
    const { name, ownInfo, options } = this.#deps;
    const { user = "", password = "" } = loginFor(dialTarget, options()) ?? {};
    const { serverId, headers, tlsRequired } = ownInfo();
    return {
      ...emptyLinkConnect,
      echo: true,
      headers,
      tlsRequired,
      name: serverId,
      user,
      password,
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
    const { name } = this.#deps;
    if (theirs === name.text) {
      return true;
    }
    if (!name.yieldsTo(theirs, isDynamic) || hasWhitespace.test(theirs)) {
      return false;
    }
    name.adopt(theirs);
    this.#closeOthers(serverId);
    return true;
  }
}

/**
 * Chooses the credentials for a dialled route. Those of a learned address come from the current
 * options, so that they follow a reload: from `authorization`, or from a URL in `routes` if the
 * address was found through such a URL or the password is hashed.
 */
function loginFor(
  { url, isConfigured }: RouteDialTarget,
  { login, routes }: ClusterOptions,
): ClusterOptions["login"] {
  if (isConfigured) {
    return url;
  }
  const named = routes.filter(({ user }) => user !== "");
  if (url.user === "" && !isBcryptHash(login?.password ?? "")) {
    return login;
  }
  const isSame = ({ user, password }: LinkUrl): boolean =>
    user === url.user && password === url.password;
  return named.find(isSame) ?? named[0] ?? login;
}
