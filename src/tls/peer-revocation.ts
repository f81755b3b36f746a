// Gives TLS handshakes their revocation check. The OCSP code and its library are loaded only when a
// configuration enables `ocsp_peer`, at startup or by a reload.

import { messageOf } from "../base/server-error.ts";
import type { Options } from "../config/options/options.ts";
import type { TlsOptions } from "../config/options/tls-options.ts";
import type { Host } from "../ports/host.ts";
import type { OcspCacheStats } from "../ports/ocsp.ts";
import type { PeerCheck } from "../ports/tls.ts";
import type { OcspEvent, OcspVerifier, PeerRole } from "./ocsp/ocsp-verifier.ts";
import type { ResponseCache } from "./ocsp/response-cache.ts";

export class PeerRevocation {
  /** Publishes a system event. */
  onEvent: ((event: OcspEvent) => void) | null = null;
  readonly #host: Host;
  readonly #options: () => Options;
  #verifier: Promise<OcspVerifier> | null = null;
  #cache: ResponseCache | null = null;

  constructor(host: Host, options: () => Options) {
    this.#host = host;
    this.#options = options;
  }

  get cacheStats(): OcspCacheStats | null {
    return this.#cache?.stats ?? null;
  }

  start(): Promise<void> | null {
    return usesOcsp(this.#options()) ? this.#loadOnce().then(() => undefined) : null;
  }

  reload(): void {
    this.#cache?.configure(this.#options().ocspCache);
    if (this.#verifier === null) {
      this.start()?.catch((failure: unknown) => {
        this.#host.log.error(`Unable to start OCSP peer verification: ${messageOf(failure)}`);
      });
    }
  }

  stop(): Promise<void> | null {
    const close = (): Promise<void> | undefined => this.#cache?.close();
    return this.#verifier?.then(close, close) ?? null;
  }

  /**
   * Returns null if the block does not enable the check. A check that begins while the code is
   * loading waits for it.
   */
  checkFor(tls: TlsOptions | null, role: PeerRole): PeerCheck | null {
    const options = tls?.ocspPeer ?? null;
    return options && (async (chain) => (await this.#loadOnce()).check(chain, options, role));
  }

  #loadOnce(): Promise<OcspVerifier> {
    this.#verifier ??= this.#load();
    return this.#verifier;
  }

  async #load(): Promise<OcspVerifier> {
    const { clock, log, tls } = this.#host;
    const ocsp = await tls.loadOcsp();
    const verifying = await import("./ocsp/ocsp-verifier.ts");
    const caching = await import("./ocsp/response-cache.ts");
    const cache = new caching.ResponseCache(this.#host, this.#options().ocspCache);
    this.#cache = cache;
    const publish = (event: OcspEvent): void => this.onEvent?.(event);
    return new verifying.OcspVerifier({
      ocsp,
      cache,
      s2: this.#host.compression.s2,
      clock,
      log,
      publish,
    });
  }
}

function usesOcsp(options: Options): boolean {
  const { websocket, mqtt, leafnodes } = options;
  const blocks = [options, websocket, mqtt, leafnodes, ...(leafnodes?.remotes ?? [])];
  return blocks.some((block) => block?.tls?.ocspPeer);
}
