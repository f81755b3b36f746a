// Runs the HTTP gateway's listener, and connects its callers to the broker. The gateway's code is
// loaded only if it is configured.

import { previewJwt } from "../auth/jwt/jwt.ts";
import { messageOf } from "../base/server-error.ts";
import { listenError } from "../base/start-error.ts";
import { httpGatewayOrigin } from "../broker/connection/connection-origin.ts";
import { ClientSession } from "../broker/session/client-session.ts";
import type { ConfigChange } from "../config/diff/changes.ts";
import {
  defaultHttpGatewayOptions,
  type HttpGatewayOptions,
} from "../config/options/http-gateway-options.ts";
import { isLoopbackHost } from "../config/options/listen-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf } from "../formats/address.ts";
import type { ClientFacts } from "../http-gateway/caller-connection.ts";
import type { HttpGateway } from "../http-gateway/http-gateway.ts";
import type { Caller } from "../http-gateway/sessions.ts";
import type { HttpGatewayStatus } from "../monitor/server-view.ts";
import type { WebListener } from "../ports/http.ts";
import type { Pending, ServerParts, Service } from "./service.ts";
import { afterNextRead, afterRunning } from "./shutdown-waits.ts";

/** A stopping server waits this long for HTTP requests to finish. */
const maxFinishMillis = 2000;
/** Uploads that still await their bodies fail this much earlier, to remove their chunks in time. */
const cleanUpMillis = 500;
/** The gateway cancels its requests sooner. */
const maxServerRequestMillis = 60_000;

interface HttpGatewayServiceDeps extends ServerParts {
  readonly latestInputMillis: number;
}

export class HttpGatewayService implements Service {
  /** Null unless the gateway has started. */
  url: string | null = null;
  readonly #deps: HttpGatewayServiceDeps;
  #running: { readonly gateway: HttpGateway; readonly listener: WebListener } | null = null;
  #refusing: Pending = null;
  #finished: Pending = null;
  #isDraining = false;

  constructor(deps: HttpGatewayServiceDeps) {
    this.#deps = deps;
  }

  /** 0 unless the gateway has started. */
  get port(): number {
    return this.#running?.listener.port ?? 0;
  }

  get stats(): HttpGatewayStatus | null {
    if (this.#running === null) {
      return null;
    }
    const { sessions, responses } = this.#running.gateway;
    return { sessions: sessions.size, eventStreams: sessions.eventStreams, responses };
  }

  start(): Pending {
    return this.#deps.options.httpGateway === null ? null : this.#load();
  }

  reload({ kind }: ConfigChange): void {
    if (kind === "http-origins-reduced") {
      this.#running?.gateway.onOriginsReduced();
    }
  }

