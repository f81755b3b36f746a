// Serves the dashboard endpoints for user sessions: login, logout, requests on the user's behalf,
// stored and live messages, dead letters and definitions. All of them require POST.

import { utf8Text } from "../../base/bytes.ts";
import type { Result } from "../../base/result.ts";
import {
  type ClientConnection,
  type Joined,
  protocolWord,
} from "../../client/client-connection.ts";
import { DeadLetterStream } from "../../client/dead-letter-stream.ts";
import { isPublishAck, republish } from "../../client/republish.ts";
import { StoredMessages, wholeMessage } from "../../client/stored-messages.ts";
import { parseGoTime } from "../../formats/go-time.ts";
import { isDirectRequest } from "../../formats/http-origin.ts";
import { Fields, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { Clock } from "../../ports/clock.ts";
import type { HttpReply, HttpRequest, HttpResponse } from "../../ports/http.ts";
import { headerBlock } from "../../protocol/headers.ts";
import { violation } from "../../protocol/violation.ts";
import { jsonResponse } from "../page.ts";
import { LiveSubscriptions } from "./live-subscriptions.ts";
import { Sessions, type SessionsDeps, tooManyLogins } from "./sessions.ts";

const maxBodyBytes: number = 2 * 1024 * 1024;
/** Shorter than the monitoring port's idle timeout. */
const requestMillis = 8000;
const gatherMillis = 1000;
const badRequest = 400;
const unauthorized = 401;
const forbidden = 403;
const tooLarge = 413;
const tooManyRequests = 429;
const serviceUnavailable = 503;
const badGateway = 502;

const usualPrefix = "$JS.API";
const usualInbox = "_INBOX";

export interface SessionPagesDeps extends SessionsDeps {
  readonly clock: Clock;
  /** Returns the current state. */
  readonly loginPolicy: () => LoginPolicy;
  /** The code of `midge definitions`. No streams or no consumer select all of them. */
  readonly exportDefinitions: (
    client: ClientConnection,
    query: { prefix: string; streams: readonly string[]; consumer: string },
  ) => Promise<Result<object, string>>;
}

export interface LoginPolicy {
  /** Why the server accepts no clients at the moment, or null. */
  readonly notReady: string | null;
  /** The address on which the client port listens. */
  readonly clientHost: string;
  /** Clients must present certificates, which the dashboard cannot do. */
  readonly needsCertificate: boolean;
  /** The request has already passed http_auth. */
  readonly isPortGuarded: boolean;
}

type Answer = (fields: Fields, request: HttpRequest) => Promise<HttpResponse>;
type InSession = (fields: Fields, client: ClientConnection) => Promise<HttpResponse>;

type CheckedRequest = Pick<HttpRequest, "header" | "remoteAddress" | "mayBeHttp10">;

export class SessionPages implements Disposable {
  readonly #deps: SessionPagesDeps;
  readonly #sessions: Sessions;
  readonly #live: WeakMap<ClientConnection, LiveSubscriptions> = new WeakMap();
  readonly #answers: ReadonlyMap<string, Answer>;

  constructor(deps: SessionPagesDeps) {
    this.#deps = deps;
    this.#sessions = new Sessions(deps);
    this.#answers = new Map<string, Answer>([
      ["login", (fields, request) => this.#login(fields, request)],
      ["logout", (_, request) => this.#logout(request)],
      ["request", this.#inSession((fields, client) => this.#request(fields, client))],
      ["watch", this.#inSession(async (fields, client) => this.#watch(fields, client))],
      ["dead-letter", this.#inSession((fields, client) => this.#deadLetter(fields, client))],
      ["republish", this.#inSession((fields, client) => this.#republish(fields, client))],
      ["messages", this.#inSession((fields, client) => this.#messages(fields, client))],
      ["definitions", this.#inSession((fields, client) => this.#definitions(fields, client))],
    ]);
  }

  /** Returns null if there is no such endpoint. */
  answer(name: string, request: HttpRequest): Promise<HttpResponse> | null {
    const answer = this.#answers.get(name);
    return answer === undefined ? null : this.#validated(answer, request);
  }

  /**
   * Calls `answer` with the logged-in user, or with null if the request names no session. Rejects a
   * session that has ended.
   */
  asViewer(request: HttpRequest, answer: (user: Joined | null) => HttpReply): HttpReply {
    const session = request.header("midge-session");
    const user = session === "" ? null : this.#sessions.userOf(session);
    return session !== "" && user === null ? refusal(unauthorized, "log in first") : answer(user);
  }

  [Symbol.dispose](): void {
    this.#sessions[Symbol.dispose]();
  }

  async #validated(answer: Answer, request: HttpRequest): Promise<HttpResponse> {
    const foreign = crossSiteRefusal(request);
    if (foreign !== null) {
      return refusal(forbidden, foreign);
    }
    const body = await request.body(maxBodyBytes);
    if (body === null) {
      return refusal(tooLarge, "the request is too large");
    }
    const parsed = parseJsonObject(utf8Text(body));
    return parsed.ok
      ? answer(new Fields(parsed.value), request)
      : refusal(badRequest, parsed.refusal);
  }

  #inSession(answer: InSession): Answer {
    return async (fields, request) => {
      const client = this.#sessions.find(request.header("midge-session"));
      return client === null ? refusal(unauthorized, "log in first") : answer(fields, client);
    };
  }

  /**
   * A login takes two requests: the first returns the nonce to sign, and the second carries the
   * credentials.
   */
  async #login(fields: Fields, request: HttpRequest): Promise<HttpResponse> {
    const login = fields.string("login", "");
    if (login === "") {
      const begun = await this.#sessions.begin(request.remoteAddress);
      return begun.ok ? jsonResponse(begun.value) : refusal(tooManyRequests, begun.refusal);
    }
    const credentials = credentialsIn(fields);
    const inboxPrefix = fields.string("inbox", "") || usualInbox;
    const policy = this.#deps.loginPolicy();
    const error = fields.problem ?? policyError(policy);
    if (error !== null || !protocolWord.test(inboxPrefix)) {
      return refusal(forbidden, error ?? "invalid inbox prefix");
    }
    // Only the authenticator knows whether these credentials include a secret, so `requiresSecret`
    // leaves that check to it.
    const anonymousError = policy.isPortGuarded ? null : openRefusal(request, policy.clientHost);
    const requiresSecret = anonymousError !== null;
    const found = await this.#sessions.finish({
      login,
      fields: credentials,
      inboxPrefix,
      requiresSecret,
    });
    if (found.ok) {
      return jsonResponse(found.value);
    }
    if (anonymousError !== null && found.refusal === violation.secretRequired.text) {
      return refusal(forbidden, anonymousError);
    }
    if (found.refusal === violation.loginUnavailable.text) {
      return refusal(serviceUnavailable, found.refusal);
    }
    return refusal(found.refusal === tooManyLogins ? tooManyRequests : unauthorized, found.refusal);
  }

  async #logout(request: HttpRequest): Promise<HttpResponse> {
    this.#sessions.end(request.header("midge-session"));
    return jsonResponse({});
  }

  async #request(fields: Fields, client: ClientConnection): Promise<HttpResponse> {
    const subject = fields.string("subject", "");
    const isForAll = fields.boolean("all", false);
    const wantsReply = fields.boolean("reply", true);
    const accepts = fields.boolean("ack", false) ? isPublishAck : () => true;
    const entries = fields.strings("headers").map((line) => {
      const [name = "", ...value] = line.split(":");
      return [name.trim(), value.join(":").trim()] as const;
    });
    const payload = bytesOf(fields.string("data", ""));
    if (fields.problem !== null || payload === null) {
      return refusal(badRequest, fields.problem ?? "the data must be in base64");
    }
    if (!protocolWord.test(subject)) {
      return refusal(badRequest, "a subject cannot be empty, or have spaces or control characters");
    }
    if (!entries.every(([name]) => protocolWord.test(name))) {
      return refusal(badRequest, "invalid header name");
    }
    const message = {
      subject,
      payload,
      ...(entries.length > 0 ? { headers: headerBlock(entries) } : {}),
    };
    if (!wantsReply) {
      const error = await client.publish(message);
      return error === null ? jsonResponse({ answers: [] }) : refusal(badGateway, error);
    }
    const timeoutMillis = isForAll ? gatherMillis : requestMillis;
    const startMillis = this.#deps.clock.monotonicMillis();
    const outcome = await client.request({ ...message, timeoutMillis, isForAll, accepts });
    return outcome.ok
      ? jsonResponse({
          // The latency of the request, without that of the browser's connection.
          millis: this.#deps.clock.monotonicMillis() - startMillis,
          answers: outcome.value.map((answer) => ({
            status: answer.status,
            headers: answer.headers,
            data: answer.payload.toBase64(),
          })),
        })
      : refusal(badGateway, outcome.refusal);
  }

  /**
   * Returns the messages received since the previous call with this id. An empty subject ends the
   * subscription.
   */
  #watch(fields: Fields, client: ClientConnection): HttpResponse {
    const live =
      this.#live.get(client) ??
      client.resources.use(new LiveSubscriptions(client, this.#deps.timers));
    this.#live.set(client, live);
    const batch = live.poll(fields.integer("id", 0), fields.string("subject", ""));
    return batch.ok ? jsonResponse(batch.value) : refusal(badRequest, batch.refusal);
  }

  async #deadLetter(fields: Fields, client: ClientConnection): Promise<HttpResponse> {
    const [stream, action] = [fields.string("stream", ""), fields.string("action", "")];
    const sequence = fields.integer("seq", 0);
    if (
      !protocolWord.test(stream) ||
      sequence < 1 ||
      (action !== "resend" && action !== "discard")
    ) {
      return refusal(badRequest, "the request requires a stream, a sequence and an action");
    }
    const error = await new DeadLetterStream(client, stream)[action](sequence);
    return error === null ? jsonResponse({}) : refusal(badGateway, error);
  }

  async #republish(fields: Fields, client: ClientConnection): Promise<HttpResponse> {
    const [stream, subject] = [fields.string("stream", ""), fields.string("subject", "")];
    const from = fields.integer("seq", 0);
    const found = await wholeMessage(client, this.#deps.clock, {
      stream,
      prefix: usualPrefix,
      from,
    });
    const sent = found.ok
      ? await republish(client, found.value, subject, fields.boolean("ack", true))
      : found;
    return sent.ok ? jsonResponse({ ack: sent.value }) : refusal(badGateway, sent.refusal);
  }

  async #definitions(fields: Fields, client: ClientConnection): Promise<HttpResponse> {
    const [streams, consumer] = [fields.strings("streams"), fields.string("consumer", "")];
    const names = consumer === "" ? streams : [...streams, consumer];
    if (fields.problem !== null || !names.every((name) => protocolWord.test(name))) {
      return refusal(badRequest, fields.problem ?? "invalid stream or consumer name");
    }
    const query = { prefix: usualPrefix, streams, consumer };
    const exported = await this.#deps.exportDefinitions(client, query);
    return exported.ok ? jsonResponse(exported.value) : refusal(badGateway, exported.refusal);
  }

  async #messages(fields: Fields, client: ClientConnection): Promise<HttpResponse> {
    const wanted = {
      stream: fields.string("stream", ""),
      prefix: fields.string("prefix", usualPrefix),
      subject: fields.string("subject", ""),
      from: fields.integer("from", 0),
      since: fields.string("since", ""),
      until: fields.string("until", ""),
      header: fields.string("header", ""),
      text: fields.string("text", ""),
      before: fields.integer("before", 0),
      lastOf: fields.strings("last"),
      sequences: fields.array("sequences").filter((one) => typeof one === "number"),
      count: fields.integer("count", 1),
      isWhole: fields.boolean("whole", false),
    };
    if (
      fields.problem !== null ||
      !protocolWord.test(wanted.stream) ||
      !protocolWord.test(wanted.prefix)
    ) {
      return refusal(badRequest, fields.problem ?? "invalid stream name or API prefix");
    }
    if (wanted.until !== "" && parseGoTime(wanted.until) === null) {
      return refusal(badRequest, "until must be an RFC 3339 time");
    }
    const listing = new StoredMessages(client, this.#deps.clock, wanted);
    const found = await listing.read();
    return found.ok
      ? jsonResponse({
          messages: found.value,
          hasReachedLimit: listing.hasReachedLimit,
          ...listing.progress,
        })
      : refusal(badGateway, found.refusal);
  }
}

