// Applies the current TLS configuration of one listener: it selects the certificate for each
// client, rate-limits handshakes and checks pinned keys.

import type { NetworkError } from "../base/server-error.ts";
import type { TlsPolicy, TransportSecurity } from "../broker/connection/transport-security.ts";
import { type TlsOptions, tlsTimeoutMillis } from "../config/options/tls-options.ts";
import type { Host } from "../ports/host.ts";
import type { Log } from "../ports/log.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { PeerCheck, TlsSettings } from "../ports/tls.ts";
import type { TlsSession } from "../ports/tls-session.ts";
import { maxHelloBytes, serverNameIn } from "../protocol/client-hello.ts";
import { requirePinnedKey } from "./dial-security.ts";
import type { TlsCredentials } from "./tls-credentials.ts";

const rateWindowMillis = 1000;
/** For a listener that only advertises TLS. Every handshake fails with an alert. */
const withoutCertificate: TlsSettings = {
  certificate: null,
  key: null,
  authorities: null,
  verifiesPeer: false,
  minVersion: "1.2",
};

type SecurityHost = Pick<Host, "tls" | "clock" | "timers"> & { readonly log: Log };
type PeerCheckSource = (options: TlsOptions | null) => PeerCheck | null;

export class ListenerSecurity implements TransportSecurity {
  readonly #host: SecurityHost;
  readonly #checkFor: PeerCheckSource;
  /** Kept when TLS is switched off, because some connections may still be in their handshake. */
  #credentials: TlsCredentials | null = null;
  #policy: TlsPolicy | null = null;
  #windowEndMillis = 0;
  #begun = 0;
  #rejected = 0;

  constructor(host: SecurityHost, checkFor: PeerCheckSource = () => null) {
    this.#checkFor = checkFor;
    this.#host = host;
  }

  /** Applies new settings to future connections. */
  apply(credentials: TlsCredentials | null, allowsPlain: boolean): void {
    this.#credentials = credentials ?? this.#credentials;
    this.#policy =
      credentials === null
        ? null
        : {
            isHandshakeFirst: credentials.options.handshakeFirst,
            fallbackMillis: credentials.options.fallbackMillis,
            allowsPlain,
            timeoutMillis: tlsTimeoutMillis(credentials.options),
          };
  }

  get credentials(): TlsCredentials | null {
    return this.#policy === null ? null : this.#credentials;
  }

  get policy(): TlsPolicy | null {
    return this.#policy;
  }

  /** The expiry time of the first configured certificate, or null without TLS. */
  get expiresAtMillis(): number | null {
    return this.credentials?.credentials[0]?.details.expiresAtMillis ?? null;
  }

  isEnough(hello: Uint8Array): boolean {
    const certificates = this.#credentials?.credentials.length ?? 0;
    return certificates <= 1 || hello.length > maxHelloBytes || serverNameIn(hello) !== undefined;
  }

  mayBegin(): boolean {
    const limit = this.#credentials?.options.connectionRateLimit ?? 0;
    if (limit === 0) {
      return true;
    }
    const now = this.#host.clock.monotonicMillis();
    if (now >= this.#windowEndMillis) {
      this.#windowEndMillis = now + rateWindowMillis;
      this.#begun = 0;
    }
    this.#begun += 1;
    if (this.#begun <= limit) {
      return true;
    }
    this.#reject();
    return false;
  }

  /** Counts a rate-limited connection. The total is logged at most once a second. */
  #reject(): void {
    this.#rejected += 1;
    if (this.#rejected === 1) {
      this.#host.timers.after(rateWindowMillis, () => {
        const text = `Rejected ${this.#rejected} connections due to TLS rate limiting`;
        this.#rejected = 0;
        this.#host.log.warn(text);
      });
    }
  }

  secure(
    socket: Socket,
    hello: Uint8Array,
    timeoutMillis: number,
    open: (socket: Socket, session: TlsSession) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable {
    const settings = this.#settingsFor(hello);
    const checkPeer = this.#checkFor(this.#credentials?.options ?? null);
    return this.#host.tls.secure(
      socket,
      { side: "server", settings, serverName: null, received: hello, timeoutMillis, checkPeer },
      requirePinnedKey(() => this.credentials?.options.pinnedKeys ?? [], open, fail),
      fail,
    );
  }

  #settingsFor(hello: Uint8Array): TlsSettings {
    const all = this.#credentials?.credentials ?? [];
    const name = all.length > 1 ? serverNameIn(hello) : null;
    const chosen =
      (name && all.find(({ details: certificate }) => certificate.isFor(name))) || all[0];
    return chosen?.settings ?? withoutCertificate;
  }
}
