// Serves the dashboard endpoints for user sessions: login, logout, requests on the user's behalf, and stored messages. All of
// them require POST.

import { utf8Text } from "../../base/bytes.ts";
import { Fields, type JsonObject, parseJsonObject } from "../../base/decode.ts";
import type { Clock } from "../../ports/clock.ts";
import type { HttpRequest, HttpResponse } from "../../ports/http.ts";
import { violation } from "../../protocol/violation.ts";
import { jsonResponse } from "../json-response.ts";
import { crossSiteRefusal, openRefusal } from "./allowed-requests.ts";
import type { SessionClient } from "./session-client.ts";
import { Sessions, type SessionsDeps, tooManyLogins } from "./sessions.ts";
import { StoredMessages } from "./stored-messages.ts";

const maxBodyBytes: number = 2 * 1024 * 1024;
/** Shorter than the monitoring port's idle timeout. */
const requestMillis = 8000;
const gatherMillis = 1000;
const badRequest = 400;
const unauthorized = 401;
const forbidden = 403;
const tooLarge = 413;
const tooManyRequests = 429;
const badGateway = 502;

/** A subject or subject token must have no whitespace or control characters, so that it stays one protocol argument. */
const word = /^[^\s\p{Cc}]+$/u;
const usualPrefix = "$JS.API";
const usualInbox = "_INBOX";

export interface SessionPagesDeps extends SessionsDeps {
  readonly clock: Clock;
  /** Returns the current state. */
  readonly loginPolicy: () => LoginPolicy;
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
type InSession = (fields: Fields, client: SessionClient) => Promise<HttpResponse>;

export class SessionPages implements Disposable {
  readonly #deps: SessionPagesDeps;
  readonly #sessions: Sessions;
  readonly #answers: ReadonlyMap<string, Answer>;

  constructor(deps: SessionPagesDeps) {
    this.#deps = deps;
    this.#sessions = new Sessions(deps);
    this.#answers = new Map<string, Answer>([
      ["login", (fields, request) => this.#login(fields, request)],
      ["logout", (_, request) => this.#logout(request)],
      ["request", this.#inSession((fields, client) => this.#request(fields, client))],
      ["messages", this.#inSession((fields, client) => this.#messages(fields, client))],
    ]);
  }

  /** Returns null if there is no such endpoint. */
  answer(name: string, request: HttpRequest): Promise<HttpResponse> | null {
    const answer = this.#answers.get(name);
    return answer === undefined ? null : this.#validated(answer, request);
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

  /** A login takes two requests: the first returns the nonce to sign, and the second carries the credentials. */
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
    if (error !== null || !word.test(inboxPrefix)) {
      return refusal(forbidden, error ?? "invalid inbox prefix");
    }
    // Only the authenticator knows whether these credentials include a secret, so `requiresSecret` leaves that check to it.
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
    return refusal(found.refusal === tooManyLogins ? tooManyRequests : unauthorized, found.refusal);
  }

  async #logout(request: HttpRequest): Promise<HttpResponse> {
    this.#sessions.end(request.header("midge-session"));
    return jsonResponse({});
  }

  async #request(fields: Fields, client: SessionClient): Promise<HttpResponse> {
    const subject = fields.string("subject", "");
    const isForAll = fields.boolean("all", false);
    const headers = fields.stringEntries("headers");
    const payload = bytesOf(fields.string("data", ""));
    if (fields.problem !== null || payload === null || !word.test(subject)) {
      return refusal(
        badRequest,
        fields.problem ?? "a request requires a subject and base64-encoded data",
      );
    }
    if (!headers.every(([name]) => word.test(name) && !name.includes(":"))) {
      return refusal(badRequest, "invalid header name");
    }
    const timeoutMillis = isForAll ? gatherMillis : requestMillis;
    const outcome = await client.request({ subject, payload, headers, timeoutMillis, isForAll });
    return outcome.ok
      ? jsonResponse({
          answers: outcome.value.map((answer) => ({
            status: answer.status,
            headers: answer.headers,
            data: answer.payload.toBase64(),
          })),
        })
      : refusal(badGateway, outcome.refusal);
  }

  async #messages(fields: Fields, client: SessionClient): Promise<HttpResponse> {
    const wanted = {
      stream: fields.string("stream", ""),
      prefix: fields.string("prefix", usualPrefix),
      subject: fields.string("subject", ""),
      from: fields.integer("from", 0),
      since: fields.string("since", ""),
      before: fields.integer("before", 0),
      lastOf: fields.strings("last"),
      count: fields.integer("count", 1),
      isWhole: fields.boolean("whole", false),
    };
    if (fields.problem !== null || !word.test(wanted.stream) || !word.test(wanted.prefix)) {
      return refusal(badRequest, fields.problem ?? "invalid stream name or API prefix");
    }
    const found = await new StoredMessages(client, this.#deps.clock, wanted).read();
    return found.ok ? jsonResponse({ messages: found.value }) : refusal(badGateway, found.refusal);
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
