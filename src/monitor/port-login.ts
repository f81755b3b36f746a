// Implements optional HTTP Basic authentication for the monitoring port, which browsers, probes and
// Prometheus all support.

import { CurrentPassword, isSameText } from "../auth/password.ts";
import { utf8Text } from "../base/bytes.ts";
import type { HttpLogin } from "../config/options/options.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { HttpRequest, HttpResponse } from "../ports/http.ts";

const unauthorized = 401;
const tooManyRequests = 429;

export class PortLogin {
  readonly #crypto: Crypto;
  readonly #configured: () => HttpLogin | null;
  readonly #password = new CurrentPassword();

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
    request: Pick<HttpRequest, "header" | "remoteAddress">,
  ): Promise<HttpResponse | null> | HttpResponse | null {
    const login = this.#configured();
    if (login === null) {
      return null;
    }
    const given = credentialsIn(request.header("authorization"));
    if (given === null || !isSameText(given.user, login.user, this.#crypto)) {
      return refusal;
    }
    const claimant = { address: request.remoteAddress, isUrgent: true };
    const match = this.#password.of(login.password, this.#crypto).matches(given.password, claimant);
    if (match === null) {
      return { ...refusal, status: tooManyRequests, body: "too many concurrent logins\n" };
    }
    const decide = (isRight: boolean): HttpResponse | null => (isRight ? null : refusal);
    return match instanceof Promise ? match.then(decide) : decide(match);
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
