// Implements what routes, gateways and leaf nodes have in common on a server: the listening port,
// the advertised address, and the timeouts and write limits of each connection, accepted or
// dialled.

import type { Broker } from "../broker/broker.ts";
import type { WriteLimits } from "../broker/connection/receiver.ts";
import { loginTimeoutMillis } from "../config/options/auth-timeout.ts";
import type { LinkOptions } from "../config/options/link-options.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import type { ListenOptions } from "../config/options/listen-options.ts";
import type { Options } from "../config/options/options.ts";
import type { TlsOptions } from "../config/options/tls-options.ts";
import { hostAndPort, isAnyAddress, isReachable } from "../formats/address.ts";
import type { Host } from "../ports/host.ts";
import type { Listener, Socket, SocketHandlers } from "../ports/network.ts";
import type { LinkTiming } from "./link-session.ts";

export type LinkListenerKind = "route" | "gateway" | "leafnode";

/** How long a dialled server may take to introduce itself. */
const answerTimeoutMillis = 10_000;

const kinds: Readonly<
  Record<
    LinkListenerKind,
    {
      /** The word in nats-server's "Listening for ..." log line. */
      readonly logName: string;
      readonly maxPingIntervalMillis: number;
      /**
       * A hub does not probe: it may have thousands of leaf nodes, and cannot redial them anyway.
       */
      readonly probesAccepted: boolean;
    }
  >
> = {
  route: { logName: "route", maxPingIntervalMillis: 30_000, probesAccepted: true },
  gateway: { logName: "gateways", maxPingIntervalMillis: 15_000, probesAccepted: true },
  leafnode: {
    logName: "leafnode",
    maxPingIntervalMillis: Number.POSITIVE_INFINITY,
    probesAccepted: false,
  },
};

/**
 * The keys that the `cluster`, `gateway` and `leafnodes` blocks share. Zero or "default" falls back
 * to the top-level key.
 */
export interface LinkListenerOptions extends LinkOptions {
  readonly tls: TlsOptions | null;
}

export interface LinkListenerDeps {
  readonly host: Pick<Host, "network" | "log">;
  readonly broker: Pick<Broker, "limits">;
  /** Both return the current values, which a reload may have changed. */
  readonly serverOptions: () => Options;
  readonly options: () => LinkListenerOptions;
}

export class LinkListener {
  readonly #kind: LinkListenerKind;
  readonly #deps: LinkListenerDeps;
  readonly #writeLimits: WriteLimits;
  #listener: Listener | null = null;

  constructor(kind: LinkListenerKind, deps: LinkListenerDeps) {
    const { broker, options } = deps;
    this.#kind = kind;
    this.#deps = deps;
    // These are getters so that a reload also applies to open connections.
    this.#writeLimits = {
      get writeDeadlineMillis(): number {
        return given(options().writeDeadlineMillis) || broker.limits.writeDeadlineMillis;
      },
      get writeTimeout(): WriteLimits["writeTimeout"] {
        const { writeTimeout } = options();
        return writeTimeout === "default" ? broker.limits.writeTimeout : writeTimeout;
      },
    };
  }

  get isListening(): boolean {
    return this.#listener !== null;
  }

  /** The bound port, or the configured one before `listen`. 0 if there is none. */
  get port(): number {
    return this.#listener?.port ?? this.#deps.options().listen?.port ?? 0;
  }

  /** `advertise` if it is set, otherwise the listen address, which may be a wildcard. */
  get address(): ListenOptions {
    const { advertise, listen } = this.#deps.options();
    const advertised = advertise === null ? null : parseLinkUrl(advertise, 0);
    return {
      host: advertised?.host ?? advertise ?? listen?.host ?? "",
      port: advertised?.port || this.port,
    };
  }

  /**
   * Like `address`, with a wildcard replaced by the machine's first address that other machines can
   * reach.
   */
  get dialAddress(): ListenOptions {
    const { host, port } = this.address;
    const own = isAnyAddress(host) ? this.#deps.host.network.interfaceAddresses() : [];
    return { host: own.find(isReachable) ?? own[0] ?? host, port };
  }

  /** Opens the port, if one is configured. Throws NetworkError if it cannot be bound. */
  listen(accept: (socket: Socket) => SocketHandlers): void {
    const { host, options } = this.#deps;
    const { listen } = options();
    if (listen !== null) {
      this.#listener = host.network.listen(listen, accept);
      const where = hostAndPort({ host: listen.host, port: this.port });
      host.log.notice(`Listening for ${kinds[this.#kind].logName} connections on ${where}`);
    }
  }

  /** Logs a warning if any of the TLS blocks used for dialling sets `insecure`. */
  warnIfInsecure(
    blocks: readonly { readonly tls: { readonly isInsecure: boolean } | null }[],
  ): void {
    if (blocks.some(({ tls }) => tls?.isInsecure === true)) {
      this.#deps.host.log.warn(
        `TLS certificate chain and hostname of solicited ${this.#kind}s will not be verified. DO NOT USE IN PRODUCTION!`,
      );
    }
  }

  /** Stops accepting connections. Open ones are not affected. */
  stop(): void {
    this.#listener?.stop();
    this.#listener = null;
  }

  /** The timeouts and write limits of a new connection. */
  timing(isDialled: boolean): LinkTiming {
    const server = this.#deps.serverOptions();
    const own = this.#deps.options();
    const { maxPingIntervalMillis, probesAccepted } = kinds[this.#kind];
    return {
      authTimeoutMillis: isDialled
        ? answerTimeoutMillis
        : loginTimeoutMillis(given(own.authTimeoutMillis), own.tls),
      pingIntervalMillis: Math.min(
        given(own.pingIntervalMillis) || server.pingIntervalMillis,
        maxPingIntervalMillis,
      ),
      pingMax: given(own.pingMax) || server.pingMax,
      probesIdle: own.pingIntervalMillis <= 0 && (isDialled || probesAccepted),
      writeLimits: this.#writeLimits,
    };
  }
}

/** A negative setting of a link block counts as 0, which selects the default. */
function given(value: number): number {
  return Math.max(value, 0);
}
