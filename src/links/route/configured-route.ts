// Represents one URL of `cluster.routes` and the addresses that it resolves to. A host name may stand for many servers, as a
// Kubernetes headless service does, and its addresses change, so the name is resolved repeatedly.

import type { NetworkError } from "../../base/server-error.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import type { Options } from "../../config/options/options.ts";
import type { Log } from "../../ports/log.ts";
import type { Network } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";
import { isAddress } from "../../tls/dial-security.ts";
import { dialError } from "../dial-error.ts";
import { type DialUrl, steadyRetryMillis } from "../dialler.ts";

/** How often a name is resolved while all of its servers are connected. */
const settledResolveMillis = 5000;
const maxAddressesPerName = 256;

export interface ConfiguredRouteDeps {
  readonly resolver: Pick<Network, "resolve">;
  readonly timers: Timers;
  readonly log: Log;
  readonly options: () => Options;
}

export interface ConfiguredRouteOwner {
  /** True if every address is connected or is this server, and there is at least one route. */
  isConnected(route: ConfiguredRoute): boolean;
  addressesChanged(): void;
}

export class ConfiguredRoute implements Disposable {
  readonly url: LinkUrl;
  /** Empty until the name has been resolved. A failed lookup keeps the previous addresses. */
  addresses: readonly DialUrl[];
  readonly #deps: ConfiguredRouteDeps;
  readonly #owner: ConfiguredRouteOwner;
  #timer: Disposable | null = null;
  #lookup: Disposable | null = null;
  #failures = 0;

  constructor(deps: ConfiguredRouteDeps, owner: ConfiguredRouteOwner, url: LinkUrl) {
    this.#deps = deps;
    this.#owner = owner;
    this.url = url;
    this.addresses = isAddress(url.host) ? [url] : [];
  }

  /** True if the URL can only ever stand for one machine. */
  get isLiteral(): boolean {
    return isAddress(this.url.host) || this.url.host.toLowerCase() === "localhost";
  }

  /** Resolves the name now, unless a lookup is in progress. */
  resolve(): void {
    if (isAddress(this.url.host) || this.#lookup !== null) {
      return;
    }
    this.#timer?.[Symbol.dispose]();
    this.#lookup = this.#deps.resolver.resolve(
      this.url.host,
      (found) => this.#resolved(found),
      (error) => this.#failed(error),
    );
  }

  #resolved(found: readonly string[]): void {
    const ips = [...new Set(found)].sort().slice(0, maxAddressesPerName);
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
    this.#lookup = null;
    this.#timer = this.#deps.timers.after(millis, () => this.resolve());
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#lookup?.[Symbol.dispose]();
  }
}
