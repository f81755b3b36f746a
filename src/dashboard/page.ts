// Serves the dashboard's self-contained HTML page, with a content security policy that allows no
// external resources and only the page's own scripts and styles, and builds the JSON responses that
// the page fetches.

import { utf8Bytes } from "../base/text.ts";
import { goJson } from "../formats/go-json.ts";
import { isGradual, jsonPieces } from "../formats/gradual-json.ts";
import { preferencesIn } from "../monitor/metrics/exposition.ts";
import { escaped } from "../monitor/pages/root.ts";
import type { Compression } from "../ports/compression.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { HttpRequest, HttpResponse } from "../ports/http.ts";

/** Placeholder in the built page for the relative path to the monitoring endpoints. */
const rootPlaceholder = "{{root}}";

export class DashboardPage {
  readonly #body: Uint8Array;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #compression: Compression;
  #compressed: Uint8Array | null = null;

  /** `root` is the relative path from the page to the endpoints: "./" or "./base/". */
  constructor(page: string, root: string, crypto: Crypto, compression: Compression) {
    this.#body = utf8Bytes(page.replace(rootPlaceholder, escaped(root)));
    this.#compression = compression;
    this.#headers = {
      "Content-Security-Policy": policyOf(page, crypto),
      "Cross-Origin-Opener-Policy": "same-origin",
      "Referrer-Policy": "no-referrer",
      "X-Content-Type-Options": "nosniff",
      "X-Frame-Options": "DENY",
      "Cache-Control": "no-store",
      Vary: "Accept, Accept-Encoding",
    };
  }

  answer(request: Pick<HttpRequest, "header">): HttpResponse {
    const page = { status: 200, contentType: "text/html; charset=utf-8" };
    const codings = preferencesIn(request.header("accept-encoding"));
    if (!codings.some(({ name, quality }) => name === "gzip" && quality > 0)) {
      return { ...page, body: this.#body, headers: this.#headers };
    }
    this.#compressed ??= this.#compression.gzip(this.#body);
    const headers = { ...this.#headers, "Content-Encoding": "gzip" };
    return { ...page, body: this.#compressed, headers };
  }
}

/**
 * Whether a request comes from a browser that wants a page: it lists text/html and prefers no other
 * type. Tools list other types or accept any.
 */
export function prefersHtml(accept: string): boolean {
  const types = preferencesIn(accept);
  const html = types.find(({ name }) => name === "text/html")?.quality ?? 0;
  return html > 0 && types.every(({ quality }) => !(quality > html));
}

/** The text inside each element with this tag. */
function contentsOf(page: string, tag: string): readonly string[] {
  return page
    .split(`</${tag}>`)
    .slice(0, -1)
    .map((part) => part.slice(part.indexOf(">", part.indexOf(`<${tag}`)) + 1));
}

/** Scripts and styles are allowed by hash, so that no other response of the port can be one. */
function policyOf(page: string, crypto: Crypto): string {
  const digestsOf = (tag: string): string =>
    contentsOf(page, tag)
      .map((text) => `'sha256-${crypto.sha256(utf8Bytes(text)).toBase64()}'`)
      .join(" ");
  return [
    "default-src 'none'",
    `script-src ${digestsOf("script")}`,
    `style-src ${digestsOf("style")}`,
    "img-src data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
}

/**
 * Builds JSON responses for the dashboard page only: they are not readable cross-origin and are not
 * cached.
 */
export function jsonResponse(body: object, status = 200): HttpResponse {
  return {
    status,
    contentType: "application/json",
    body: isGradual(body) ? jsonPieces(body) : goJson(body),
    headers: { "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff" },
  };
}
