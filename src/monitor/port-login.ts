// Implements optional HTTP Basic authentication for the monitoring port, which browsers, probes and
// Prometheus all support.

import { isSameText, Password } from "../auth/password.ts";
import { utf8Text } from "../base/bytes.ts";
import type { HttpLogin } from "../config/options/options.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { HttpRequest, HttpResponse } from "../ports/http.ts";

/** Limit on concurrent bcrypt checks, each of which occupies a CPU for a while. */
const maxConcurrentChecks = 4;
const unauthorized = 401;
const tooManyRequests = 429;

export class PortLogin {
  readonly #crypto: Crypto;
  readonly #configured: () => HttpLogin | null;
  #login: HttpLogin | null = null;
  #password: Password | null = null;
  /** A password that has passed the bcrypt check, cached so that later requests avoid that cost. */
  #proven: Password | null = null;
  #checks = 0;

  /** `configured` may return different credentials after each reload. */
  constructor(crypto: Crypto, configured: () => HttpLogin | null) {
    this.#crypto = crypto;
    this.#configured = configured;
  }

  get isOn(): boolean {
    return this.#configured() !== null;
  }

  /** Returns null if the request is authenticated, otherwise the error response. */
  refusalOf(
    request: Pick<HttpRequest, "header">,
  ): Promise<HttpResponse | null> | HttpResponse | null {
    const login = this.#configured();
    if (login === null) {
      return null;
    }
    const given = credentialsIn(request.header("authorization"));
    return given === null || !isSameText(given.user, login.user, this.#crypto)
      ? refusal
      : this.#authenticate(login, given.password);
  }

  #authenticate(
    login: HttpLogin,
    given: string,
  ): Promise<HttpResponse | null> | HttpResponse | null {
    if (this.#login !== login) {
      this.#login = login;
      this.#password = new Password(login.password, this.#crypto);
      this.#proven = null;
    }
    if (this.#proven?.matches(given) === true) {
      return null;
    }
    if (this.#checks >= maxConcurrentChecks) {
      return { ...refusal, status: tooManyRequests, body: "too many concurrent logins\n" };
    }
    const isMatch = this.#password?.matches(given) ?? false;
    return isMatch instanceof Promise
      ? this.#later(isMatch, login, given)
      : isMatch
        ? null
        : refusal;
  }

  async #later(
    isMatch: Promise<boolean>,
    login: HttpLogin,
    given: string,
  ): Promise<HttpResponse | null> {
    this.#checks += 1;
    const isRight = await isMatch;
    this.#checks -= 1;
    if (isRight && this.#login === login) {
      this.#proven = new Password(given, this.#crypto);
    }
    return isRight ? null : refusal;
  }
}

const refusal: HttpResponse = {
  status: unauthorized,
  contentType: "text/plain; charset=utf-8",
  body: "authentication required\n",
  headers: { "WWW-Authenticate": 'Basic realm="monitoring", charset="UTF-8"' },
};

function credentialsIn(header: string): HttpLogin | null {
  const encoded = /^Basic +([A-Za-z\d+/]+=*)$/i.exec(header)?.[1];
  if (encoded === undefined) {
    return null;
  }
  try {
    const text = utf8Text(Uint8Array.fromBase64(encoded));
    const at = text.indexOf(":");
    return at < 0 ? null : { user: text.slice(0, at), password: text.slice(at + 1) };
  } catch {
    return null;
  }
}
