// Fetches account JWTs from an account server, with one GET of the base URL followed by the account's public key.

import { messageOf } from "../../base/server-error.ts";
import { withoutLogin } from "../../config/options/link-url.ts";
import type { HttpClient } from "../../ports/http-client.ts";
import type { TlsSettings } from "../../ports/tls.ts";
import type { AccountResolver } from "./account-resolver.ts";
import { maxJwtBytes } from "./jwt.ts";

const timeoutMillis = 1900;
const found = 200;

export class UrlResolver implements AccountResolver {
  readonly #client: HttpClient;
  readonly #url: string;
  readonly #tls: () => TlsSettings | null;

  /** `tls` is called for each request, because certificates can be renewed. */
  constructor(client: HttpClient, url: string, tls: () => TlsSettings | null) {
    this.#client = client;
    this.#tls = tls;
    this.#url = url.endsWith("/") ? url : `${url}/`;
  }

  async fetch(publicKey: string): Promise<string> {
    const options = { timeoutMillis, maxBytes: maxJwtBytes, tls: this.#tls() };
    const { status, body } = await this.#client
      .get(`${this.#url}${publicKey}`, options)
      .catch((cause: unknown) => {
        throw new Error(`could not fetch ${this.#loggedUrl}: ${messageOf(cause)}`, { cause });
      });
    if (status !== found) {
      throw new Error(`could not fetch ${this.#loggedUrl}: status ${status}`);
    }
    return body.trim();
  }

  /** The URL for messages, without user name and password. */
  get #loggedUrl(): string {
    return withoutLogin(this.#url);
  }
}
