// Orders the URLs at which a gateway or a leaf node dials one peer: the configured ones, and those
// that the peer advertises. Every URL gets its turn before a server that has ended a handshake is
// dialled again.

import type { LinkUrl } from "../config/options/link-options.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import { hostAndPort } from "../formats/address.ts";
import type { Host } from "../ports/host.ts";

/** Further advertised addresses of a peer are ignored. */
const maxAdvertisedUrls = 256;

export interface DialOrderDeps extends Pick<Host, "random"> {
  readonly configured: readonly LinkUrl[];
  /** The configured URLs are tried in their order and before the advertised ones. */
  readonly isFixed: boolean;
  /** Even in random order, the configured URLs are tried before the advertised ones. */
  readonly prefersConfigured: boolean;
}

export class DialOrder {
  /** The URL of the latest connection. The owner sets it. */
  current: LinkUrl | null = null;
  readonly #deps: DialOrderDeps;
  #advertised: readonly LinkUrl[] = [];
  #urls: readonly LinkUrl[];

  constructor(deps: DialOrderDeps) {
    this.#deps = deps;
    this.#urls = this.#arranged(deps.configured);
  }

  /** In the order in which they are dialled. */
  get urls(): readonly LinkUrl[] {
    return this.#urls;
  }

  /**
   * Adds advertised addresses after the known ones, which keep their order. With `isAll`, those
   * that are no longer advertised are removed.
   */
  learn(advertised: readonly string[], isAll: boolean): void {
    const { configured } = this.#deps;
    const known = new Map(this.#advertised.map((url) => [hostAndPort(url), url]));
    const next = new Map(isAll ? [] : known);
    const isConfigured = new Set(configured.map(hostAndPort));
    for (const url of advertised.flatMap((text) => parseLinkUrl(text, 0) ?? [])) {
      const key = hostAndPort(url);
      const isUsable = url.host !== "" && url.port > 0 && !isConfigured.has(key);
      if (isUsable && next.size < maxAdvertisedUrls) {
        next.set(key, known.get(key) ?? url);
      }
    }
    this.#advertised = [...next.values()];
    const all = new Set([...configured, ...this.#advertised]);
    const added = [...all.difference(new Set(this.#urls))];
    this.#urls = [...this.#urls.filter((url) => all.has(url)), ...this.#arranged(added)];
  }

  /**
   * Call this when the connection has ended. If it `hasWorked`, the order starts afresh. Otherwise
   * it continues with the next URL. The URL of that connection comes last in both cases.
   */
  ended(hasWorked: boolean): void {
    const { current } = this;
    if (hasWorked) {
      const { configured, prefersConfigured } = this.#deps;
      const all = prefersConfigured
        ? [...this.#arranged(configured), ...this.#arranged(this.#advertised)]
        : this.#arranged([...configured, ...this.#advertised]);
      this.#urls = all.toSorted(
        (one, other) => Number(one === current) - Number(other === current),
      );
    } else {
      const next = current === null ? 0 : this.#urls.indexOf(current) + 1;
      this.#urls = [...this.#urls.slice(next), ...this.#urls.slice(0, next)];
    }
  }

  #arranged(urls: readonly LinkUrl[]): readonly LinkUrl[] {
    return this.#deps.isFixed ? urls : shuffled(urls, this.#deps);
  }
}

/** Returns the addresses in random order, so that servers do not all dial the same one first. */
export function shuffled<Address>(
  addresses: readonly Address[],
  { random }: Pick<Host, "random">,
): readonly Address[] {
  const left = [...addresses];
  return addresses.flatMap(() => left.splice(random.below(left.length), 1));
}