function policyError({ notReady, needsCertificate }: LoginPolicy): string | null {
  const noCertificate = "this server requires client certificates, so the dashboard is read-only";
  return notReady ?? (needsCertificate ? noCertificate : null);
}

/** Omits the fields that are missing or empty. */
function credentialsIn(fields: Fields): JsonObject {
  const names = ["user", "pass", "auth_token", "nkey", "jwt", "sig"];
  return Object.fromEntries(
    names.map((name) => [name, fields.string(name, "")]).filter(([, value]) => value !== ""),
  );
}

function bytesOf(base64: string): Uint8Array | null {
  try {
    return Uint8Array.fromBase64(base64);
  } catch {
    return null;
  }
}

function refusal(status: number, error: string): HttpResponse {
  return jsonResponse({ error }, status);
}

/**
 * Returns why a request is rejected as cross-site, or null if it is allowed. Browsers cannot send
 * JSON cross-origin without a preflight, and they report the page's origin in headers.
 */
export function crossSiteRefusal(request: CheckedRequest): string | null {
  if (!request.header("content-type").startsWith("application/json")) {
    return "the request must be JSON";
  }
  const site = request.header("sec-fetch-site");
  const origin = request.header("origin");
  const hosts = [request.header("host"), request.header("x-forwarded-host")];
  const isOwn = origin === "" || hosts.some((host) => host !== "" && origin.endsWith(`://${host}`));
  return (site === "" || site === "same-origin") && isOwn
    ? null
    : "cross-origin requests are not allowed";
}

/** Returns why a login without credentials is rejected, or null if it is allowed. */
export function openRefusal(request: CheckedRequest, clientHost: string): string | null {
  return isDirectRequest(request, clientHost)
    ? null
    : "without credentials, this is allowed only through the server's own address: configure users or http_auth";
}
