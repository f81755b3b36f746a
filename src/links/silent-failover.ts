// Moves an outbound gateway or a leaf node's link to another server when its present one has
// stopped answering. The old link is closed only after the other server has accepted a connection.
// If none does, the network is at fault, and the link is kept with its buffered messages.

import { ignoringHandlers } from "../broker/connection/connection-opener.ts";
import type { SilenceChange, SilentPeers } from "../broker/connection/silent-peers.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { Log } from "../ports/log.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import type { DiallerDeps, DialUrl } from "./dialler.ts";
import type { LinkSession } from "./link-session.ts";

/**
 * A silent server gets this much more time, because closing its link loses the messages that wait
 * in it. With more, gets would time out.
 */
const graceMillis = 2200;
/** The round-trip time of the old link is added, up to `maxRoundTripMillis`. */
const dialTimeoutMillis = 1000;
const maxRoundTripMillis = 2000;

export interface SilentFailoverDeps extends Pick<DiallerDeps, "timers" | "network"> {
  readonly silentPeers: SilentPeers;
  readonly log: Log;
  readonly link: () => LinkSession | null;
  readonly addresses: () => readonly DialUrl[];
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
    const { network, log, addresses, open } = this.#deps;
    const all = addresses();
    const to = all[attempt];
    const { connection } = link;
    this.#pending = null;
    if (to === undefined || all.length < 2 || connection.isClosed) {
      return;
    }
    const again = (): void => this.#try(link, attempt + 1);
    const isPresent = (host: string, port: number): boolean =>
      host === connection.host && port === connection.port;
    if (isPresent(to.host, to.port)) {
      again();
      return;
    }
    const opened = (socket: Socket): SocketHandlers => {
      // The operating system of a frozen server still accepts connections.
      if (connection.isClosed || isPresent(socket.remoteAddress, socket.remotePort)) {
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
    this.#pending = network.dial(address, opened, again);
  }

  [Symbol.dispose](): void {
    this.#deps.silentPeers.listeners.delete(this.#onChange);
    this.#pending?.[Symbol.dispose]();
    this.#pending = null;
  }
}
