// Dials the host names of one peer. Each attempt resolves the name again, and begins with the
// address that was dialled longest ago, or a random one that was never dialled. Links thus spread
// over the servers behind a name, and get past one that hangs or rejects them.

import { NetworkError } from "../base/server-error.ts";
import { Timer } from "../base/timer.ts";
import type { Host } from "../ports/host.ts";
import type { DialAddress, Network, Socket, SocketHandlers } from "../ports/network.ts";
import { isAddress } from "../tls/dial-security.ts";
import { shuffled } from "./dial-order.ts";
import { HostName, isIpv6 } from "./host-name.ts";

/** If a lookup takes longer, the addresses of the previous one are used. */
const slowLookupMillis = 250;
/** An attempt ends after this many addresses have timed out, because the name may have changed. */
const maxTimeoutsPerAttempt = 3;
/** Beyond this number, the name that was first dialled longest ago is forgotten. */
const maxNamesPerPeer = 256;
/** An address of a family that the peer or this machine does not use fails with these errors. */
const unusedCodes: readonly string[] = ["ECONNREFUSED", "ENETUNREACH", "EADDRNOTAVAIL"];

type Open = (socket: Socket) => SocketHandlers;
type Fail = (error: NetworkError) => void;

export type SelectAddresses = (addresses: readonly string[]) => readonly string[];

export interface NameDiallerDeps extends Pick<Host, "timers" | "random"> {
  readonly resolver: Pick<Network, "resolve">;
  readonly network: Pick<Network, "dial">;
}

interface KnownName {
  readonly name: HostName;
  /** The current addresses that have been dialled, the latest last. */
  dialled: readonly string[];
}

export class NameDialler implements Disposable {
  readonly #deps: NameDiallerDeps;
  readonly #names: Map<string, KnownName> = new Map();

  constructor(deps: NameDiallerDeps) {
    this.#deps = deps;
  }

  /** The number of servers behind these URLs, as far as the last lookups show. */
  countServers(urls: readonly { readonly host: string }[]): number {
    return urls.reduce((sum, { host }) => {
      const addresses = this.#names.get(host)?.name.addresses ?? [];
      const ofIpv6 = addresses.filter(isIpv6).length;
      return sum + Math.max(1, ofIpv6, addresses.length - ofIpv6);
    }, 0);
  }

  /**
   * Like `Network.dial`: it fails once, after all addresses have. `select` narrows the addresses of
   * a name.
   */
  dial(
    address: DialAddress,
    open: Open,
    fail: Fail,
    select: SelectAddresses = (all) => all,
  ): Disposable {
    const { network } = this.#deps;
    if (address.ip !== undefined || isAddress(address.host)) {
      return network.dial(address, open, fail);
    }
    const known = this.#known(address.host);
    let failure: NetworkError | null = null;
    let timeouts = 0;
    const attempt = ([ip, ...rest]: readonly string[]): void => {
      if (ip === undefined || timeouts >= maxTimeoutsPerAttempt) {
        fail(failure ?? new NetworkError("ENOTFOUND", `dial tcp: no address for ${address.host}`));
        return;
      }
      known.dialled = [...known.dialled.filter((other) => other !== ip), ip];
      pending = network.dial({ ...address, ip }, open, (error) => {
        failure = failure === null || unusedCodes.includes(failure.code) ? error : failure;
        timeouts += error.code === "ETIMEDOUT" ? 1 : 0;
        attempt(rest);
      });
    };
    const found = (): void => attempt(select(this.#ordered(known)));
    let pending = this.#lookUp(known.name, address, found, fail);
    return { [Symbol.dispose]: (): void => pending[Symbol.dispose]() };
  }

  #known(host: string): KnownName {
    const known = this.#names.get(host) ?? {
      name: new HostName(this.#deps.resolver, host),
      dialled: [],
    };
    this.#names.set(host, known);
    const [oldest = host] = this.#names.keys();
    if (this.#names.size > maxNamesPerPeer) {
      this.#names.delete(oldest);
    }
    return known;
  }

  #lookUp(name: HostName, address: DialAddress, found: () => void, fail: Fail): Disposable {
    const timer = new Timer();
    const lookup = name.resolve((error) => {
      timer.stop();
      if (error === null) {
        found();
      } else {
        fail(error);
      }
    });
    const isKnown = name.addresses.length > 0;
    timer.start(this.#deps.timers, isKnown ? slowLookupMillis : address.timeoutMillis, () => {
      lookup[Symbol.dispose]();
      if (isKnown) {
        found();
      } else {
        fail(new NetworkError("ETIMEDOUT", `dial tcp: lookup ${address.host}: i/o timeout`));
      }
    });
    return {
      [Symbol.dispose]: (): void => {
        timer.stop();
        lookup[Symbol.dispose]();
      },
    };
  }

  /**
   * IPv4 and IPv6 alternate, so that a family that drops all packets costs one timeout. The first
   * attempt begins with the family that the resolver prefers.
   */
  #ordered(known: KnownName): readonly string[] {
    const { addresses } = known.name;
    known.dialled = known.dialled.filter((ip) => addresses.includes(ip));
    const fresh = addresses.filter((ip) => !known.dialled.includes(ip));
    const beginsWithIpv6 = isIpv6(fresh[0] ?? known.dialled[0] ?? "");
    const all = [...shuffled(fresh, this.#deps), ...known.dialled];
    const first = all.filter((ip) => isIpv6(ip) === beginsWithIpv6);
    const second = all.filter((ip) => isIpv6(ip) !== beginsWithIpv6);
    return all.flatMap((_, index) => [first[index], second[index]].flatMap((ip) => ip ?? []));
  }

  [Symbol.dispose](): void {
    for (const { name } of this.#names.values()) {
      name[Symbol.dispose]();
    }
  }
}
