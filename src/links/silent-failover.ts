// Moves an outbound gateway or a leaf node's link to another server when its present one has
// stopped answering. The old link is closed only after the other server has accepted a connection.
// If none does, the network is at fault, and the link is kept with its buffered messages.

import { ignoringHandlers } from "../broker/connection/connection-opener.ts";
import type { SilenceChange, SilentPeers } from "../broker/connection/silent-peers.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Log } from "../ports/log.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { isAddress } from "../tls/dial-security.ts";
import type { DialOrder } from "./dial-order.ts";
import type { DiallerDeps, DialUrl } from "./dialler.ts";
import { isIpv6 } from "./host-name.ts";
import type { LinkSession } from "./link-session.ts";
import type { NameDialler, SelectAddresses } from "./name-dialler.ts";

/**
 * A silent server gets this much more time, because closing its link loses the messages that wait
 * in it. With more, gets would time out.
 */
const graceMillis = 2200;
/** The round-trip time of the old link is added, up to `maxRoundTripMillis`. */
const dialTimeoutMillis = 1000;
const maxRoundTripMillis = 2000;
/** How often the host name of a silent link is resolved. */
const resolveAgainMillis = 1000;

export interface SilentFailoverDeps extends Pick<DiallerDeps, "timers"> {
  readonly network: Pick<NameDialler, "dial">;
  readonly silentPeers: SilentPeers;
  readonly log: Log;
  readonly link: () => LinkSession | null;
  readonly order: DialOrder;
  /** A proxy resolves the host names, so this server cannot see them change. */
  readonly isProxied?: boolean;
  /** Called after the old link has closed. The owner must use this socket instead of redialling. */
  readonly open: (socket: Socket, to: DialUrl) => SocketHandlers;
}

export class SilentFailover implements Disposable {
  readonly #deps: SilentFailoverDeps;
  /** The timer or the connection attempt in progress. */
  #pending: Disposable | null = null;

  constructor(deps: SilentFailoverDeps) {
    this.#deps = deps;
    deps.silentPeers.listeners.add(this.#onChange);
  }

  readonly #onChange = ({ links, isSilent }: SilenceChange): void => {
    const link = this.#deps.link();
    if (link !== null && links.includes(link.connection)) {
      this.#pending?.[Symbol.dispose]();
      this.#pending = isSilent
        ? this.#deps.timers.after(graceMillis, () => this.#try(link, 0))
        : null;
    }
  };

  #try(link: LinkSession, attempt: number): void {
    const { urls } = this.#deps.order;
    const to = urls[attempt];
    const { host, port } = link.connection;
    if (to === undefined) {
      this.#awaitNewAddress(link);
      return;
    }
    const next = (): void => this.#try(link, attempt + 1);
    const isOnly = urls.length < 2 && (isAddress(to.host) || this.#deps.isProxied === true);
    if (isOnly || (to.host === host && to.port === port)) {
      next();
      return;
    }
    // If the name leads to the silent server, so does one of its addresses in the other family.
    this.#dial(link, to, next, (addresses) =>
      to.port === port && addresses.includes(host)
        ? addresses.filter((ip) => ip !== host && isIpv6(ip) === isIpv6(host))
        : addresses,
    );
  }

  /** A server that has vanished without closing the link may return under its name. */
  #awaitNewAddress(link: LinkSession): void {
    const { order, timers, isProxied } = this.#deps;
    const to = order.current;
    const again = (): void => this.#awaitNewAddress(link);
    this.#pending =
      to === null || isAddress(to.host) || isProxied
        ? null
        : timers.after(resolveAgainMillis, () =>
            this.#dial(link, to, again, (addresses) =>
              addresses.includes(link.connection.host) ? [] : addresses,
            ),
          );
  }

  #dial(link: LinkSession, to: DialUrl, again: () => void, select: SelectAddresses): void {
    const { network, log, open } = this.#deps;
    const { connection } = link;
    this.#pending = null;
    if (connection.isClosed) {
      return;
    }
    const opened = (socket: Socket): SocketHandlers => {
      // The operating system of a frozen server still accepts connections.
      const isPresent =
        socket.remoteAddress === connection.host && socket.remotePort === connection.port;
      if (connection.isClosed || isPresent) {
        socket.end();
        again();
        return ignoringHandlers;
      }
      this.#pending = null;
      log.notice(
        `${connection.label} - Replacing the link to silent server ${goQuote(link.remoteName)}`,
      );
      connection.closeFor(closedReason.staleConnection);
      // A reset discards what is still unsent, which would otherwise arrive after the messages of
      // the new link.
      connection.socket.terminate();
      return open(socket, to);
    };
    const timeoutMillis =
      dialTimeoutMillis + Math.min(Math.round(connection.roundTripMillis), maxRoundTripMillis);
    const address = { host: to.host, port: to.port, timeoutMillis };
    this.#pending = network.dial(address, opened, again, select);
  }

  [Symbol.dispose](): void {
    this.#deps.silentPeers.listeners.delete(this.#onChange);
    this.#pending?.[Symbol.dispose]();
    this.#pending = null;
  }
}
