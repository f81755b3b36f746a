// TLS with servers that are dialled: whom they must be by their certificate, and what they are shown. When the handshake
// comes, who dials knows.

import { NetworkError } from "../base/server-error.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import type { Network, Socket, SocketHandlers } from "../ports/network.ts";
import type { Tls, TlsSession, TlsSettings } from "../ports/tls.ts";

export interface DialTlsSettings {
  readonly settings: TlsSettings;
  /** SHA-256 of public keys, in hex: if there are any, the other server has one of them. */
  readonly pinnedKeys: readonly string[];
  readonly timeoutMillis: number;
}

/** The code of errors that say all themselves: a connection was there. */
export const tlsError = "ETLS";

type Open = (socket: Socket, session: TlsSession) => SocketHandlers;
type Fail = (error: NetworkError) => void;

const ignoringHandlers: SocketHandlers = {
  data: (): void => undefined,
  drain: (): void => undefined,
  close: (): void => undefined,
};
const otherName = "ERR_TLS_CERT_ALTNAME_INVALID";

/**
 * Wraps `open` so that it accepts only a peer with a pinned key; an empty list accepts every peer. The session keeps the check,
 * so that a reload can repeat it with the new list.
 */
export function onlyPinned(pinnedKeys: () => readonly string[], open: Open, fail: Fail): Open {
  return (secured, session) => {
    const key = session.peerCertificate?.publicKeyDigest ?? "";
    const matchesPins = (): boolean => {
      const keys = pinnedKeys();
      return keys.length === 0 || keys.includes(key);
    };
    if (matchesPins()) {
      secured.tls = { ...session, matchesPins };
      return open(secured, secured.tls);
    }
    secured.end();
    fail(new NetworkError("EACCES", "certificate not pinned"));
    return ignoringHandlers;
  };
}

/** True for an IP address, false for a host name. */
export function isAddress(host: string): boolean {
  return host.includes(":") || /^[\d.]+$/.test(host);
}

export class DialSecurity {
  readonly #tls: Tls;
  readonly #terms: () => DialTlsSettings;
  /** Servers tell each other's addresses without names: they are expected to have that of one that was configured. */
  #commonName: string | null;

  /** `terms` are asked for at each handshake: certificates are renewed. */
  constructor(tls: Tls, terms: () => DialTlsSettings, configured: readonly LinkUrl[]) {
    this.#tls = tls;
    this.#terms = terms;
    this.#commonName = configured.find(({ host }) => !isAddress(host))?.host ?? null;
  }

  get timeoutMillis(): number {
    return this.#terms().timeoutMillis;
  }

  /** As the port for TLS does it, for a connection to `host`. */
  secure(socket: Socket, host: string, open: Open, fail: Fail): Disposable {
    const { settings, timeoutMillis } = this.#terms();
    const common = isAddress(host) ? this.#commonName : null;
    return this.#tls.secure(
      socket,
      { side: "client", settings, serverName: common ?? host, received: null, timeoutMillis },
      onlyPinned(() => this.#terms().pinnedKeys, open, fail),
      (error) => {
        if (common !== null && error.code === otherName) {
          this.#commonName = null;
        }
        fail(error);
      },
    );
  }
}

/** Dials as `network` does, and tells of a connection when it is secured. */
export function securedDialling(
  network: Pick<Network, "dial">,
  kind: "route" | "gateway" | "leafnode",
  security: DialSecurity,
): Pick<Network, "dial"> {
  return {
    dial: (address, open, fail) => {
      let current: Disposable = network.dial(
        address,
        (socket) => {
          current = security.secure(socket, address.host, open, ({ message, cause }) =>
            fail(new NetworkError(tlsError, `TLS ${kind} handshake error: ${message}`, cause)),
          );
          return ignoringHandlers;
        },
        fail,
      );
      return { [Symbol.dispose]: (): void => current[Symbol.dispose]() };
    },
  };
}
