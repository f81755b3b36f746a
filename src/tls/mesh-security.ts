// Secures routes and gateways with TLS. The handshake precedes all protocol traffic in both
// directions, and both sides present a certificate.

import type { DialTlsOptions, LinkUrl } from "../config/options/link-options.ts";
import type { Host } from "../ports/host.ts";
import type { Network, Socket, SocketHandlers } from "../ports/network.ts";
import type { TlsSession } from "../ports/tls-session.ts";
import { DialSecurity, securedDialling } from "./dial-security.ts";
import type { ListenerSecurity } from "./listener-security.ts";
import { SecuredSocket } from "./secured-socket.ts";
import type { ServerTls } from "./server-tls.ts";

type Open = (socket: Socket, tls: TlsSession | null) => SocketHandlers;

/**
 * Returns the accept callback for a route or gateway listener. It calls `open` after the handshake,
 * or at once without TLS.
 */
export function acceptMeshPeer(
  { timers, log }: Pick<Host, "timers" | "log">,
  security: ListenerSecurity,
  kind: "route" | "gateway",
  open: Open,
): (socket: Socket) => SocketHandlers {
  const failed = (from: string, reason: string): void =>
    log.error(`${from} - TLS ${kind} handshake error: ${reason}`);
  return (socket) =>
    security.policy === null
      ? open(socket, null)
      : new SecuredSocket({ security, timers, failed }, socket, open);
}

export interface PeerDialling {
  readonly kind: "route" | "gateway";
  /** Returns the current TLS configuration. */
  readonly tls: () => DialTlsOptions | null;
  readonly configured: () => readonly LinkUrl[];
}

/**
 * Returns a dialler for routes or gateways that starts with a TLS handshake if TLS is configured.
 */
export function meshDialler(
  { network, tls: port }: Pick<Host, "network" | "tls">,
  serverTls: ServerTls,
  { kind, tls, configured }: PeerDialling,
): Pick<Network, "dial"> {
  const security = new DialSecurity(port, () => serverTls.dialTlsSettings(tls()), configured);
  const secured = securedDialling(network, kind, security);
  return {
    dial: (address, open, fail) => (tls() === null ? network : secured).dial(address, open, fail),
  };
}
