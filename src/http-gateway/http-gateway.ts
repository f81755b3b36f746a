// Takes an HTTP request through the gateway: the origin check, routing, the login, the route's
// handler and the response.

import { apiErrorCode } from "../client/api-request.ts";
import {
  isDirectRequest,
  isForeignHost,
  isLocalOrigin,
  parseOrigin,
} from "../formats/http-origin.ts";
import type { WebRequest, WebResponse } from "../ports/http.ts";
import { violation } from "../protocol/violation.ts";
import { Call } from "./call.ts";
import { callerAddress, type ProxySettings } from "./caller-address.ts";
import {
  failureStatuses,
  HttpFailure,
  hasStatus,
  noResponders,
  reasonHeader,
  shuttingDown,
} from "./http-failure.ts";
import { openApiDescription } from "./openapi.ts";
import { jsonReply, type Reply } from "./route.ts";
import { isDownload, isForWebhooks, type Match, matchRequest, methods } from "./router.ts";
import { Sessions, type SessionsDeps } from "./sessions.ts";
import { containedFailure, retryReply } from "./streamed-replies.ts";
import { isListedSender, type WebhookSettings } from "./webhooks.ts";

interface HttpGatewaySettings extends ProxySettings, WebhookSettings {
  readonly allowedOrigins: readonly string[];
  /** Also allows the origins of this machine, and rejects foreign hosts. */
  readonly isForLocalPages?: boolean;
}

export interface HttpGatewayDeps extends SessionsDeps {
  /** The address of the client listener. */
  readonly clientHost: string;
  settings(): HttpGatewaySettings;
  hasJetStream(): boolean;
}

/** A body is private, and a browser must treat it as data. */
const bodyHeaders = {
  "cache-control": "no-store",
  "content-security-policy": "default-src 'none'; sandbox",
  "x-content-type-options": "nosniff",
};

/** The wildcard does not cover Authorization. */
const preflightReply: Reply = {
  status: 204,
  body: null,
  headers: {
    "access-control-allow-methods": methods.join(", "),
    "access-control-allow-headers": "authorization, *",
    "access-control-max-age": "600",
  },
};

const rateLimited = new HttpFailure(429, "rate limit exceeded");
const indirectCaller = new HttpFailure(
  401,
  `${violation.secretRequired.text}: the request may have passed a proxy, because it uses ` +
    "HTTP/1.0, has a proxy's headers, names the server by a domain or comes from another machine",
);
const foreignOrigin = new HttpFailure(403, "the page's origin is not in allowed_origins");
const foreignHost = new HttpFailure(403, "the Host header does not name this machine");
const noJetStream = new HttpFailure(
  503,
  `${noResponders.message}: JetStream is not enabled, start the server with -js`,
);
const unlistedSender = new HttpFailure(
  403,
  "the sender is not in webhook_origins, or this path takes no webhooks",
);
/** Synadia's client matches this reason. */
const bucketNotFound = new HttpFailure(404, "bucket not found", {
  code: apiErrorCode.noStream,
  headers: { [reasonHeader]: "404 nats: bucket not found" },
});

export class HttpGateway {
  readonly sessions: Sessions;
  /** The number of responses by status. */
  readonly responses: Map<number, number> = new Map();
  readonly #deps: HttpGatewayDeps;

  constructor(deps: HttpGatewayDeps) {
    this.#deps = deps;
    this.sessions = new Sessions(deps);
  }

  async respond(request: WebRequest): Promise<WebResponse> {
    const { path } = request;
    const origin = this.#pageOriginOf(request);
    if (!this.#allows(origin, request)) {
      return this.#response(failureReply(foreignOrigin, request, null), null);
    }
    if (
      this.#deps.settings().isForLocalPages &&
      isForeignHost(request.headers.get("host") ?? "", this.#deps.clientHost)
    ) {
      return this.#response(failureReply(foreignHost, request, null), null);
    }
    if (request.method === "OPTIONS") {
      return this.#response(this.#optionsReply(request), origin);
    }
    if (request.method === "GET" && path === "/v1/openapi.json") {
      return this.#response(jsonReply(openApiDescription()), origin);
    }
    let match: Match | null = null;
    try {
      if (path === "/v1/healthz" && (request.method === "GET" || request.method === "HEAD")) {
        this.sessions.checkRunning();
        return this.#response({ body: null, headers: {} }, origin);
      }
      match = matchRequest(request, this.#deps.settings());
      return this.#response(await this.#run(request, match), origin, match.route.status);
    } catch (error) {
      const failure = containedFailure(this.#deps.host, error);
      const lacksJetStream =
        failure === noResponders && !path.startsWith("/v1/nats/") && !this.#deps.hasJetStream();
      return this.#response(
        failureReply(lacksJetStream ? noJetStream : failure, request, match),
        origin,
      );
    }
  }

  /** Makes the readers of event streams reconnect, so that their origins are checked again. */
  onOriginsReduced(): void {
    this.sessions.endEventStreams(new HttpFailure(503, "allowed_origins has changed"));
  }

  /** Version 1.0 of the CloudEvents webhook specification puts the sender's name in Origin. */
  #pageOriginOf(request: WebRequest): string | null {
    const origin = request.headers.get("origin");
    return origin === undefined || this.#mayDeliver(origin, request) ? null : origin;
  }

  #mayDeliver(sender: string, request: WebRequest): boolean {
    return isListedSender(sender, this.#deps.settings()) && isForWebhooks(request);
  }

  /** Responds to a browser's preflight, or to a webhook's handshake, which is not a login. */
  #optionsReply(request: WebRequest): Reply {
    const sender = request.headers.get("webhook-request-origin");
    if (sender === undefined || this.#deps.settings().webhookOrigins.length === 0) {
      return preflightReply;
    }
    const headers = {
      allow: "POST",
      "webhook-allowed-origin": sender,
      "webhook-allowed-rate": "*",
    };
    return this.#mayDeliver(sender, request)
      ? { body: null, headers }
      : errorReply(unlistedSender, request);
  }

