// Splits the target of an HTTP request, for both kinds of listener.

interface RequestTarget {
  /** Not percent-decoded. */
  readonly path: string;
  /** The text after the question mark, or "" if there is none. */
  readonly query: string;
}

const origin = /^[a-z][a-z\d+.-]*:\/\/[^/?#]*/i;
const parts = /^([^?#]*)(?:\?([^#]*))?/s;

/**
 * Splits an HTTP request target into path and query. Bun supplies a full URL only if the request
 * has a usable Host header; otherwise it supplies the raw target, which the URL class cannot parse.
 */
export function targetOf(url: string): RequestTarget {
  const found = parts.exec(url.replace(origin, ""));
  return { path: found?.[1] || "/", query: found?.[2] ?? "" };
}
