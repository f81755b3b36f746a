// Secures outgoing connections to other servers with TLS: it chooses the expected server name and
// checks pinned keys. The caller decides when the handshake starts.

import { NetworkError } from "../base/server-error.ts";
import { ignoringHandlers } from "../broker/connection/connection-opener.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import type { Network, Socket, SocketHandlers } from "../ports/network.ts";
import type { PeerCheck, Tls, TlsSettings } from "../ports/tls.ts";
import type { TlsSession } from "../ports/tls-session.ts";

export interface DialTlsSettings {
  readonly settings: TlsSettings;
  /**
   * Hex SHA-256 digests of public keys. If the list is not empty, the other server's key must be in
   * it.
   */
  readonly pinnedKeys: readonly string[];
  readonly timeoutMillis: number;
  readonly checkPeer?: PeerCheck | null;
}

/**
 * The error code for a failed handshake on an established connection. The message of such an error
 * is complete as it is.
 */
export const tlsError = "ETLS";

type Open = (socket: Socket, session: TlsSession) => SocketHandlers;
type Fail = (error: NetworkError) => void;

const otherName = "ERR_TLS_CERT_ALTNAME_INVALID";

/**
 * Wraps `open` so that it accepts only a peer with a pinned key; an empty list accepts every peer.
 * The session keeps the check, so that a reload can repeat it with the new list.
 */
export function requirePinnedKey(
  pinnedKeys: () => readonly string[],
  open: Open,
  fail: Fail,
): Open {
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
  readonly #configured: () => readonly LinkUrl[];
  /** The common name that a peer's certificate lacked, and the settings in use at the time. */
  #mismatch: { readonly name: string; readonly settings: TlsSettings } | null = null;

  /** `terms` and `configured` are called for each handshake, because a reload may change them. */
  constructor(tls: Tls, terms: () => DialTlsSettings, configured: () => readonly LinkUrl[]) {
    this.#tls = tls;
    this.#terms = terms;
    this.#configured = configured;
  }

  /**
   * Returns the first configured host name. Peers advertise bare IP addresses, so their
   * certificates are checked against this name. After a mismatch they are checked against the
   * address, until the name changes or the certificates are read again.
   */
  #commonName(settings: TlsSettings): string | null {
    const name = this.#configured().find(({ host }) => !isAddress(host))?.host ?? null;
    return this.#mismatch?.name === name && this.#mismatch.settings === settings ? null : name;
  }

  get timeoutMillis(): number {
    return this.#terms().timeoutMillis;
  }

  /** Performs the client handshake with `host`. The callbacks follow the rules of `Tls.secure`. */
  secure(socket: Socket, host: string, open: Open, fail: Fail): Disposable {
    const { settings, timeoutMillis, checkPeer = null } = this.#terms();
    const common = isAddress(host) ? this.#commonName(settings) : null;
    return this.#tls.secure(
      socket,
      {
        side: "client",
        settings,
        serverName: common ?? host,
        received: null,
        timeoutMillis,
        checkPeer,
      },
      requirePinnedKey(() => this.#terms().pinnedKeys, open, fail),
      (error) => {
        if (common !== null && error.code === otherName) {
          this.#mismatch = { name: common, settings };
        }
        fail(error);
      },
    );
  }
}

/** Wraps `network.dial` so that a connection is reported as open only after its TLS handshake. */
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
