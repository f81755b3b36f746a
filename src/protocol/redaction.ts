// Removes credentials from protocol input before it is logged. In case of doubt it shows too little.

import { goQuoteBytes } from "./go-quote.ts";

const secrets: ReadonlySet<string> = new Set(["auth_token", "jwt", "nkey", "proxy_sig", "sig"]);
const maxShownBytes = 64;
const redacted = "[REDACTED]";

/**
 * Works on the decoded JSON, so that neither escapes nor the case of a name hide a secret. What is no JSON is not shown
 * at all: nobody knows what it holds.
 */
export function redactedConnect(json: string): string {
  try {
    return JSON.stringify(JSON.parse(json), (name, value: unknown) =>
      isSecret(name) ? redacted : value,
    );
  } catch {
    return redacted;
  }
}

/**
 * Quotes the bytes at which a parser failed, up to where credentials could begin: the arguments of a CONNECT, any JSON, and
 * whatever follows a control character, which covers later lines and binary protocols such as MQTT.
 */
export function redactedInput(bytes: Uint8Array): string {
  const text = String.fromCharCode(...bytes.subarray(0, maxShownBytes));
  const found = /connect|[{"]|[^\t -\xff]/i.exec(text);
  return goQuoteBytes(bytes.subarray(0, found ? found.index + found[0].length : text.length));
}

function isSecret(name: string): boolean {
  const lower = name.toLowerCase();
  return lower.startsWith("pass") || secrets.has(lower);
}