  /** A request that has reached the server before the signal is still served. */
  drain(): Pending {
    const running = this.#running;
    this.#isDraining = true;
    this.#deps.tls.httpGatewayListener = null;
    this.#refusing ??=
      running &&
      afterNextRead(this.#deps.host).then(() => {
        running.listener.stop();
        void running.gateway.sessions.drain();
      });
    return this.#refusing;
  }

  leave(): Pending {
    return this.stop();
  }

  stop(): Pending {
    const gateway = this.#running?.gateway;
    this.#finished ??= this.drain()?.then(() => gateway && this.#finish(gateway)) ?? null;
    return this.#finished;
  }

  /** The last responses are written at the end of this turn. */
  close(): void {
    const listener = this.#running?.listener;
    if (listener !== undefined) {
      this.#deps.host.timers.endOfTurn(() => listener[Symbol.dispose]());
    }
  }

  get #options(): HttpGatewayOptions {
    return this.#deps.options.httpGateway ?? defaultHttpGatewayOptions;
  }

  async #finish({ sessions }: HttpGateway): Promise<void> {
    const late = Promise.withResolvers<void>();
    const { host, latestInputMillis: latestMillis } = this.#deps;
    using _timer = afterRunning(host, maxFinishMillis, latestMillis, late.resolve);
    using _uploads = afterRunning(
      host,
      maxFinishMillis - cleanUpMillis,
      latestMillis - cleanUpMillis,
      () => sessions.interruptBodies(),
    );
    await Promise.race([sessions.drain(), late.promise]);
  }

  async #load(): Promise<void> {
    const loaded = await import("../http-gateway/http-gateway.ts");
    if (this.#isDraining) {
      return;
    }
    const { host, broker, options } = this.#deps;
    this.#listen(
      new loaded.HttpGateway({
        host,
        clientHost: options.client.host,
        clients: clientFactsOf(this.#deps),
        settings: () => this.#options,
        hasJetStream: () => this.#deps.options.jetStream.isEnabled,
        maxSessions: () => this.#options.maxSessions,
        isUserJwt: (token) =>
          options.operatorMode !== null && previewJwt("user", token, host.crypto).ok,
        accept: (socket, caller) =>
          broker.accept(
            socket,
            httpGatewayOrigin(() => httpCallerNeedsSecret(this.#deps.options, caller)),
          ),
      }),
    );
  }

  #listen(gateway: HttpGateway): void {
    const { tls, options } = this.#deps;
    const { http, log } = this.#deps.host;
    const host = this.#options.host || options.client.host;
    const address = { host, port: this.#options.port, tls: tls.httpGatewaySettings };
    try {
      this.#running = {
        gateway,
        listener: http.serveWeb(address, (request) => gateway.respond(request)),
      };
    } catch (failure) {
      throw listenError(`Unable to start the HTTP gateway: ${messageOf(failure)}`, failure);
    }
    const { listener } = this.#running;
    tls.httpGatewayListener = listener;
    this.url = `${address.tls === null ? "http" : "https"}://${addressOf(host, listener.port)}`;
    log.notice(`Listening for HTTP gateway requests on ${this.url}`);
    if (address.tls === null && !isLoopbackHost(host)) {
      log.warn("The HTTP gateway has no TLS, so credentials and messages travel in plaintext");
    }
  }
}

/**
 * Unless the gateway has its own no_auth_user, an anonymous caller gets no access that the client
 * port would not give it.
 */
export function httpCallerNeedsSecret(
  { tls, httpGateway }: Options,
  { authorization, isDirect }: Pick<Caller, "authorization" | "isDirect">,
): boolean {
  const isInvited = authorization === "" && httpGateway !== null && httpGateway.noAuthUser !== null;
  return (
    tls?.verifiesClients === true ||
    httpGateway?.requiresCredentials === true ||
    !(isInvited || isDirect)
  );
}

function clientFactsOf(server: ServerParts): ClientFacts {
  const sessionOf = (id: number): ClientSession | null => {
    const session = server.broker.connections.findClient(id)?.session;
    return session instanceof ClientSession ? session : null;
  };
  return {
    maxControlLine: () => server.options.maxControlLine,
    maxPayload: (id) => {
      const session = sessionOf(id);
      return session?.admission.slotLimitsIn(session.account).maxPayload ?? null;
    },
    allowedSubscriptions: (id) => sessionOf(id)?.identity?.permissions?.subscribe.allow ?? [],
    permissions: (id) => sessionOf(id)?.identity?.permissions ?? null,
    isLoginDelegated: (id) => {
      const identity = sessionOf(id)?.identity;
      return identity?.oidc !== undefined || identity?.token?.isByCallout === true;
    },
    serverRequestFor: (id) => {
      const account = sessionOf(id)?.account;
      return (subject, body, onReply) => {
        const { broker } = server;
        if (!account || broker.accountNamed(account.name) !== account) {
          onReply(null);
          return null;
        }
        return broker
          .internalClient(account)
          .request(subject, body, maxServerRequestMillis, (reply) =>
            onReply(reply?.bodyText() ?? null),
          );
      };
    },
    wasThrottledSince: (id, millis) =>
      sessionOf(id)?.connection.limited?.throttle.hasWaitedSince(millis) ?? false,
  };
}
