// Resolves one host name for routes, gateways and leaf nodes. A name may stand for many servers, as
// a Kubernetes headless service does, and its addresses change. Links therefore never leave the
// lookup to `Network.dial`, which caches the result and prefers the first address.

import type { NetworkError } from "../base/server-error.ts";
import type { Network } from "../ports/network.ts";

const maxAddressesPerName = 256;

/** Receives null if the lookup has succeeded. */
type OnResolved = (error: NetworkError | null) => void;

export class HostName implements Disposable {
  /** The result of the last successful lookup, in the resolver's order. */
  addresses: readonly string[] = [];
  readonly #resolver: Pick<Network, "resolve">;
  readonly #host: string;
  readonly #waiting: Set<OnResolved> = new Set();
  #lookup: Disposable | null = null;

  constructor(resolver: Pick<Network, "resolve">, host: string) {
    this.#resolver = resolver;
    this.#host = host;
  }

  get isResolving(): boolean {
    return this.#lookup !== null;
  }

  /**
   * Starts a lookup, or joins the one in progress. Disposing the result cancels only the callback,
   * so a slow lookup still serves the next caller.
   */
  resolve(onResolved: OnResolved): Disposable {
    this.#waiting.add(onResolved);
    this.#lookup ??= this.#resolver.resolve(
      this.#host,
      (found) => {
        this.addresses = [...new Set(found)].slice(0, maxAddressesPerName);
        this.#finish(null);
      },
      (error) => this.#finish(error),
    );
    return { [Symbol.dispose]: () => void this.#waiting.delete(onResolved) };
  }

  #finish(error: NetworkError | null): void {
    this.#lookup = null;
    for (const onResolved of [...this.#waiting]) {
      if (this.#waiting.delete(onResolved)) {
        onResolved(error);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#lookup?.[Symbol.dispose]();
    this.#lookup = null;
    this.#waiting.clear();
  }
}

/** The IPv4 and the IPv6 addresses of a name lead to the same servers. */
export function isIpv6(address: string): boolean {
  return address.includes(":");
}
