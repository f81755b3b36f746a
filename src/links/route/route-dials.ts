// Manages the addresses at which this server dials routes: the configured ones and those learned
// from other servers. After every change of the mesh, `update` makes each target dial the
// connections that are missing.

import type { NetworkError } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import type { Options } from "../../config/options/options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { isPublicAddress } from "../../formats/public-address.ts";
import type { Log } from "../../ports/log.ts";
import type { Timers } from "../../ports/timers.ts";
import { isAddress } from "../../tls/dial-security.ts";
import { type DialUrl, dialError, steadyRetryMillis } from "../dialler.ts";
import { HostName, isIpv6 } from "../host-name.ts";
import { addressOfTarget, RouteTarget, type RouteTargetDeps } from "./route-target.ts";

/** Further learned addresses are ignored. */
const maxTargets = 1000;

export interface RouteDialsDeps extends Omit<RouteTargetDeps, "onFailed">, ConfiguredRouteDeps {
  /** `unanswered` may have changed. */
  readonly onProgress: () => void;
  /** `arePrivate` has become true. */
  readonly onPrivate: () => void;
}

/** A server that another server has a route to. */
export interface AnnouncedServer {
  readonly serverId: string;
  readonly serverName: string;
  readonly url: LinkUrl;
}

/** How often a name is resolved while all of its servers are connected. */
const settledResolveMillis = 5000;

interface ConfiguredRouteDeps extends Pick<RouteTargetDeps, "resolver"> {
  readonly timers: Timers;
  readonly log: Log;
  readonly options: () => Options;
}

interface ConfiguredRouteOwner {
  /** True if every address is connected or is this server, and there is at least one route. */
  isConnected(route: ConfiguredRoute): boolean;
  addressesChanged(): void;
}

export class RouteDials implements ConfiguredRouteOwner, Disposable {
  readonly #deps: RouteDialsDeps;
  readonly #configured: Map<string, ConfiguredRoute> = new Map();
  /** By `addressOfTarget`. */
  readonly #targets: Map<string, RouteTarget> = new Map();
  #isStopped = false;
  #arePrivate = false;

  constructor(deps: RouteDialsDeps) {
    this.#deps = deps;
  }

  // --- configured routes

