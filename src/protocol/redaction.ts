// Removes credentials from protocol input before it is logged. When in doubt, it redacts more
// rather than less.

import { looksLikeJwt } from "../formats/compact-jwt.ts";
import { goQuoteBytes } from "../formats/go-quote.ts";

const secrets: ReadonlySet<string> = new Set(["auth_token", "jwt", "nkey", "proxy_sig", "sig"]);
const maxLoggedBytes = 64;
const redacted = "[REDACTED]";

/**
 * Redacts the parsed JSON, so that escapes or a different case in a field name cannot hide a
 * secret. Invalid JSON is redacted entirely, because its contents are unknown.
 */
export function redactedConnect(json: string): string {
  try {
    return JSON.stringify(JSON.parse(json), (name, value: unknown) =>
      isSecret(name) || (typeof value === "string" && looksLikeJwt(value)) ? redacted : value,
    );
  } catch {
    return redacted;
  }
}

/**
 * Quotes the bytes at which a parser failed, up to where credentials could begin: the arguments of
 * a CONNECT, any JSON, and whatever follows a control character, which covers later lines and
 * binary protocols such as MQTT.
 */
export function redactedInput(bytes: Uint8Array): string {
  const text = String.fromCharCode(...bytes.subarray(0, maxLoggedBytes));
  const found = /connect|[{"]|[^\t -\xff]/i.exec(text);
  return goQuoteBytes(bytes.subarray(0, found ? found.index + found[0].length : text.length));
}

function isSecret(name: string): boolean {
  const lower = name.toLowerCase();
  return lower.startsWith("pass") || secrets.has(lower);
}