  #allows(origin: string | null, request: WebRequest): boolean {
    if (origin !== null) {
      return this.#isListed(origin);
    }
    // A video, image, frame or link on another site sends no Origin, but names its page in Referer.
    const site = request.headers.get("sec-fetch-site");
    return (
      (site !== "cross-site" && site !== "same-site") ||
      (isDownload(request) && this.#isListed(request.headers.get("referer") ?? ""))
    );
  }

  #isListed(origin: string): boolean {
    if (this.#deps.settings().isForLocalPages && isLocalOrigin(origin)) {
      return true;
    }
    const wanted = normalOrigin(origin);
    return (
      wanted !== null &&
      this.#deps.settings().allowedOrigins.some((one) => normalOrigin(one) === wanted)
    );
  }

  async #run(request: WebRequest, { route, given, authorization }: Match): Promise<Reply> {
    const { host, clientHost } = this.#deps;
    const header = (name: string): string => request.headers.get(name) ?? "";
    const settings = this.#deps.settings();
    const { remoteAddress, isHttp10 } = request;
    const isDirect =
      !request.headers.has(settings.addressHeader) &&
      isDirectRequest({ header, remoteAddress, mayBeHttp10: isHttp10 }, clientHost);
    const caller = { authorization, address: callerAddress(request, settings), isDirect };
    const session = route.returns.includes("events")
      ? this.sessions.openExclusive(caller)
      : this.sessions.share(caller);
    const call = new Call(host, request, given, session, settings);
    let reply: Reply | null = null;
    try {
      await session.loggedIn;
      if (call.connection.isThrottled && !route.isUnmetered) {
        throw rateLimited;
      }
      reply = await route.handle(call);
      return reply;
    } catch (error) {
      const needsSecret = hasStatus(error, 401) && error.message === violation.secretRequired.text;
      throw needsSecret && !isDirect ? indirectCaller : error;
    } finally {
      if (!(reply?.body instanceof ReadableStream)) {
        call.end();
      }
    }
  }

  #response(reply: Reply, origin: string | null, usualStatus = 200): WebResponse {
    const { status = usualStatus, body } = reply;
    const headers: Record<string, string | readonly string[]> = reply.headers
      ? { ...bodyHeaders, ...reply.headers }
      : {};
    if (origin !== null) {
      headers["access-control-allow-origin"] = origin;
      headers["access-control-expose-headers"] = "*";
      headers["vary"] = "origin";
    }
    this.responses.set(status, (this.responses.get(status) ?? 0) + 1);
    return { status, headers, body };
  }
}

function normalOrigin(text: string): string | null {
  const parsed = parseOrigin(text);
  return parsed.ok ? `${parsed.value.scheme} ${parsed.value.host} ${parsed.value.port}` : null;
}

function failureReply(failure: HttpFailure, request: WebRequest, match: Match | null): Reply {
  const isEventSource =
    match?.route.returns.includes("events") &&
    request.headers.get("accept")?.includes("text/event-stream");
  const isTemporary =
    failure.status > 500 || (failure.status === 429 && match?.given.has("Last-Event-ID"));
  const lacksBucket = failure.details.code === apiErrorCode.noStream && match?.given.has("bucket");
  const reply =
    isEventSource && isTemporary
      ? retryReply(failure)
      : errorReply(lacksBucket ? bucketNotFound : failure, request);
  return failure === shuttingDown
    ? { ...reply, headers: { ...reply.headers, connection: "close" } }
    : reply;
}

function errorReply(
  { status, message, details, mayBeStored }: HttpFailure,
  request: WebRequest,
): Reply {
  const body = {
    message,
    may_be_stored: mayBeStored && request.method !== "GET",
    err_code: details.code,
  };
  const headers = {
    [reasonHeader]: failureStatuses[status],
    ...(status === 401 && { "www-authenticate": challengesFor(request) }),
    ...((status === 429 || status === 503) && { "retry-after": "1" }),
    ...details.headers,
  };
  return { ...jsonReply(body, headers), status };
}

/**
 * Some clients send their password only after a Basic challenge. A browser gets none, because it
 * would store the password and add it to the requests of other pages.
 */
function challengesFor({ headers }: WebRequest): readonly string[] {
  const agent = headers.get("user-agent") ?? "";
  const isBrowser =
    ["origin", "sec-fetch-site", "sec-fetch-mode"].some((name) => headers.has(name)) ||
    (agent.startsWith("Mozilla/") && !agent.includes("PowerShell"));
  return isBrowser ? ["Bearer"] : ['Basic realm="NATS", charset="UTF-8"', "Bearer"];
}