  configure(urls: readonly LinkUrl[]): void {
    for (const url of urls) {
      const route = new ConfiguredRoute(this.#deps, this, url);
      this.#configured.get(hostAndPort(url))?.[Symbol.dispose]();
      this.#configured.set(hostAndPort(url), route);
      route.resolve();
    }
    this.addressesChanged();
  }

  /** Stops dialling these routes. Returns the ids of the servers that were reached through them. */
  unconfigure(urls: readonly LinkUrl[]): readonly string[] {
    for (const name of urls.map(hostAndPort)) {
      this.#configured.get(name)?.[Symbol.dispose]();
      this.#configured.delete(name);
    }
    const removed = this.#syncTargets();
    for (const target of removed) {
      this.#remove(target);
    }
    return removed.map(({ serverId }) => serverId);
  }

  addressesChanged(): void {
    for (const target of this.#syncTargets()) {
      // A name may briefly omit a running server, so an address that led to one is kept as a
      // learned address.
      if (target.serverId === "") {
        this.#remove(target);
      }
    }
    this.update();
    const addresses = [...this.#configured.values()].flatMap((route) => route.addresses);
    const werePrivate = this.#arePrivate;
    this.#arePrivate =
      addresses.length > 0 && !addresses.some(({ ip, host }) => isPublicAddress(ip ?? host));
    if (this.#arePrivate && !werePrivate) {
      this.#deps.onPrivate();
    }
  }

  /**
   * Whether the configured routes lead only to private addresses. Names that do not resolve are
   * left out, because those of a StatefulSet appear one by one.
   */
  get arePrivate(): boolean {
    return this.#arePrivate;
  }

  /**
   * Creates a target for every configured address. Returns the targets that are no longer
   * configured.
   */
  #syncTargets(): readonly RouteTarget[] {
    const former = new Set([...this.#targets.values()].filter(({ isConfigured }) => isConfigured));
    for (const url of [...this.#configured.values()].flatMap(({ addresses }) => addresses)) {
      const target = this.#targetAt(url);
      target.url = url;
      target.isConfigured = true;
      former.delete(target);
    }
    for (const target of former) {
      target.isConfigured = false;
    }
    return [...former];
  }

  #targetsOf({ addresses }: ConfiguredRoute): readonly RouteTarget[] {
    return addresses.flatMap((url) => this.#targets.get(addressOfTarget(url)) ?? []);
  }

  isConnected(route: ConfiguredRoute): boolean {
    const mesh = this.#deps.mesh();
    const isDone = ({ isOwnListener, serverId }: RouteTarget): boolean =>
      isOwnListener || mesh.needsOf(serverId) !== null;
    return mesh.routedIds.length > 0 && this.#someFamily(route, (targets) => targets.every(isDone));
  }

  /**
   * The IPv4 and the IPv6 addresses of a name lead to the same servers, so one family is enough.
   */
  #someFamily(route: ConfiguredRoute, condition: (targets: RouteTarget[]) => boolean): boolean {
    const families = Map.groupBy(this.#targetsOf(route), ({ url }) => isIpv6(url.ip ?? ""));
    return [...families.values()].some(condition);
  }

  /**
   * The configured routes that may lead to servers that have not been found yet. A new JetStream
   * meta group is not bootstrapped while there are any, because those servers could bootstrap a
   * second one.
   */
  unanswered(urls: readonly LinkUrl[]): readonly LinkUrl[] {
    return urls.filter((url) => {
      const route = this.#configured.get(hostAndPort(url));
      return route === undefined || !this.#isAnswered(route);
    });
  }

  get unresolved(): readonly string[] {
    const failing = [...this.#configured.values()].filter(({ isUnresolved }) => isUnresolved);
    return [...new Set(failing.map(({ url }) => url.host))];
  }

  #isAnswered(route: ConfiguredRoute): boolean {
    const hasRoutes = this.#deps.mesh().routedIds.length > 0;
    // A server that starts later at an address that refuses connections will find this one through
    // the same name.
    const isChecked = ({ hasAnswered, awaitsRoute, isExploring, outcome }: RouteTarget): boolean =>
      hasAnswered && !awaitsRoute ? !isExploring : outcome === "refused";
    // Reaching itself through a name or a load balancer does not show that this server is the only
    // one.
    const isProof = ({ hasAnswered, awaitsRoute, isOwnListener, serverId }: RouteTarget): boolean =>
      hasAnswered &&
      !awaitsRoute &&
      (serverId !== "" || hasRoutes || (isOwnListener && route.isLiteral));
    return this.#someFamily(route, (targets) => targets.every(isChecked) && targets.some(isProof));
  }

  // --- learned addresses

  /** A server is known to be up: it is dialled now, whatever back-off its address had reached. */
  learn({ serverId, serverName, url }: AnnouncedServer, gossipMode: number): void {
    const address = addressOfTarget(url);
    const byName = this.#configured.get(hostAndPort(url));
    const leadsThere = (known: RouteTarget): boolean =>
      known.isConfigured && !known.isBalanced && known.serverId === serverId;
    const isCovered =
      [...this.#targets.values()].some(leadsThere) ||
      (byName !== undefined && !this.#targets.has(address));
    if (isCovered) {
      this.dialNow();
    } else if (this.#targets.has(address) || this.#targets.size < maxTargets) {
      const target = this.#targetAt(url);
      target.announced(serverId, serverName);
      target.gossipMode = target.isConfigured ? 0 : gossipMode;
      target.dialNow();
      this.#updateTarget(target);
    }
  }

  /**
   * Server names are unique, so learned addresses of earlier servers with this name are obsolete.
   */
  forgetFormer(serverId: string, serverName: string): void {
    for (const target of [...this.#targets.values()]) {
      const isFormer = target.serverName === serverName && target.serverId !== serverId;
      if (isFormer && !target.isConfigured && !target.isBalanced) {
        this.#remove(target);
      }
    }
  }

  solicitationOf(serverId: string): "configured" | "learned" | null {
    const targets = [...this.#targets.values()].filter((target) => target.serverId === serverId);
    if (targets.length === 0) {
      return null;
    }
    return targets.some(({ isConfigured }) => isConfigured) ? "configured" : "learned";
  }

  // --- changes of the mesh

  /**
   * A server has appeared and may be at any configured address: those without a route are dialled
   * now.
   */
  dialNow(): void {
    for (const route of this.#configured.values()) {
      if (!(this.#isStopped || this.isConnected(route))) {
        route.resolve();
      }
      for (const target of this.#targetsOf(route)) {
        target.dialNow();
      }
    }
  }

  /** An established connection ended. `account` is "" for the shared pool. */
  lost(serverId: string, account: string): void {
    for (const target of this.#targets.values()) {
      target.lost(serverId, account);
    }
    for (const route of this.#configured.values()) {
      if (!(this.#isStopped || this.isConnected(route))) {
        route.resolve();
      }
    }
  }

  update(): void {
    for (const route of this.#configured.values()) {
      const targets = this.#targetsOf(route);
      const isWorking = targets.some(({ hasAnswered }) => hasAnswered);
      for (const target of targets) {
        target.hasWorkingSibling = isWorking;
      }
    }
    for (const target of [...this.#targets.values()]) {
      this.#updateTarget(target);
    }
    this.#deps.onProgress();
  }

  #updateTarget(target: RouteTarget): void {
    if (!this.#isStopped) {
      target.update();
    }
  }

  #targetAt(url: DialUrl): RouteTarget {
    const address = addressOfTarget(url);
    const onFailed = (failed: RouteTarget): void => {
      if (failed.isExpired) {
        this.#remove(failed);
      } else if (failed.isConfigured) {
        this.#deps.onProgress();
      }
    };
    const target = this.#targets.get(address) ?? new RouteTarget({ ...this.#deps, onFailed }, url);
    this.#targets.set(address, target);
    return target;
  }

  #remove(target: RouteTarget): void {
    target[Symbol.dispose]();
    this.#targets.delete(addressOfTarget(target.url));
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
    for (const each of [...this.#configured.values(), ...this.#targets.values()]) {
      each[Symbol.dispose]();
    }
  }
}

/**
 * Represents one URL of `cluster.routes` and the addresses that it resolves to. A host name may
 * stand for many servers, as a Kubernetes headless service does, and its addresses change, so the
 * name is resolved repeatedly.
 */
class ConfiguredRoute implements Disposable {
  readonly url: LinkUrl;
  /** Empty until the name has been resolved. A failed lookup keeps the previous addresses. */
  addresses: readonly DialUrl[];
  readonly #deps: ConfiguredRouteDeps;
  readonly #owner: ConfiguredRouteOwner;
  readonly #timer = new Timer();
  readonly #name: HostName;
  #failures = 0;

  constructor(deps: ConfiguredRouteDeps, owner: ConfiguredRouteOwner, url: LinkUrl) {
    this.#deps = deps;
    this.#owner = owner;
    this.url = url;
    this.#name = new HostName(deps.resolver, url.host);
    this.addresses = isAddress(url.host) ? [url] : [];
  }

  /** True if the URL can only ever stand for one machine. */
  get isLiteral(): boolean {
    return isAddress(this.url.host) || this.url.host.toLowerCase() === "localhost";
  }

  get isUnresolved(): boolean {
    return this.#failures > 0;
  }

  /** Resolves the name now, unless a lookup is in progress. */
  resolve(): void {
    if (isAddress(this.url.host) || this.#name.isResolving) {
      return;
    }
    this.#timer.stop();
    this.#name.resolve((error) => (error === null ? this.#resolved() : this.#failed(error)));
  }

  #resolved(): void {
    const ips = this.#name.addresses.toSorted();
    const isChanged = ips.join() !== this.addresses.map(({ ip }) => ip).join();
    this.#failures = 0;
    this.addresses = ips.map((ip) => ({ ...this.url, ip }));
    this.#resolveLater();
    if (isChanged) {
      this.#owner.addressesChanged();
    }
  }

  #failed(error: NetworkError): void {
    const { log, options } = this.#deps;
    this.#failures += 1;
    const attempt = this.#failures;
    const isReported = attempt === 1 || attempt % options().connectErrorReports === 0;
    log[isReported ? "error" : "debug"](
      `Error trying to connect to route (attempt ${attempt}): ${dialError(this.url, error)}`,
    );
    this.#resolveLater();
  }

  #resolveLater(): void {
    const millis = this.#owner.isConnected(this) ? settledResolveMillis : steadyRetryMillis;
    this.#timer.start(this.#deps.timers, millis, () => this.resolve());
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
    this.#name[Symbol.dispose]();
  }
}
